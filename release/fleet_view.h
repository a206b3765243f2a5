// FleetView: the latest report of each host, and what these mean for the state of a release.
// Followers, publishers, `releases` and `fetch` all judge a release with it. It does no I/O.
//
// Call add() for each report of a poll, then end_poll().
//
// A canary measures its own healthy time and reports it, and an owner measures a report's age. So a
// dead canary never completes the bake time, and no two clocks are compared.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>

#include "base/time.h"
#include "release/host_report.h"
#include "release/release_list.h"
#include "tracker/rollout_board.h"

namespace p2p {

using tracker::kReconnectTime;

// OwnersPoll: the end of one round of reading the hosts' reports from the owners of a name.
struct OwnersPoll {
  bool is_complete = false;  // every owner has responded
  // The shortest among the owners that have responded. Unknown if one is of version 95243c0.
  std::optional<Duration> uptime = std::nullopt;
  // None if the owners, or the agent in between, are older than version 0.3.
  std::optional<tracker::RolloutStatus> status = std::nullopt;

  // Keeps the highest counts. The serial becomes 0 if the owners disagree on it.
  void merge(const tracker::RolloutStatus& of_owner);
  bool is_settled() const { return !status || status->is_settled; }
};

// Maximum number of reports that a follower reads from one owner; every waiting host polls them.
inline constexpr std::size_t kMaxJudgedHosts = 80;
// A limit is needed because any holder of the name's link can sign reports with new keys.
inline constexpr std::size_t kMaxKnownHosts = 50'000;

// One host in ten may fail or be slow for reasons unrelated to the release.
constexpr bool is_over_a_tenth(std::size_t count, std::size_t of) { return count * 10 > of; }

// The meaning of a host's report for one release.
enum class HostStanding {
  kPending,  // alive, and neither healthy nor failed on it
  kHealthy,
  kFailed,
  kSilent,  // it went away in the middle of the rollout, and has kHostSilence to return
  kLost,    // it has not returned from starting the release, which counts as a failure
  kGone,    // its report has expired, and counts for nothing
};

// The hosts of the open stage of a release.
struct StageTally {
  std::uint8_t stage = 0, stages = 0;  // `stages`: of canaries, or 0 once it is promoted
  std::size_t hosts = 0;               // including canaries that were drawn and have not reported
  std::size_t live = 0, waiting = 0, running = 0, baked = 0, failed = 0;
  std::size_t broken = 0;             // those of `failed` that the release itself has made fail
  std::uint32_t healthy_seconds = 0;  // the least among the running ones
  bool is_vacant = false;             // no host has reported as a canary of it, or all have left
  // Canaries that went away after a failure, or crashed while baking. They have not failed, but
  // the stage does not pass on the survivors alone.
  std::size_t missing = 0;
  std::size_t excused = 0;  // canaries that have left otherwise, and are not among `hosts`
  const HostReport* failure = nullptr;
  const HostReport* unsteady = nullptr;  // a canary whose check fails now and then

  // In rising order.
  enum class Failure {
    kNone,
    kUnproven,  // the cause may lie elsewhere, as when hosts cannot fetch the release
    kProven,
    kRecorded,  // see StageOutcome
  };
  Failure verdict = Failure::kNone;
  std::uint16_t needed = 0;  // for the StageOutcome, if the present reports prove a failure

  bool has_failed() const { return verdict != Failure::kNone; }
  bool has_passed() const { return !has_failed() && is_enough(baked); }
  bool is_enough(std::size_t count) const {
    return hosts > 0 && !is_over_a_tenth(hosts - count, hosts);
  }
  // A summary of a canary stage, for the log.
  std::string text() const;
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
  void end_poll();
  void add_outcome(const StageOutcome& outcome);
  // No host could be heard before this time, so its silence counts from then.
  void listen_from(Time time) { listening_since_ = std::max(listening_since_, time); }

  const std::map<HostId, Host>& hosts() const { return hosts_; }
  bool is_live(const Host& host, Time now) const;
  Duration silence(const Host& host, Time now) const;
  HostStanding standing(const Host& host, const Release& release, Time now) const;
  StageOutcome outcome(const Release& release) const;

  enum class Pending {
    kAwaited,
    kOverdue,   // the hosts of a wave that have not reported by now are down
    kReplaced,  // another release follows, so a host that has not succeeded never will
  };
  // The release must be in the state kCanary or kPromoted.
  StageTally tally(const Release& release, Time now, Pending pending = Pending::kAwaited) const;
  // Hosts retry, so this is final only when a publisher has signed it.
  bool has_failed(const Release& release, Time now, Pending pending = Pending::kAwaited) const;
  // Applies kPassed to the releases whose last canary stage has passed. `unix_time`, in seconds,
  // lets a rollout among followers of 95243c0 be recognised as finished.
  void apply_passes(ReleaseList& list, Time now,
                    std::optional<std::int64_t> unix_time = std::nullopt) const;
  // `list` with the states that the reports imply.
  ReleaseList assess(ReleaseList list, Time now, std::int64_t unix_time) const;

 private:
  void count(StageTally& tally, const Host& host, HostStanding standing, const Release& release,
             Time now) const;
  StageTally tally_canaries(const Release& release, Time now, Pending pending) const;
  StageTally tally_fleet(const Release& release, Time now, Pending pending) const;
  bool have_legacy_hosts_finished(const Release& release, std::int64_t unix_time) const;

  bool is_whole_;
  std::map<HostId, Host> hosts_;
  std::map<ReleaseTag, StageOutcome> outcomes_;
  std::uint64_t polls_ = 0;
  Time listening_since_ = Time::min();
};

bool is_about(const HostReport& report, const Release& release);
// The report of a host that counts as failed because it is gone.
HostReport as_lost(HostReport report);

}  // namespace p2p
