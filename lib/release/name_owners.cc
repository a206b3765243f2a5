#include "release/name_owners.h"

#include <utility>

#include "absl/strings/str_cat.h"
#include "net/log.h"
#include "release/name_poller.h"
#include "release/publication.h"
#include "release/rollout_observer.h"

namespace p2p::release {

NameOwners::NameOwners(NameLink link, OpenSession open, OpenSession fallback, Duration timeout,
                       Duration refusal_timeout)
    : link_(std::move(link)),
      open_(std::move(open)),
      fallback_(std::move(fallback)),
      timeout_(timeout),
      refusal_timeout_(refusal_timeout) {}

Result<NameState> NameOwners::read_once(FleetView::Scope scope) {
  NameState state{.fleet = FleetView(scope)};
  std::optional<Result<OwnersPoll>> ended;
  NamePoller poller(loop_->loop(), open_, {link_},
                    {timeout_, fallback_ ? Duration() : refusal_timeout_},
                    {[&](const VerifiedRecord& record) {
                       if (record.record == poller.known()) state.record = record;
                     },
                     [&](const HostReport& report, const ReportLease& lease) {
                       state.fleet.add(report, net::Loop::now(), lease);
                     },
                     [&](const Result<OwnersPoll>& poll) { ended = poll; }});
  poller.poll(scope);
  P2P_TRY(loop_->run_until(kNever, [&] { return ended.has_value(); }));
  if (!*ended) return ended->error();
  P2P_TRY(loop_->run_until(net::Loop::now() + kSharedStoreDelay,
                           [&] { return state.record.has_value(); }));
  if (!state.record) return state;
  const ReleaseList& list = state.record->releases;
  state.releases = state.fleet.assess(list, net::Loop::now());
  if (list.newest() != nullptr && scope == FleetView::Scope::kAll)
    state.halted = RolloutObserver(list, *list.newest(), net::Loop::now(), state.fleet)
                       .on_poll_end(**ended, net::Loop::now(), unix_time())
                       .halted;
  return state;
}

Result<NameState> NameOwners::read(FleetView::Scope scope) {
  for (bool is_direct = false;; is_direct = true) {
    auto state = read_once(scope);
    if (!state && state.error().code == ErrorCode::kUnreachable && !spare_.empty()) {
      link_.trackers = std::exchange(spare_, {});
      if (auto other = read_once(scope); other && other->record) state = std::move(other);
    }
    if (state) fallback_ = nullptr;
    if (state || state.error().code != ErrorCode::kRefused || !fallback_) return state;
    if (!is_direct)
      net::log_info("the trackers of ", link_.name,
                    " rejected the agent; contacting them directly");
    // If that is refused too, the agent gets another try: it may be about to read a new key.
    open_ = std::exchange(fallback_, is_direct ? nullptr : open_);
  }
}

Result<OpenSession> NameOwners::sessions() {
  if (fallback_) P2P_TRY(read(FleetView::Scope::kStatus));
  return open_;
}

Result<NameState> NameOwners::query() { return read(FleetView::Scope::kAll); }

Result<Link> NameOwners::resolve(std::uint64_t number) {
  // The reports of a large fleet take a while, so all are read only in a canary stage.
  P2P_ASSIGN(NameState state, read(FleetView::Scope::kSample));
  if (state.record && state.record->releases.newest() != nullptr &&
      state.record->releases.newest()->canary &&
      state.fleet.outcome(*state.record->releases.newest()).stage < kFleetStage)
    P2P_SET(state, query());
  const Release* const newest = state.releases.newest();
  if (newest == nullptr)
    return usage_error(Cause::kNotFound, "nothing has been published as " + link_.name + " yet");
  if (number == kNewestRelease) number = newest->number;
  const Release* release = number == 0 ? state.releases.last_good() : state.releases.find(number);
  // The only promoted release is better than none, even while hosts report failures.
  if (release == nullptr && number == 0 &&
      state.record->releases.newest()->state == ReleaseState::kPromoted)
    release = newest;
  const auto state_of = [&](const Release& one) {
    return absl::StrCat("release ", one.number, " of ", link_.name, " ",
                        one.canary                           ? "is in its canary stage"
                        : one.state == ReleaseState::kFailed ? "has failed"
                        : one.state == ReleaseState::kPromoted
                            ? "has not been healthy on any host"
                            : "was replaced in its canary stage");
  };
  if (release == nullptr && number == 0)
    return usage_error(
        Cause::kNotFound, state_of(*newest),
        ", and no release is promoted; `p2p fetch --release newest` fetches it anyway");
  if (release == nullptr)
    return usage_error(Cause::kNotFound, "release ", number, " of ", link_.name,
                       " was not found; `p2p releases` lists the available releases");
  if (release->state != ReleaseState::kPromoted)
    net::log_warn(state_of(*release));
  else if (number == 0 && release != newest)
    net::log_warn(state_of(*newest) +
                  "; using the last good release. To get the newest, pass --release newest");
  warn_if_stale(link_, state.releases);
  net::log_info(link_.name, " release ", release->number, release->note.empty() ? "" : ": ",
                release->note);
  return release->link(link_);
}

}  // namespace p2p::release
