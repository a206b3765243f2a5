#include "replica/version_pruner.h"

#include <set>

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
  std::uint64_t kept = 0;
  for (auto each = by_time.rbegin(); each != by_time.rend(); ++each) {
    if (kept == keep)
      plan.surplus.push_front(each->second);
    else
      kept += authority.is_authorized(*each->second);
  }
  return plan;
}

void VersionPruner::on_connected(SessionId id, Time) {
  sessions_.emplace(id, Session());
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

void VersionPruner::on_message(SessionId id, const Message& message, Time now) {
  Session& session = sessions_.at(id);
  if (const auto* tally = std::get_if<Tally>(&message)) {
    session.last = tally->request;
    if (is_import_of(*session.last, change_.request.name))
      session.requests[session.last->id] = session.last;
  }
  const auto* overview = std::get_if<Overview>(&message);
  if (overview == nullptr) return;

  if (!plan_ && !overview->is_settled) {
    session.state = Session::State::kUnsettled;
    relist_at_ = now + kUnsettledPause;
    return;
  }
  deadline_ = now + kPruneStallTime;
  session.overview = *overview;
  if (!overview->has_more)
    session.state = Session::State::kAnswered;
  else if (session.last)
    session.outbox.emplace_back(Query{Query::Kind::kPage, session.last->id});
}

void VersionPruner::on_timeout(Time now) {
  if (now >= deadline_ && !outcome_)
    outcome_ = unreachable_error(
        Cause::kTimeout,
        plan_ ? "a tracker or member has stopped responding"
              : "cannot list all tags, since a tracker or member is down or has just started");
  if (now < relist_at_) return;

  relist_at_ = kNever;
  for (auto& [id, session] : sessions_)
    if (session.state == Session::State::kUnsettled) session = Session();
}

void VersionPruner::advance(std::size_t planners) {
  if (outcome_ || sessions_.size() < std::max<std::size_t>(planners, 1)) return;
  for (const auto& [id, session] : sessions_)
    if (session.state != Session::State::kAnswered) return;

  if (const Status step = plan_ ? confirm_withdrawal() : make_plan(); !step)
    outcome_ = step.error();
  else if (plan_->surplus.empty())
    outcome_ = plan_->exempt;
  else
    submit_withdrawal();
}

Status VersionPruner::make_plan() {
  std::vector<ListedVersions> listings;
  std::uint64_t unix_ms = UINT64_MAX;
  Authority authority;
  for (auto& [id, session] : sessions_) {
    listings.push_back(std::exchange(session.requests, {}));
    unix_ms = std::min(unix_ms, session.overview.unix_ms);
    if (!session.overview.operators.empty()) authority = Authority(session.overview.operators);
  }

  for (const auto& signer : {change_.own_signer, change_.signer})
    if (signer && authority.is_operator(signer->id())) signer_ = signer;
  if (!signer_ && !authority.operators().empty())
    return refused_error(Cause::kPermissionDenied, "it needs an operator's key");

  plan_ = plan_pruning(listings, keep_, unix_ms, authority);
  return {};
}

void VersionPruner::submit_withdrawal() {
  const Request& listed = *plan_->surplus.front();
  const auto withdrawal = std::make_shared<const Request>(
      signer_ ? sign_request(listed.withdrawn(), listed.id, *signer_) : listed.withdrawn());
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
  withdrawn_.push_back(listed->name);
  return {};
}

}  // namespace p2p::replica
