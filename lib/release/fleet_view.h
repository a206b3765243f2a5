// FleetView: the latest report of each host, and what these say about the newest release of a name.
// Followers, publishers, `releases` and `fetch` all judge a rollout with it. It does no I/O.
//
// Call add() for each report of a poll, then end_poll().
//
// A host measures its own healthy time, and an owner measures a report's age. So a dead canary
// never completes the bake time, and no two clocks are compared.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "base/time.h"
#include "release/host_report.h"
#include "release/release_list.h"
#include "tracker/rollout_board.h"

namespace p2p {

using tracker::kReconnectTime;

// OwnersPoll: the end of one round of reading the hosts' reports from the owners of a name.
struct OwnersPoll {
  bool is_complete = false;  // every owner has responded
  Duration uptime{};         // the shortest among the owners that have responded
  tracker::RolloutStatus status = {};
  Duration longest_uptime = uptime;

  bool is_settled() const { return status.is_settled; }
};

// Adds one owner's response, and keeps the highest counts. The serial becomes 0 if the owners
// disagree on it.
void add_response(std::optional<OwnersPoll>& poll, Duration uptime,
                  const tracker::RolloutStatus& of_owner);

// Maximum number of reports that a follower reads from one owner; every waiting host polls them.
inline constexpr std::size_t kMaxJudgedHosts = 80;
// A limit is needed because any holder of the name's link can sign reports with new keys.
inline constexpr std::size_t kMaxKnownHosts = 50'000;
// From the moment when most hosts have been healthy on a release. No failed check restarts it.
inline constexpr Duration kProbation = std::chrono::minutes(10);
// Time for a live host to react to a signed record, or for a follower to restart.
inline constexpr Duration kReactionTime = std::chrono::seconds(10);
// A poll that takes longer means that the owners were unreachable, perhaps for all hosts.
inline constexpr Duration kMaxPollGap = std::chrono::seconds(5);

// One host in ten may fail or be slow for reasons unrelated to the release.
constexpr bool is_over_a_tenth(std::size_t count, std::size_t of) { return count * 10 > of; }
constexpr bool is_most(std::size_t count, std::size_t of) { return count * 2 > of; }

// The meaning of a host's report for one release.
enum class HostStanding {
  kPending,  // alive, and neither healthy nor failed on it
  kHealthy,
  kTroubled,  // it cannot fetch the release, or fails while that may have another cause
  kFailed,    // its command or check fails, but it was not healthy before, or the trial is over
  kEvidence,  // the release has failed on it, or has killed it
  kSilent,    // it went away in the middle of the rollout, and may return in a moment
  kGone,      // its report has expired, and counts for nothing
};

// The hosts that a release on trial is compared with: those that are still on its fallback.
struct ControlGroup {
  std::size_t healthy = 0, undecided = 0, unhealthy = 0;
  std::size_t ahead = 0;  // not in the group: healthy on the release

  bool is_healthy() const { return healthy > undecided + unhealthy || undecided + unhealthy == 0; }
  bool is_unhealthy() const { return unhealthy > 0 && unhealthy >= healthy + undecided; }
};

// The hosts that have switched to a release, in any stage. They decide whether it may reach more.
struct SwitchedHosts {
  std::size_t count = 0;
  // These are silent or have failed one of their last three checks, without being evidence.
  std::vector<HostReport> ailing = {};

  // Hosts that were unhealthy before, were shut down or are exempt hold up nothing.
  static bool may_include(const HostReport& host, const Release& release) {
    return host.runs == release.number && !host.is_newcomer && !host.has_stopped && !host.is_exempt;
  }
  // The one test of stages, turns and --wait: all but a tenth of the hosts are healthy.
  bool may_go_on(std::size_t evidence = 0) const {
    return !is_over_a_tenth(ailing.size() + evidence, count);
  }
  bool are_all_ailing() const { return ailing.size() >= count; }
};

// The hosts of the open stage of the newest release.
struct StageTally {
  std::uint8_t stage = 0, stages = 0;  // `stages`: of canaries, or 0 once it is promoted
  std::size_t hosts = 0;               // including canaries that were drawn, and are missing
  std::size_t waiting = 0, running = 0, baked = 0, evidence = 0;
  std::size_t excused = 0;            // gone, or failed without evidence
  std::uint32_t healthy_seconds = 0;  // the least among the running ones
  const HostReport* failure = nullptr;
  std::vector<HostReport> awaited = {};  // the hosts that hold up the stage, each with its `why`
  SwitchedHosts switched = {};
  std::optional<Duration> probation_left = {};  // none before the probation, and after it
  bool has_failed = false, has_passed = false;
  // It is healthy nowhere, and fails on most hosts, which were failing before. That is no evidence,
  // but it reaches no further host meanwhile.
  bool is_in_doubt = false;
  bool lacks_canaries = false;
  bool is_halted = false;    // no evidence fails it, but it cannot go on at this moment
  bool is_outage = false;    // the control group fails too
  std::uint16_t needed = 0;  // for the StageOutcome, if the present reports fail the stage

