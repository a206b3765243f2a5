#include "release/name_owners.h"

#include <algorithm>
#include <map>
#include <utility>

#include "absl/strings/str_cat.h"
#include "net/log.h"

namespace p2p::release {
namespace {

// How long to wait for the other owners, which may be down, after the first has responded.
constexpr Duration kOtherOwnersTimeout = std::chrono::seconds(2);
// A tracker may load the record from its shared store just after its first response.
constexpr Duration kSharedStoreDelay = std::chrono::milliseconds(300);

}  // namespace

NameOwners::NameOwners(NameLink link, OpenSession open, OpenSession fallback, Duration timeout)
    : link_(std::move(link)),
      open_(std::move(open)),
      fallback_(std::move(fallback)),
      timeout_(timeout) {}

Result<OwnerStatus> NameOwners::wait_for_owners(const NameSession& session,
                                                const NameState& state) {
  OwnerStatus status;
  Time deadline = net::Loop::now() + timeout_, first_response = kNever;
  P2P_TRY(loop_->run_until(kNever, [&] {
    const Time now = net::Loop::now();
    const std::size_t members = status.members;
    status = session.status();
    if (status.members > members) deadline = now + timeout_;
    if (now >= deadline) return true;
    if (!status.problem.empty()) return status.all_responded || (status.all_refused && fallback_);
    first_response = std::min(first_response, now);
    const Duration waited = now - first_response;
    return waited > kOtherOwnersTimeout ||
           (status.all_responded && (state.record || waited > kSharedStoreDelay));
  }));
  return status;
}

Result<std::unique_ptr<NameSession>> NameOwners::synchronize(NameState& state,
                                                             SessionEvents events) {
  events.on_record = [&state](const SignedRecord& record, const ReleaseList& releases) {
    state.record = record;
    state.releases = releases;
  };
  for (bool is_direct = false;; is_direct = true) {
    auto session = open_(loop_->loop(), {link_, state.record}, events);
    P2P_ASSIGN(const OwnerStatus status, wait_for_owners(*session, state));
    if (status.problem.empty()) {
      if (is_direct) fallback_ = nullptr;
      return session;
    }
    if (!status.all_refused || !fallback_) return Error{ErrorCode::kUnreachable, status.problem};
    if (!is_direct)
      net::log_info(absl::StrCat("the trackers of ", link_.name,
                                 " refuse the agent; contacting them directly"));
    // If that is refused too, the agent gets the whole timeout: it may be about to read a new key.
    open_ = std::exchange(fallback_, is_direct ? nullptr : open_);
  }
}

Result<NameState> NameOwners::query(const std::optional<VerifiedRecord>& known) {
  NameState state;
  if (known) state = {known->record, known->releases, {}};
  std::map<SignerId, HostReport> latest;
  bool has_all = false;
  SessionEvents events;
  events.on_report = [&](ByteView sealed) {
    const auto report = HostReport::open(sealed, link_.secret);
    if (!report) return;
    HostReport& kept = latest.try_emplace(report->host, *report).first->second;
    if (report->since > kept.since) kept = *report;
  };
  events.on_reports_end = [&] { has_all = true; };
  P2P_ASSIGN(const auto session, synchronize(state, std::move(events)));
  session->request_reports(false);
  P2P_TRY(loop_->run_until(net::Loop::now() + timeout_, [&] { return has_all; }));
  session->stop();
  state.hosts.reserve(latest.size());
  for (auto& [host, report] : latest) state.hosts.push_back(std::move(report));
  std::ranges::sort(state.hosts, {}, &HostReport::name);
  return state;
}

Result<Link> NameOwners::resolve(std::uint64_t number) {
  NameState state;
  P2P_ASSIGN(const auto session, synchronize(state));
  session->stop();
  if (state.releases.current() == nullptr)
    return Error{ErrorCode::kUsage, "nothing has been published as " + link_.name + " yet"};
  const Release* release = number == 0 ? state.releases.current() : state.releases.find(number);
  if (release == nullptr)
    return Error{ErrorCode::kUsage,
                 absl::StrCat("there is no release ", number, " of ", link_.name,
                              " any more, or not yet; `p2p releases` lists them")};
  warn_if_stale(link_, state.releases);
  net::log_info(absl::StrCat(link_.name, " release ", release->number,
                             release->note.empty() ? "" : ": ", release->note));
  return release->link(link_);
}

Status NameOwners::publish(const SignedRecord& record) {
  NameState state;
  state.record = record;
  P2P_ASSIGN(const auto session, synchronize(state));
  if (state.record != record)
    return Error{
        ErrorCode::kExists,
        absl::StrCat(
            "somebody has published ", link_.name,
            " at the same time, or with a later key; check `p2p releases`, and run this again")};
  for (const std::string& owner : session->status().lagging)
    net::log_warn(owner + " has not received the release yet; followers will pass it on");
  session->stop();
  return {};
}

}  // namespace p2p::release
