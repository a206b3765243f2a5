// CanaryStage: which hosts get a release first, and how long they must be healthy before the others
// follow. It is part of the signed record, so a rollout needs no coordinator.
//
// CanaryJudge evaluates the canaries' reports on one waiting host. It measures the bake time on the
// local clock, and trusts no other.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "base/id.h"
#include "base/time.h"
#include "release/host_report.h"

namespace p2p {

struct CanaryStage {
  std::uint16_t permille = 0;  // share of the hosts, drawn anew for each content
  std::string zone;            // if set, the canaries are the hosts of this zone
  std::uint32_t bake_seconds = 300;

  bool includes(const SignerId& host, const ContentId& content, const std::string& host_zone) const;
  // Adjusts `permille` so that the draw selects the requested share of `hosts`, and at least one: a
  // stage without canaries would never pass.
  void fit(const std::vector<SignerId>& hosts, const ContentId& content);
  bool operator==(const CanaryStage&) const = default;
};

// Maximum number of canary reports to read from one owner; every waiting host polls them.
inline constexpr std::size_t kMaxJudgedHosts = 40;
// Over all owners and polls. Whoever has the name's link can sign reports under any number of keys.
inline constexpr std::size_t kMaxKnownCanaries = 10'000;

class CanaryJudge {
 public:
  // Reports on other releases than `number` are ignored.
  CanaryJudge(std::uint64_t number, const CanaryStage& stage) : number_(number), stage_(stage) {}

  void add(const HostReport& report, Time now);
  // More than a tenth of the reporting canaries have failed.
  bool has_failed() const;
  // Nine tenths of them have been healthy for the bake time.
  bool has_passed(Time now) const;
  // A summary for the log.
  std::string text() const;

 private:
  struct Seen {
    HostReport report;
    Time since;  // when this state was first seen
  };
  std::size_t count(HostReport::State state) const;

  std::uint64_t number_;
  CanaryStage stage_;
  std::map<SignerId, Seen> hosts_;
};

}  // namespace p2p
