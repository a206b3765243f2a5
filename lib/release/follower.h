// Follower: keeps a ReleasesFolder at the release that this host should run. It carries out the
// decisions of a HostRollout, reports the host's state, and serves the kept releases.
//
// It adds these files to the folder:
//
//   .last-word     the newest signed record
//   .host-key      signs this host's reports
//   .rollout       the HostMemory
//   .follow-lock   flock()ed while a follower runs
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "net/service_health.h"
#include "release/deployment.h"
#include "release/name_session.h"
#include "release/records.h"
#include "release/release_seeder.h"
#include "release/rollout.h"

namespace p2p::release {

// A folder that this process has locked to follow a name.
struct FollowedFolder {
  // kExists if another follower runs there, or if the folder follows another name. It also fails if
  // one of the follower's files is unreadable: without them it could install an older release.
  static Result<FollowedFolder> claim(const std::filesystem::path& path, const NameLink& link);

  // Completes the memory of a folder from before version 0.3, by one atomic write of that file. It
  // must come before any other write, since only the lack of files tells such a folder. After an
  // error `memory` is complete all the same, and the next start migrates again.
  Status migrate(const std::string& zone);

  ReleasesFolder releases;
  NameLink link;
  Signer host_key;
  Fd lock;
  StoredRecord record;
  std::optional<HostMemory> memory;  // empty for a corrupt file, and none without one
};

// After a new order, a running --before gets this long to finish.
inline constexpr Duration kBeforeGracePeriod = std::chrono::minutes(10);

struct FollowerConfig {
  Backend backend;
  OpenSession open_session;
  std::string zone;
  std::vector<HostPort> trackers;  // asked for the name, besides those of its link
  DeployOptions deploy;
  std::string check;  // a health check, run by sh; empty: none
  Duration check_interval{};
  bool rolls_back = false;
  std::function<void()> on_current = nullptr;  // a release is current and healthy
  std::function<void(const HostReport&)> on_report = nullptr;
  Duration before_grace_period = kBeforeGracePeriod;
};

// A check that takes longer has failed.
inline constexpr Duration kCheckTimeout = std::chrono::seconds(30);

class Follower {
 public:
  Follower(net::Loop& loop, FollowedFolder folder, FollowerConfig config);

  // Cancels all work and closes all handles. Returns the time of NameSession::stop().
  Duration stop();

  // Whether a tracker or member has responded since the start.
  bool has_reached_owner() const { return has_reached_owner_; }
  bool is_running_command() const { return deployment_ && deployment_->is_running_hook(); }

 private:
  // `deployment_` only waits for the --before of a release that is no longer the target.
  struct Draining {
    std::optional<RolloutAction> next = {};  // it needs the folder's lock
    Time deadline = kNever;
  };

  SessionEvents session_events();
  void take_record(const VerifiedRecord& heard);
  void apply_record();
  void drain();
  void act(const InstallRelease& action);
  void act(const SwitchRelease& action);
  void act(const PrefetchRelease& action);
  void act(const PollReports& action);
  void act(const CancelInstall& action);
  void act(const RetainReleases& action);
  void act(const RunCheck& action);
  void act(const SaveMemory& action);
  void act(const SendReport& action);
  void act(const RolloutNews& action);
  bool defer(const RolloutAction& action, bool starts_grace_period);
  void on_draining_timer();
  void end_draining();
  void cancel_deployment();
  void start_deployment(std::function<void(const Result<Outcome>&)> on_done);
  std::vector<ContentId> retained() const;
  void on_checked(const CommandResult& result);
  void on_deployed(const ContentId& id, const Result<Outcome>& outcome);
  void check_health();
  void check_owners();
  void check_staleness();

  net::Loop& loop_;
  FollowedFolder folder_;
  FollowerConfig config_;
  net::JobThreads thread_{loop_, 1, kFolderJobsTimeout};
  std::optional<VerifiedRecord> newest_;
  HostRollout rollout_;
  net::ServiceHealth lookup_health_;
  net::ServiceTable tracker_health_{"tracker"};
  net::Timer rollout_timer_;
  net::Timer health_timer_{loop_, [this] { check_health(); }};
  net::Timer staleness_timer_{loop_, [this] { check_staleness(); }};
  net::Timer draining_timer_{loop_, [this] { on_draining_timer(); }};
  std::optional<ReleaseSeeder> seeder_;  // until stop()
  std::optional<Deployment> deployment_;
  std::optional<Draining> draining_;
  std::optional<ShellCommand> check_;
  std::vector<ContentId> retained_;
  bool is_on_trial_ = false;  // the release that is being installed
  bool has_reached_owner_ = false;
  HostReport reported_;
  std::unique_ptr<NameSession> session_;
  net::Lifetime lifetime_;  // until stop()
};

}  // namespace p2p::release
