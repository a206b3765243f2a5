// Releases and reports for the tests of rollouts.
#pragma once

#include <string>

#include "release/release_list.h"

namespace p2p::fixtures {

inline constexpr std::uint32_t kBakeSeconds = 60;

inline ContentId content(std::uint8_t number) {
  ContentId id;
  id.bytes.front() = number;
  return id;
}

inline HostId host_id(std::uint32_t number) { return {SignerId{{1}}, number + 1}; }

// One release for each letter, with its number as its content: 'p' is promoted, 'f' has failed,
// and 'c' goes to the zone `canary` first.
inline ReleaseList list_of(const std::string& states, std::uint32_t canaries = 0) {
  ReleaseList list;
  std::uint8_t number = 0;
  for (const char state : states) {
    Release release;
    release.content = content(++number);
    release.time = release.nonce = number;
    if (state == 'c') release.canary = CanaryStage{0, "canary", kBakeSeconds, {}, 0, canaries};
    if (state == 'f') release.state = ReleaseState::kFailed;
    list.add(release);
  }
  return list;
}

// Each is later than all before it.
inline HostReport report_on(const Release& release, std::uint32_t host, FollowerState state,
                            std::uint32_t healthy_seconds = 0) {
  static std::uint32_t counter = 0;
  HostReport report{host_id(host), "web-" + std::to_string(host), release.number, state};
  report.why = state == FollowerState::kFailed ? "its command failed" : "";
  report.has_rejected = state == FollowerState::kFailed;
  report.sequence = {1, ++counter};
  report.outcome = {release.attempt()};
  report.release = release.tag();
  report.is_canary = release.canary && state != FollowerState::kWaiting;
  report.healthy_seconds = healthy_seconds;
  report.was_healthy = state == FollowerState::kCurrent;
  report.age = report.was_healthy ? healthy_seconds + 1 : 0;
  report.runs = release.number - (state == FollowerState::kWaiting);
  return report;
}

}  // namespace p2p::fixtures
