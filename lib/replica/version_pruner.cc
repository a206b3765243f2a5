#include "replica/version_pruner.h"

#include <functional>

#include "base/take_front.h"
#include "replica/imports.h"
#include "replica/version_stamp.h"

namespace p2p::replica {
namespace {

constexpr Duration kUnsettledPause = std::chrono::milliseconds(250);

bool all_list(const std::vector<ListedVersions>& listings, const Request& request) {
  return std::ranges::all_of(listings, [&](const ListedVersions& listing) {
    const auto found = listing.find(request.id);
    return found != listing.end() && *found->second == request;
  });
}

// Keeps the newest versions, until `keep` of them count.
void split_versions(const std::multimap<std::uint64_t, RequestPtr>& by_time, std::uint64_t keep,
                    const std::function<bool(const Request&)>& counts, PrunePlan& plan) {
  std::uint64_t counted = 0;
  for (auto each = by_time.rbegin(); each != by_time.rend(); ++each) {
    if (counted == keep) {
      plan.surplus.push_front(each->second);
      continue;
    }
    plan.kept.push_back(each->second);
    counted += counts(*each->second);
  }
}

}  // namespace

PrunePlan plan_pruning(const std::vector<ListedVersions>& listings, std::uint64_t keep,
                       std::uint64_t unix_ms, const Authority& authority) {
  std::set<std::string> tagged;
  for (const ListedVersions& listing : listings)
    for (const auto& [id, request] : listing)
      if (is_import_tag(*request)) tagged.insert(digest_name_of(*request));

  PrunePlan plan;
  std::multimap<std::uint64_t, RequestPtr> by_time;
  for (const auto& [id, request] : listings.front()) {
    if (is_import_tag(*request) || tagged.contains(request->name)) continue;
    const auto stamp = stamp_of(*request);
    plan.exempt += !stamp;
    if (!stamp || !all_list(listings, *request)) continue;
    const bool awaits_tag =
        stamp->kind == VersionStamp::Kind::kExpected && stamp->unix_ms > unix_ms;
    if (!awaits_tag) by_time.emplace(stamp->unix_ms, request);
  }

  // Any host can add an unsigned request, which must not displace an operator's images.
  split_versions(by_time, keep, std::bind_front(&Authority::is_authorized, &authority), plan);
  return plan;
}

PrunePlan plan_seed_pruning(const std::vector<ListedVersions>& listings, std::uint64_t keep,
                            const SeedVersions& seed, const Authority& authority) {
  // No signature covers a stamp, so any host could put one on a request of somebody else.
  const auto is_signed = [&](const Request& request) {
    if (!seed.signer) return true;
    return request.seal && request.seal->signer == *seed.signer && authority.is_authorized(request);
  };

  PrunePlan plan;
  std::multimap<std::uint64_t, RequestPtr> by_time;
  for (const auto& [id, request] : listings.front()) {
    const auto stamp = stamp_of(*request);
    if (!stamp || request->content() == seed.current || stamp->unix_ms > seed.seeded_ms) continue;

    if (stamp->series != seed.series || !is_signed(*request))
      ++plan.exempt;
    else if (all_list(listings, *request))
      by_time.emplace(stamp->unix_ms, request);
  }

  const auto has_copy = [&](const Request& each) { return seed.with_copies.contains(each.id); };
  split_versions(by_time, keep, has_copy, plan);
  return plan;
}

Query VersionPruner::page_after(const RequestId& id) const {
  return {Query::Kind::kPage, id, std::string(place_of_series(change_.series))};
}

VersionPruner::Session VersionPruner::new_session() const {
  if (!is_seed() || only_counts()) return {.outbox = {page_after({})}};
  // The listing follows.
  return {.state = Session::State::kChecking,
          .outbox = {Query{Query::Kind::kById, change_.request.id, "", Query::Extra::kOwners}}};
}

void VersionPruner::on_connected(SessionId id, Time) {
  sessions_.emplace(id, new_session());
  if (plan_ && !outcome_) outcome_ = unreachable_error("the trackers or members have changed");
}

void VersionPruner::on_closed(SessionId id, Time) {
  sessions_.erase(id);
  if (plan_ && !outcome_)
    outcome_ = unreachable_error(Cause::kConnectionLost, "a tracker or member has disconnected");
}

std::optional<Message> VersionPruner::poll(SessionId id) {
  auto& outbox = sessions_.at(id).outbox;
  if (outcome_ || outbox.empty()) return std::nullopt;
  return take_front(outbox);
}

void VersionPruner::on_tally(Session& session, const Tally& tally) const {
  if (session.state == Session::State::kChecking) return session.current.push_back(tally);

  const Request& request = *(session.last = tally.request);
  const std::string series = stamp_of(request).value_or(VersionStamp()).series;
  const bool is_version = is_seed() ? !request.is_withdrawn() && request.content() &&
                                          place_of_series(series) == place_of_series(change_.series)
                                    : is_import_of(request, change_.request.name);
  if (!is_version) return;

  session.requests[request.id] = tally.request;
  if (tally.complete + tally.down > 0) session.with_copies.insert(request.id);
}

void VersionPruner::on_message(SessionId id, const Message& message, Time now) {
  Session& session = sessions_.at(id);
  if (const auto* tally = std::get_if<Tally>(&message)) on_tally(session, *tally);
  const auto* overview = std::get_if<Overview>(&message);
  if (overview == nullptr) return;

  if (!plan_ && !overview->is_settled) {
    session.state = Session::State::kUnsettled;
    relist_at_ = now + kUnsettledPause;
    return;
  }
  deadline_ = now + kPruneStallTime;
  session.overview = *overview;
  if (session.state == Session::State::kChecking) {
    session.state = Session::State::kWaiting;
    session.outbox.emplace_back(page_after({}));
  } else if (!overview->has_more) {
    session.state = Session::State::kAnswered;
  } else if (session.last) {
    session.outbox.emplace_back(page_after(session.last->id));
  }
}

void VersionPruner::on_timeout(Time now) {
  if (now >= deadline_ && !outcome_)
    outcome_ = unreachable_error(
        Cause::kTimeout,
        plan_ ? "a tracker or member has stopped responding"
              : "cannot list all versions, since a tracker or member is down or has just started");
  if (now < relist_at_) return;

  relist_at_ = kNever;
  for (auto& [id, session] : sessions_)
    if (session.state == Session::State::kUnsettled) session = new_session();
}

void VersionPruner::advance(std::size_t planners) {
  const auto answered = static_cast<std::size_t>(std::ranges::count_if(
      sessions_, [](const auto& each) { return each.second.state == Session::State::kAnswered; }));
  const std::size_t needed =
      only_counts() ? 1 : std::max({planners, sessions_.size(), std::size_t{1}});
  if (outcome_ || answered < needed) return;

  if (const Status step = plan_ ? confirm_withdrawal() : make_plan(); !step)
    outcome_ = step.error();
  else if (plan_->surplus.empty())
    outcome_ = *plan_;
  else
    submit_withdrawal();
}

Result<SeedVersions> VersionPruner::seed_versions(const Authority& authority) const {
  SeedVersions seed{change_.series, change_.request.content().value_or(ContentId())};
  if (!authority.operators().empty()) seed.signer = signer_ ? signer_->id() : SignerId();
  const bool has_own_id = signer_ && !authority.is_operator(signer_->id());
  const RequestId own =
      has_own_id ? request_id(change_.request.id, signer_->id()) : change_.request.id;

  for (const auto& [id, session] : sessions_) {
    seed.with_copies.insert(session.with_copies.begin(), session.with_copies.end());
    for (const Tally& tally : session.current) {
      const Request& request = *tally.request;
      if (request.id != own || request.is_withdrawn() || tally.complete < tally.wanted) continue;
      seed.seeded_ms = stamp_of(request).value_or(VersionStamp{.unix_ms = request.rank()}).unix_ms;
    }
  }
  if (seed.seeded_ms == UINT64_MAX && !only_counts())
    return unreachable_error("the new version no longer has all its copies");
  return seed;
}

Status VersionPruner::make_plan() {
  std::vector<ListedVersions> listings;
  std::uint64_t unix_ms = UINT64_MAX;
  Authority authority;
  for (auto& [id, session] : sessions_) {
    if (session.state != Session::State::kAnswered) continue;
    listings.push_back(std::exchange(session.requests, {}));
    unix_ms = std::min(unix_ms, session.overview.unix_ms);
    if (!session.overview.operators.empty()) authority = Authority(session.overview.operators);
  }

  for (const auto& signer : {change_.own_signer, change_.signer})
    if (signer && authority.is_operator(signer->id())) signer_ = signer;
  if (is_seed()) {
    if (!signer_ && !authority.operators().empty()) signer_ = change_.signer;
    P2P_ASSIGN(const SeedVersions seed, seed_versions(authority));
    plan_ = plan_seed_pruning(listings, keep_, seed, authority);
    return {};
  }
  if (!signer_ && !authority.operators().empty())
    return refused_error(Cause::kPermissionDenied, "it needs an operator's key");

  plan_ = plan_pruning(listings, keep_, unix_ms, authority);
  return {};
}

void VersionPruner::submit_withdrawal() {
  const Request& listed = *plan_->surplus.front();
  const auto withdrawal = std::make_shared<const Request>(
      signer_ ? sign_request(listed.withdrawn(), listed.base(), *signer_) : listed.withdrawn());
  for (auto& [id, session] : sessions_) {
    session.state = Session::State::kWaiting;
    session.last = nullptr;
    session.outbox = {Submit{withdrawal, false, change_.sender},
                      Query{Query::Kind::kById, listed.id}};
  }
}

Status VersionPruner::confirm_withdrawal() {
  const RequestPtr listed = *take_front(plan_->surplus);
  for (const auto& [id, session] : sessions_) {
    // A planner with kMaxWithdrawals later ones forgets a withdrawal at once.
    if (!session.last)
      return limit_error(listed->name, " is too old for --keep; use `p2p replicate --copies 0`");
    if (session.last->is_withdrawn()) continue;
    if (*session.last != *listed) return {};  // a concurrent command has won
    return refused_error("a tracker or member has refused to withdraw ", listed->name,
                         "; give all the same --operators");
  }
  withdrawn_.push_back(listed);
  return {};
}

}  // namespace p2p::replica
