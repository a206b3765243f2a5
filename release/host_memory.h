// HostMemory: what a follower knows about rollouts that no signed record says. It is kept on disk,
// so the outcome of a canary stage survives the publisher, the canaries and the trackers.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "release/host_report.h"

namespace p2p {

inline constexpr std::size_t kMaxHostMemoryBytes = 1024;

struct HostMemory {
  std::uint32_t machine = 0;  // a clone is no canary because its original is one
  std::uint64_t run = 0;      // rises with each start of the follower
  // The last release for which this host was a canary. The number is 0 again once that release or
  // a later one is promoted.
  std::uint64_t canary_number = 0;
  ReleaseTag canary_tag = 0;
  ReleaseTag passed = 0;  // the last release whose canary stage is known to have passed
  ReleaseTag proven = 0;  // the last release that has completed its probation here
  std::vector<ReleaseTag> rejected = {};  // their command or check failed here; newest last
  std::string why = {}, output = {};      // of the last such failure

  // The last good release that this host has run. It outlasts the loss of the name's history.
  std::optional<ContentId> last_good = std::nullopt;
  std::int64_t last_good_time = 0;  // when it was published

  Bytes encode() const;
  static std::optional<HostMemory> decode(ByteView bytes);
  bool operator==(const HostMemory&) const = default;
};

}  // namespace p2p
