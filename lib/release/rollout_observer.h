// RolloutObserver: follows the rollout of one release to its outcome, for `--wait`. It does no I/O.
#pragma once

#include <optional>
#include <set>
#include <string>
#include <vector>

#include "release/fleet_view.h"

namespace p2p {

// Covers a follower's first retry, and its report.
inline constexpr Duration kFirstRetryWait = std::chrono::seconds(15);

struct RolloutProgress {
  enum class Outcome { kRunning, kRolledOut, kFailed, kSuperseded };

  Outcome outcome = Outcome::kRunning;
  Release release;  // in the state that the reports imply
  // An outcome that the signed record does not have yet.
  std::optional<ReleaseEvent> unsigned_event;
  std::uint64_t last_good = 0;  // the rollback to advise; 0: none
  std::size_t current = 0;
  std::vector<HostReport> failed, pending, down;  // the other hosts
  std::size_t troubled = 0;  // those of `failed` that are HostStanding::kTroubled
  std::set<HostId> silent;   // the other hosts that are not up, whatever they have last reported
  std::vector<HostReport> root_only;  // the hosts that run it with paths that only root can read
  // Once it is rolled out: a host has only just failed, and its first retry is still to come.
  bool awaits_retry = false;
  // In the canary stage: its length, and how much of it the running canaries have completed.
  std::optional<std::uint32_t> bake_seconds;
  std::uint32_t healthy_seconds = 0;
  unsigned stage = 0, stages = 0;  // of canaries; from 1
  std::string text;                // a summary for the log
  std::string halted;              // the part of it that says why the rollout cannot go on
};

class RolloutObserver {
 public:
  // `releases` lists `release`.
  RolloutObserver(ReleaseList releases, Release release, Time now,
                  FleetView fleet = FleetView(FleetView::Scope::kAll));

  void on_releases(const ReleaseList& releases) { releases_ = releases; }
  void on_report(const HostReport& report, Time now, const ReportLease& lease = tracker::Lease()) {
    fleet_.add(report, now, lease);
  }
  RolloutProgress on_poll_end(const OwnersPoll& poll, Time now, std::int64_t unix_time);
  const FleetView& fleet() const { return fleet_; }

 private:
  bool is_unresponsive(const FleetView::Host& host, Time now) const;
  void sort_hosts(RolloutProgress& progress, Time now) const;
  std::string missing_hosts(const RolloutProgress& progress, const OwnersPoll& poll,
                            std::int64_t unix_time) const;
  void judge_fleet(RolloutProgress& progress, const StageTally& tally, const std::string& missing,
                   Time now) const;

  ReleaseList releases_;
  Release release_;
  FleetView fleet_;
  Time started_;
  Time last_poll_;
  Time settled_at_;  // when the hosts of a restarted owner are back
  std::optional<Time> rolled_out_at_;
};

}  // namespace p2p
