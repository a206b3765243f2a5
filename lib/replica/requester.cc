#include "replica/requester.h"

#include <algorithm>
#include <tuple>
#include <utility>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "base/local_time.h"
#include "base/units.h"
#include "content/bare_id.h"
#include "replica/imports.h"

namespace p2p::replica {
namespace {

constexpr Duration kQueryInterval = std::chrono::milliseconds(100);
// The wait for the other planners, which may hang, and the age at which an answer is ignored.
constexpr Duration kAnswerTime = std::chrono::seconds(2);
constexpr Duration kTakeBackTime = std::chrono::seconds(5);
// A request counts as made when this many agents have it on disk, or all if there are fewer.
constexpr std::uint32_t kConfirmations = 2;
constexpr std::size_t kShownIdDigits = 12;

std::string copies_text(const Tally& tally) {
  return absl::StrCat(tally.request->name, " has ", tally.complete, " of ", tally.wanted,
                      tally.wanted == 1 ? " copy" : " copies", tally.reason.empty() ? "" : ": ",
                      tally.reason);
}

// A command acts for the operator, unless it is given the id of another owner's request.
RequestId target_of(const Request& request, const std::string& text) {
  const auto content = request.content();
  if (request.id.hex().starts_with(text)) return request.id;
  return content && !request.base().hex().starts_with(text) ? request_id(*content) : request.base();
}

// An active request is preferred to withdrawn ones of the same name.
Result<RequestPtr> only_match(const std::map<RequestId, RequestPtr>& found,
                              const std::string& text) {
  std::map<RequestId, RequestPtr> matches;  // by target
  for (const bool withdrawn : {false, true}) {
    for (const auto& [id, request] : found)
      if (request->is_withdrawn() == withdrawn && request->matches(text))
        matches.emplace(target_of(*request, text), request);
    if (!matches.empty()) break;
  }
  if (matches.size() == 1) return matches.begin()->second;
  if (matches.empty())
    return usage_error(Cause::kNotFound, "'", text,
                       "' is not a link, a URL, an image with a tag, or a name or id that "
                       "`p2p list` or `p2p replicas` shows",
                       looks_like_id(text) ? absl::StrCat(". ", kHowToGetLink) : "");

  std::vector<std::pair<RequestId, RequestPtr>> by_time(matches.begin(), matches.end());
  std::ranges::stable_sort(by_time, std::greater(),
                           [](const auto& match) { return requested_at(*match.second); });
  const auto add_id = [](std::string* out, const auto& match) {
    absl::StrAppend(out, match.first.hex().substr(0, kShownIdDigits), " (",
                    local_time_text(requested_at(*match.second)), ")");
  };
  return usage_error(
      "'", text, "' matches ", matches.size(),
      " requests; pass one of these ids, the newest first: ", absl::StrJoin(by_time, ", ", add_id));
}

bool includes(const Request& newer, const Request& own, std::uint32_t copies) {
  if (own.is_withdrawn()) return newer.is_withdrawn() && (newer.purges || !own.purges);
  return newer.items == own.items && newer.zone == own.zone && newer.copies >= copies;
}

bool has_non_operator_id(const Request& request) {
  const auto content = request.content();
  return content && request.id != request_id(*content);
}

bool is_active_tag(const Request& request) {
  return is_import(request) && is_import_tag(request) && !request.is_withdrawn();
}

}  // namespace

Requester::Requester(Change change, Time now)
    : change_(std::move(change)),
      started_(now),
      next_query_(now + kQueryInterval),
      deadline_(change_.timeout > Duration::zero() ? now + change_.timeout : kNever) {}

void Requester::on_connected(SessionId id, Time) { sessions_[id].owes_submit = has_submitted(); }

std::optional<Message> Requester::poll(SessionId id) {
  Session& session = sessions_.at(id);
  if (outcome_) return std::nullopt;
  if (session.overridden < overrides_.size())
    return Submit{overrides_[session.overridden++], false, change_.sender};
  const bool is_last_source = change_.is_only_source && change_.source.empty();
  if (std::exchange(session.owes_submit, false))
    return Submit{submitted_, change_.waits && !failure_, change_.sender,
                  is_last_source && submitted_->version == first_version_};
  if (session.is_queried || !std::exchange(session.owes_query, false)) return std::nullopt;
  session.is_queried = true;
  if (submitted_) return Query{Query::Kind::kById, submitted_->id};
  // A search for other owners walks all requests, and an import has none.
  const auto extra = is_import(change_.request) ? Query::Extra::kNone : Query::Extra::kOwners;
  if (!session.related.empty()) return Query{Query::Kind::kById, session.related.back(), "", extra};
  return Query{change_.text.empty() ? Query::Kind::kById : Query::Kind::kByText, change_.request.id,
               change_.text, extra};
}

std::optional<RequestId> Requester::next_related(const Session& session) const {
  std::vector<RequestId> ids;
  // An unknown id of another owner does not tell the planner the content, but the operator's does.
  const bool is_unknown_id = session.incoming.empty() && change_.text.empty();
  if (is_unknown_id && has_non_operator_id(change_.request))
    ids.push_back(request_id(*change_.request.content()));
  if (!change_.source.empty()) ids.push_back(request_id(change_.source));
  for (const Tally& tally : session.incoming)
    if (is_active_tag(*tally.request)) ids.push_back(request_id(digest_name_of(*tally.request)));

  for (const RequestId& id : ids)
    if (std::ranges::count(session.related, id) == 0) return id;
  return std::nullopt;
}

void Requester::on_message(SessionId id, const Message& message, Time now) {
  Session& session = sessions_.at(id);
  if (const auto* tally = std::get_if<Tally>(&message)) session.incoming.push_back(*tally);
  const auto* overview = std::get_if<Overview>(&message);
  if (overview == nullptr) return;
  session.is_queried = false;
  if (const auto related = submitted_ ? std::nullopt : next_related(session)) {
    session.related.push_back(*related);
    session.owes_query = true;
    return;
  }

  session.related.clear();
  Answer answer{std::exchange(session.incoming, {}), *overview, now};
  if (std::exchange(session.is_outdated, false)) return;
  session.answer = std::move(answer);
  decide(now);
}

Time Requester::next_timeout() const {
  return outcome_ ? kNever : std::min(next_query_, deadline_);
}

void Requester::on_timeout(Time now) {
  if (outcome_) return;
  if (now >= deadline_ && failure_) {
    finish(*failure_);
  } else if (now >= deadline_) {
    give_up(unreachable_error(
                Cause::kTimeout, "timed out after ", format_duration(now - started_), ": ",
                progress_ ? copies_text(*progress_)
                          : "the agents have not reported to the tracker or member yet"),
            now);
  }
  if (now < next_query_) return;
  next_query_ = now + kQueryInterval;
  for (auto& [id, session] : sessions_) session.owes_query = true;
}

void Requester::give_up(Error why, Time now) {
  if (outcome_ || failure_) return;
  if (!submitted_ || submitted_->is_withdrawn()) return finish(std::move(why));

  const bool has_no_copy = !progress_ || progress_->complete + progress_->down == 0;
  const bool lacks_copies = has_no_copy || (change_.needs_all && leased_at_);
  if (change_.is_only_source && !sessions_.empty() && lacks_copies)
    return take_back(std::move(why), now);

  why.message += ". The request remains active; `p2p replicas` shows its state";
  finish(std::move(why));
}

const Requester::Answer* Requester::best_answer(Time now) const {
  const auto rank = [](const Answer& answer) {
    return std::tuple(answer.overview.hosts, !answer.tallies.empty(), answer.received);
  };
  const Answer* best = nullptr;
  for (const auto& [id, session] : sessions_) {
    const auto& answer = session.answer;
    const bool is_usable =
        answer && answer->overview.is_settled && now - answer->received <= kAnswerTime;
    if (is_usable && (best == nullptr || rank(*answer) > rank(*best))) best = &*answer;
  }
  return best;
}

void Requester::decide(Time now) {
  const Answer* const best = outcome_ ? nullptr : best_answer(now);
  if (best == nullptr) return;
  settled_since_ = std::min(settled_since_, now);
  const bool has_all = std::ranges::all_of(
      sessions_, [](const auto& each) { return each.second.answer.has_value(); });
  if (!has_all && now - settled_since_ < kAnswerTime) return;
  if (submitted_) return follow(*best, now);
  if (const Status sent = submit_first(best->overview, now); !sent) finish(sent.error());
}

Status Requester::submit_first(const Overview& overview, Time now) {
  if (role_in(overview) == Role::kSigner && change_.own_signer &&
      Authority(overview.operators).is_operator(change_.own_signer->id()))
    change_.signer = change_.own_signer;
  role_ = role_in(overview);
  P2P_ASSIGN(Request next, next_version(overview));
  if (!change_.source.empty()) P2P_TRY(take_source(next, overview));
  const bool is_active = previous_ && !previous_->is_withdrawn();
  // A further tag of an imported digest must not take copies from the earlier ones.
  if (is_active && change_.needs_all && is_import(next) && !next.is_withdrawn())
    next.copies = std::max(next.copies, previous_->copies);
  if (!next.is_withdrawn()) {
    // Without a signature, the final version could not expire before the lease.
    const bool may_lease = role_ != Role::kUnsigned || change_.lifetime == Duration::zero() ||
                           change_.lifetime >= kLease;
    if (change_.is_only_source && !is_active && may_lease) leased_at_ = now;
    next.expires = expiry(overview);
  }
  if (is_active && change_.keeps_later_expiry() && expires_earlier(next, *previous_))
    next.expires = previous_->expires;
  P2P_TRY(check_rights(next));
  // A concurrent command may restore this request after it has failed.
  if (is_active && !next.is_withdrawn() && expires_earlier(next, *previous_))
    earlier_expiry_ = std::exchange(next.expires, previous_->expires);
  if (next.is_withdrawn()) override_others(replaced_);
  if (change_.request.purges) override_others(others_);

  stamp_untagged_digest(next);
  const bool is_exempt = is_active && !stamp_of(*previous_);
  if (change_.is_import && !is_import_tag(next) && !is_exempt) expect_tag(overview);
  stamp_seed(next);
  first_version_ = next.version;
  submit(std::move(next));
  return {};
}

RequestPtr Requester::newest_version(const RequestId& id) const {
  const auto found = newest_versions();
  return found.contains(id) ? found.at(id) : nullptr;
}

Status Requester::take_source(Request& request, const Overview& overview) const {
  const RequestPtr source = newest_version(request_id(change_.source));
  if (!source || source->is_withdrawn())
    return usage_error(Cause::kNotFound, change_.source, " is no longer imported");
  // A digest vouches for its image, but a tag needs a signature.
  if (is_import_tag(*source))
    P2P_TRY(check_tag(source.get(), change_.source, Authority(overview.operators)));

  request.items = source->items;
  if (!is_import_tag(request) && request.name != digest_name_of(request))
    return exists_error(change_.source, " was changed concurrently by another command");
  return {};
}

// The stamp is sent before the tag moves, so that no pruner sees the digest as untagged and old.
// Its time is the tag's version, which rises even if a clock is set back.
void Requester::stamp_untagged_digest(const Request& next) {
  if (!previous_ || !is_active_tag(*previous_)) return;
  if (!next.is_withdrawn() && imported_digest(next) == imported_digest(*previous_)) return;
  const RequestPtr digest = newest_version(request_id(digest_name_of(*previous_)));
  if (!digest || !stamp_of(*digest)) return;

  Request stamped = *digest;
  ++stamped.version;  // any concurrent change outranks it
  set_stamp(stamped, {VersionStamp::Kind::kEnded, next.version});
  overrides_.push_back(sealed(std::move(stamped), digest->base()));
}

// A request that somebody else has made too, for the same bytes, must outlast this path's --keep.
void Requester::stamp_seed(const Request& next) {
  if (change_.series.empty() || next.is_withdrawn()) return;
  const bool is_active = previous_ && !previous_->is_withdrawn();
  if (is_active && stamp_of(*previous_).value_or(VersionStamp()).series != change_.series) return;

  stamp_ = {VersionStamp::Kind::kEnded, next.version, change_.series};
}

// No command runs when a tag expires, so that time is recorded in advance.
void Requester::expect_tag(const Overview& overview) {
  const auto time =
      std::chrono::ceil<std::chrono::milliseconds>(std::max(kLease, change_.lifetime));
  stamp_ = {VersionStamp::Kind::kExpected,
            overview.unix_ms + static_cast<std::uint64_t>(time.count())};
}

Requester::Role Requester::role_in(const Overview& overview) const {
  if (overview.operators.empty()) return Role::kUnrestricted;
  if (!change_.signer) return Role::kUnsigned;
  return Authority(overview.operators).is_operator(change_.signer->id()) ? Role::kOperator
                                                                         : Role::kSigner;
}

std::map<RequestId, RequestPtr> Requester::newest_versions() const {
  std::map<RequestId, RequestPtr> found;
  for (const auto& [id, session] : sessions_) {
    if (!session.answer) continue;
    for (const Tally& tally : session.answer->tallies)
      if (RequestPtr& newest = found[tally.request->id];
          !newest || tally.request->supersedes(*newest))
        newest = tally.request;
  }
  return found;
}

Result<Request> Requester::next_version(const Overview& overview) {
  const std::map<RequestId, RequestPtr> found = newest_versions();
  Request request = change_.request;
  RequestPtr data;
  if (!change_.text.empty()) {
    P2P_ASSIGN(data, only_match(found, change_.text));
    if (data->is_withdrawn() && !request.is_withdrawn())
      return usage_error(Cause::kNotFound, "the request for " + data->name +
                                               " was withdrawn; pass its link, URL or image again");
    request.id = target_of(*data, change_.text);
  }
  base_ = data && data->id == request.id ? data->base() : request.id;
  const bool has_own_id = role_ == Role::kSigner && request.id == base_;
  if (has_own_id) request.id = request_id(base_, change_.signer->id());
  if (const auto same = found.find(request.id); same != found.end()) previous_ = same->second;
  if (!data && request.is_withdrawn()) data = previous_;
  const bool replaces_all = role_ == Role::kOperator && request.id == base_ && !change_.is_seed;
  for (const auto& [id, other] : found) {
    if (id == request.id || other->is_withdrawn()) continue;
    const bool is_same_base = other->base() == base_;
    if (is_same_base && request.is_withdrawn() && (!data || data->items.empty())) data = other;
    if (is_same_base && replaces_all) replaced_.push_back(other);
  }
  if (data) {
    request.name = data->name;
    request.is_image = data->is_image;
    request.resolved = data->resolved;
    if (data->id == request.id && request.owner.empty()) request.owner = data->owner;
    if (!data->items.empty()) request.items = data->items;
    if (!request.is_withdrawn()) request.link = data->link;
  }
  if (change_.is_by_operator && request.content() && request.id == request_id(*request.content()))
    request.owner = "operator";
  if (has_own_id && change_.is_by_operator) request.owner = "a user on " + change_.sender;

  const auto is_for_same_data = [&](const Request& other) {
    return other.base() == base_ || (other.content() && other.content() == request.content());
  };
  for (const auto& [id, other] : found) {
    if (id == request.id || other->is_withdrawn()) continue;
    if (std::ranges::count(replaced_, other) == 0 && is_for_same_data(*other))
      others_.push_back(other);
  }
  if (request.name.empty() && !others_.empty()) request.name = others_.front()->name;
  // A withdrawal must not cancel a purge for the hosts that have yet to hear of it.
  if (previous_ && previous_->purges && request.is_withdrawn() && !request.purges)
    return *previous_;
  request.version = std::max(overview.unix_ms, previous_ ? previous_->rank() + 1 : 0);
  return request;
}

// The planners would refuse most of this too, but could not say why.
Status Requester::check_rights(const Request& request) const {
  if (role_ == Role::kUnrestricted || role_ == Role::kOperator) return {};
  const auto refuse = [](const std::string& what) {
    return refused_error(
        Cause::kPermissionDenied, what,
        " needs the key of one of the cluster's `operators`; pass it as --operator-key FILE, or "
        "run this as the user of `p2p init` on the host that has it");
  };
  if (change_.request.purges) return refuse("a purge");
  if (is_import(request)) return refuse("importing or changing an image");
  const bool is_own =
      role_ == Role::kSigner && request.id == request_id(base_, change_.signer->id());
  std::vector<RequestPtr> weakened;
  if (!is_own && previous_) weakened = {previous_};
  // Without a request of its own, the command means the one that is there, unless it brings data.
  const bool is_new_request = !previous_ || (previous_->is_withdrawn() && !request.is_withdrawn());
  if (is_own && !change_.is_only_source && is_new_request) weakened = others_;
  for (const RequestPtr& other : weakened) {
    Request wanted = request;
    if (is_own) wanted.items = other->items;
    if (other->base() == base_ && weakens(wanted, *other))
      return refuse(absl::StrCat(other->name, " is replicated for ", other->owner_text(),
                                 ", so unless you made that request, a weaker one"));
  }
  return {};
}

void Requester::override_others(const std::vector<RequestPtr>& requests) {
  for (const RequestPtr& other : requests) {
    Request withdrawal = other->withdrawn();
    withdrawal.purges = change_.request.purges;
    overrides_.push_back(sealed(std::move(withdrawal), other->base()));
  }
}

RequestPtr Requester::sealed(Request request, const RequestId& base) const {
  if (role_ == Role::kOperator || role_ == Role::kSigner)
    request = sign_request(std::move(request), base, *change_.signer);
  return std::make_shared<const Request>(std::move(request));
}

std::int64_t Requester::expiry(const Overview& overview) const {
  const Duration time = leased_at_ ? kLease : change_.lifetime;
  if (time == Duration::zero()) return 0;
  return static_cast<std::int64_t>((overview.unix_ms + 999) / 1000) +
         std::chrono::ceil<std::chrono::seconds>(time).count();
}

// Returns whether it has submitted another version.
// If the only source exits before the first copy is complete, the request ends with its lease.
bool Requester::update_lease(const Tally& tally, const Overview& overview, Time now) {
  if (!leased_at_) return false;
  // The request of a concurrent command may be a lease too, so it is made final all the same.
  if (tally.complete > 0 && (!change_.needs_all || tally.complete >= change_.request.copies ||
                             tally.shortage == Shortage::kNone))
    leased_at_.reset();
  else if (now - *leased_at_ >= kLease / 3 && *tally.request == *submitted_)
    leased_at_ = now;
  else
    return false;
  Request next = *tally.request;
  ++next.version;
  next.expires = expiry(overview);
  if (change_.keeps_later_expiry() && *tally.request != *submitted_ &&
      expires_earlier(next, *tally.request))
    next.expires = tally.request->expires;
  if (stamp_ && change_.is_import) expect_tag(overview);
  submit(std::move(next));
  return true;
}

void Requester::submit(Request request) {
  if (stamp_ && !request.is_withdrawn()) set_stamp(request, *stamp_);
  submitted_ = sealed(std::move(request), base_);
  for (auto& [id, session] : sessions_) session.owes_submit = true;
  query_again();
}

void Requester::query_again() {
  for (auto& [id, session] : sessions_) {
    session.owes_query = true;
    session.is_outdated = session.is_queried;
    session.incoming.clear();
    session.answer.reset();
  }
}

void Requester::follow(const Answer& answer, Time now) {
  if (answer.tallies.empty() || submitted_->supersedes(*answer.tallies.front().request)) {
    const bool is_known =
        !answer.tallies.empty() && !answer.tallies.front().request->is_withdrawn();
    return finish(failure_.value_or(
        answer.overview.enforces && (is_known || submitted_->is_withdrawn())
            ? refused_error(
                  change_.signer
                      ? "a tracker or member has refused the signature; give all the same "
                        "--operators"
                      : "the cluster has operators, and this command has no key to sign with; pass "
                        "--operator-key")
            : limit_error("the cluster has reached its limit of ", kMaxRequests,
                          " replica requests; ", kHowToWithdraw)));
  }
  const Tally& tally = answer.tallies.front();
  const bool is_stored = tally.witnesses >= std::min(kConfirmations, answer.overview.hosts);
  if (failure_) {
    if (is_stored) finish(taken_back_);
    return;
  }
  if (!includes(*tally.request, *submitted_, change_.request.copies)) {
    const bool has_expired = submitted_->expires != 0 && *tally.request == submitted_->withdrawn();
    return finish(exists_error("the request for " + submitted_->name +
                               (has_expired ? " expired before its copies were complete"
                                            : " was changed concurrently by another command")));
  }
  progress_ = tally;
  // `replicate`, or a seed of another path, may have changed it meanwhile.
  if (const auto stamp = stamp_of(*tally.request); !stamp || stamp->series != change_.series)
    stamp_.reset();
  if (update_lease(tally, answer.overview, now)) return;
  // If imports run concurrently, the latest expiry wins.
  if (change_.is_import && !leased_at_ && expires_earlier(*tally.request, *submitted_)) {
    Request next = *tally.request;
    ++next.version;
    next.expires = submitted_->expires;
    return submit(std::move(next));
  }
  if (submitted_->is_withdrawn()) {
    if (is_stored && tally.complete + tally.fetching == 0) finish(tally);
    if (tally.shortage == Shortage::kNoSpace)
      finish(refused_error("withdrew the request for ", submitted_->name, ", but ", tally.reason,
                           "; correct `operators` there, and restart the agent"));
    return;
  }
  const bool has_own = tally.complete >= change_.request.copies;
  if (has_own || tally.shortage == Shortage::kNone || tally.shortage == Shortage::kPending) {
    short_since_ = kNever;
    if (!is_stored || !(has_own || tally.shortage == Shortage::kNone || !change_.waits)) return;
    if (!replaced_.empty() && overrides_.empty()) {
      override_others(replaced_);
      return query_again();
    }
    if (earlier_expiry_ == 0 || *tally.request != *submitted_) return finish(tally);
    Request next = *submitted_;
    ++next.version;
    next.expires = std::exchange(earlier_expiry_, 0);
    return submit(std::move(next));
  }
  short_since_ = std::min(short_since_, now);
  if (now - short_since_ < kShortageTime) return;
  Error why{tally.shortage == Shortage::kNoSpace ? ErrorCode::kLimit : ErrorCode::kUnreachable,
            copies_text(tally)};
  // One full host is no reason to take the data from all the others.
  if (submitted_->is_for_all() && tally.complete > 0) return give_up(std::move(why), now);
  if (*tally.request == *submitted_) return take_back(std::move(why), now);
  finish(std::move(why));
}

void Requester::take_back(Error why, Time now) {
  const bool restores = previous_ && !previous_->is_withdrawn();
  taken_back_ = why.reworded(why.message + (restores ? ". The earlier request remains active"
                                                     : ". The request was withdrawn"));
  failure_ =
      why.reworded(why.message + ". The request may remain active; `p2p replicas` shows its state");
  deadline_ = now + kTakeBackTime;
  Request before = restores ? *previous_ : submitted_->withdrawn();
  stamp_ = stamp_of(before);
  before.version = submitted_->version + 1;
  submit(std::move(before));
}

}  // namespace p2p::replica