  bool may_go_on() const { return switched.may_go_on(evidence); }
  bool is_healthy_nowhere() const { return stage == kFleetStage && switched.are_all_ailing(); }
  std::string text() const;       // a summary of a canary stage
  std::string halt_text() const;  // the cause and the hosts; empty unless it is halted
};

class FleetView {
 public:
  enum class Scope {
    kStatus,    // only the owners' status and stored outcome
    kCanaries,  // up to kMaxJudgedHosts canaries, and hosts that know the outcome of their stage
    kSample,    // up to kMaxJudgedHosts of all hosts
    kAll,
  };
  struct Host {
    HostReport report;
    Time heard;        // when this report was sent, at the latest
    Time state_since;  // when its state was first seen
    bool is_connected = true;
    std::uint64_t poll = 0;  // the last that had it
  };

  explicit FleetView(Scope scope = Scope::kAll) : is_whole_(scope == Scope::kAll) {}

  // Ignores a report that is older than the known one, as another owner may still hold.
  void add(const HostReport& report, Time now, const ReportLease& lease = tracker::Lease());
  // `forgets`: the hosts that the poll has lacked, which otherwise count as down.
  void end_poll(bool forgets = false);
  void add_outcome(const StageOutcome& outcome);
  // No host could be heard before this time, so its silence counts from then.
  void listen_from(Time time) { listening_since_ = std::max(listening_since_, time); }

  const std::map<HostId, Host>& hosts() const { return hosts_; }
  bool is_live(const Host& host, Time now) const;
  Duration silence(const Host& host, Time now) const;
  bool is_expected_back(const Host& host, Time now) const;
  HostStanding standing(const Host& host, const Release& release, Time now) const;
  StageOutcome outcome(const Release& release) const;

  // The rest is about the newest release of `list`, which must have one.

  // The treatment of canaries that were drawn, and are missing.
  enum class Absent { kAwaited, kReplaced, kLeftOut };
  StageTally tally(const ReleaseList& list, Time now, Absent absent = Absent::kAwaited) const;
  // With `at`, a host is healthy only if its checks have passed from before that time until after.
  ControlGroup control_group(const ReleaseList& list, Time now, std::optional<Time> at = {}) const;
  // Whether another host may take a turn for `release`. That is the newest release, or a fallback
  // whose turns were not over at the next order. Evidence does not count: its host keeps a turn.
  bool may_spread(const ReleaseList& list, const Release& release, Time now) const;
  // For a host that is down, and so needs no turn. The cause may be an outage, so until the release
  // is healthy somewhere, only as many of them switch as its limit allows.
  bool may_skip_queue(const HostReport& own, const Release& release, Time now) const;
  // Whether most hosts run `release` of the list, and have been healthy on it. None without
  // reports.
  std::optional<bool> is_established(const ReleaseList& list, const Release& release,
                                     Time now) const;
  // Applies the progress that hosts report: a passed last canary stage, and lost orders.
  void apply_progress(ReleaseList& list, Time now) const;
  // Also applies evidence, which is final only when a publisher has signed it. Takes any list.
  ReleaseList assess(ReleaseList list, Time now) const;

 private:
  // For a silent host. An owner that has lost its report would not have heard of a shutdown either.
  bool has_died(const Host& host) const {
    return !host.report.has_stopped && host.poll + 1 >= polls_;
  }
  bool has_switched(const Host& host, HostStanding standing, const Release& release) const;
  SwitchedHosts switched_to_fallback(const Release& fallback, Time now) const;

  bool is_whole_;
  std::map<HostId, Host> hosts_;
  std::map<ReleaseTag, StageOutcome> outcomes_;
  std::uint64_t polls_ = 0;
  Time listening_since_ = Time::min();
};

// The report of a host that counts as failed, also if that is because it has died.
HostReport as_failed(HostReport report);
// "a (why), b (why) and 3 more"
std::string names_text(const std::vector<HostReport>& hosts);

}  // namespace p2p
