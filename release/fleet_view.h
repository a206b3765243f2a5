// FleetView: the latest report of each host, and what these mean for the state of a release.
// Followers, publishers, `releases` and `fetch` all judge a release with it. It does no I/O.
//
// A canary measures its own healthy time and reports it, so a dead one never completes the bake
// time, and no two clocks are compared.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>

#include "base/time.h"
#include "release/host_report.h"
#include "release/release_list.h"
#include "tracker/announcer.h"

namespace p2p {

// After this long, every host that has lost an owner has tried to reconnect.
inline constexpr Duration kReconnectTime = tracker::kLastRetry + std::chrono::seconds(1);

// OwnersPoll: the end of one round of reading the hosts' reports from the owners of a name.
struct OwnersPoll {
  bool is_complete = false;  // every owner has responded
  // The shortest among the owners that have responded. Unknown if one is of version 95243c0.
  std::optional<Duration> uptime = std::nullopt;
};

// Maximum number of reports that a follower reads from one owner; every waiting host polls them.
inline constexpr std::size_t kMaxJudgedHosts = 80;
// A limit is needed because any holder of the name's link can sign reports with new keys.
inline constexpr std::size_t kMaxKnownHosts = 50'000;

// One host in ten may fail or be slow for reasons unrelated to the release.
constexpr bool is_over_a_tenth(std::size_t count, std::size_t of) { return count * 10 > of; }

struct CanaryTally {
  std::size_t canaries = 0;  // including those that were drawn and have not reported
  std::size_t reported = 0, running = 0, baked = 0, failed = 0;
  std::uint32_t healthy_seconds = 0;  // the least among the running ones
  const HostReport* failure = nullptr;
  const HostReport* unsteady = nullptr;  // a canary whose check fails now and then

  bool has_passed() const { return canaries > 0 && !is_over_a_tenth(canaries - baked, canaries); }
  bool has_failed() const { return is_over_a_tenth(failed, canaries); }
  // A summary for the log.
  std::string text() const;
};

class FleetView {
 public:
  enum class Scope {
    kCanaries,  // up to kMaxJudgedHosts canaries, and hosts that know the outcome of their stage
    kSample,    // up to kMaxJudgedHosts of all hosts
    kAll,
  };
  struct Host {
    HostReport report;
    Time heard;        // when this report was first seen
    Time state_since;  // when its state was first seen
  };

  explicit FleetView(Scope scope = Scope::kAll) : scope_(scope) {}

  // Ignores a report that is older than the known one, as another owner may still hold.
  void add(const HostReport& report, Time now);
  const std::map<HostId, Host>& hosts() const { return hosts_; }

  // The release must be in the state kCanary.
  CanaryTally tally(const Release& release, Time now) const;
  // Applies kPassed to the releases whose canary stage has passed. That is final. `unix_time`, in
  // seconds, lets a rollout among followers of 95243c0 be recognised as finished.
  void apply_passes(ReleaseList& list, Time now,
                    std::optional<std::int64_t> unix_time = std::nullopt) const;
  // Whether more than a tenth of the release's canaries have failed or, once it is promoted, most
  // hosts. Hosts retry, so this is final only when a publisher has signed it. Until the
  // `is_latest_record`, a host that could not fetch a promoted release, or is still installing it,
  // may yet succeed.
  bool has_failed(const Release& release, Time now, bool is_latest_record = false) const;
  // `list` with the states that the reports imply.
  ReleaseList assess(ReleaseList list, Time now, std::int64_t unix_time) const;

 private:
  bool have_legacy_hosts_finished(const Release& release, std::int64_t unix_time) const;

  Scope scope_;
  std::map<HostId, Host> hosts_;
};

bool is_about(const HostReport& report, const Release& release);

}  // namespace p2p
