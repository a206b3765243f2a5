// Strangers: how often an address is pinged at which nobody has answered so far; sans-IO. What
// members tell of each other can name any address, also that of somebody who has nothing to do with
// the cluster: it gets a few pings, and then ever fewer.
#pragma once

#include <cstddef>
#include <cstdint>

#include "absl/container/flat_hash_map.h"
#include "base/endpoint.h"
#include "base/time.h"

namespace p2p::gossip {

// So many pings go to a silent address as they come; then there is a wait before each, twice as
// long as the one before, up to the longest.
inline constexpr std::uint32_t kFreePings = 4;
inline constexpr Duration kFirstWait = std::chrono::seconds(10);
inline constexpr Duration kLongestWait = std::chrono::hours(1);
// To all silent addresses together so many may be unanswered at once. One more may be every
// kPardon, and one for each answer. A part is left for our own questions, whatever others ask us to
// ping, and a part for members that are likely to answer, however many are invented.
inline constexpr std::uint32_t kMaxUnanswered = 64;
inline constexpr std::uint32_t kMaxUnansweredOwn = 48;
inline constexpr std::uint32_t kMaxUnansweredRelays = 32;
inline constexpr Duration kPardon = std::chrono::seconds(1);
// An answer comes in this time, or not at all.
inline constexpr Duration kAnswerTime = std::chrono::seconds(1);
// That are remembered.
inline constexpr std::size_t kMaxSilentAddresses = 4096;

class Strangers {
 public:
  // Whether a ping may go there now, since fewer than `most` are unanswered; then it counts as one.
  bool take(const IpAddress& address, Time now, std::uint32_t most = kMaxUnansweredOwn);
  // `counted`: the ping was one that take() let go, so that another may. True where the address may
  // have been taken for silent until now.
  bool answered(const IpAddress& address, bool counted);
  // Something came from there, which does not show that anybody is there: one more ping may go now,
  // at most every kPardon.
  void heard(const IpAddress& address, Time now);
  // What was sent since then may have been answered, and we did not run.
  void forgive(Time since);
  // All free pings were in vain, as far as one can tell by now.
  bool is_silent(const IpAddress& address, Time now) const;
  // The wait before the next ping is over.
  bool is_due(const IpAddress& address, Time now) const;
  std::size_t size() const { return silent_.size(); }

 private:
  struct Silence {
    std::uint32_t pings = 0;
    Time last, next;  // the last, and the earliest for another
  };
  void free_space();

  absl::flat_hash_map<IpAddress, Silence> silent_;
  std::uint32_t unanswered_ = 0;
  Time pardoned_at_{};
};

}  // namespace p2p::gossip
