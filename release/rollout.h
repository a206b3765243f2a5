// HostRollout: decides which release one follower installs, and when. It does no I/O.
//
//   1. Call on_releases() for each signed record, including a stored one at startup.
//   2. InstallRelease replaces any installation in progress. Respond with on_installed().
//   3. PollCanaries: respond with on_report() for each canary, then on_reports_end().
//
// A host that is not a canary waits for the canary stage to pass (release/canary.h). Meanwhile it
// installs the last promoted release, if it is behind that.
#pragma once

#include <cstdint>
#include <deque>
#include <optional>
#include <string>
#include <variant>

#include "base/time.h"
#include "release/host_report.h"
#include "release/release_list.h"

namespace p2p {

// Exponential backoff after a failed installation.
inline constexpr Duration kFirstReleaseRetry = std::chrono::seconds(5);
inline constexpr Duration kLastReleaseRetry = std::chrono::minutes(5);
// A waiting host polls kCanaryPolls times per bake time, and rarely once the stage has failed. The
// first poll after startup comes early, because the stage may have begun long ago.
inline constexpr Duration kFirstCanaryPoll = std::chrono::milliseconds(200);
inline constexpr int kCanaryPolls = 4;
inline constexpr Duration kMinCanaryPoll = std::chrono::seconds(1);
inline constexpr Duration kMaxCanaryPoll = std::chrono::minutes(1);
inline constexpr Duration kFailedCanaryPoll = std::chrono::minutes(5);

// Cancels the installation in progress.
struct NewRelease {
  Release release;
};
struct InstallRelease {
  Release release;
};
struct PollCanaries {};
// The state to publish in this host's report.
struct ReportState {
  std::uint64_t number = 0;  // of the release
  HostReport::State state = HostReport::State::kFetching;
  std::string why;          // reason for kFailed or kWaiting
  bool has_failed = false;  // kWaiting: the canary stage has failed
  Duration retry{};         // kFailed: delay until the next attempt
  bool is_canary = false;   // this host is a canary of the release
  std::uint64_t runs = 0;   // the current release; 0: none that is listed
};
using RolloutAction = std::variant<NewRelease, InstallRelease, PollCanaries, ReportState>;

class HostRollout {
 public:
  // `current`: the content that is installed at startup.
  HostRollout(const SignerId& host, std::string zone, std::optional<ContentId> current);

  void on_releases(const ReleaseList& releases, Time now);
  // `failure` is empty on success. `is_current`: the switch happened, even if its command failed.
  void on_installed(const std::string& failure, bool is_current, Time now);
  // The current release was deleted. False if none was known to be installed.
  bool on_current_lost();
  void on_report(const HostReport& report, Time now);
  void on_reports_end(Time now);

  Time next_timeout() const;
  void on_timeout(Time now);
  std::optional<RolloutAction> poll_action();

 private:
  bool is_canary() const;
  void install(const Release& release);
  void install_last_promoted();
  Duration poll_interval() const;
  void report(HostReport::State state, std::string why = {}, bool has_failed = false);

  SignerId host_;
  std::string zone_;
  std::optional<ContentId> current_;
  ReleaseList releases_;
  std::optional<Release> newest_;
  std::optional<Release> target_;     // the release last requested
  std::optional<CanaryJudge> judge_;  // set while waiting for the canaries
  std::string wait_reason_;           // as last reported
  Duration retry_ = kFirstReleaseRetry;
  Time retry_at_ = kNever, poll_at_ = kNever;
  std::deque<RolloutAction> actions_;
};

}  // namespace p2p
