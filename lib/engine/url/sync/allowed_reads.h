// AllowedReads: the objects that an origin has just let a caller read. It is never saved.
// Thread-safe.
//
// Order of calls: begin() before the first request to the origin, then add() for those that were
// allowed.
#pragma once

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <list>
#include <mutex>
#include <vector>

#include "crypto/digest.h"
#include "crypto/keys.h"

namespace p2p::engine {

// From the start of the check. It is measured on the wall clock, which also runs during a suspend.
inline constexpr std::chrono::seconds kAllowedReadTime{60};
// At 8 bytes each. Further ones are not remembered.
inline constexpr std::size_t kMaxAllowedReads = 2'000'000;

class AllowedReads {
 public:
  using Clock = std::chrono::system_clock;

  // Returns the number of this check, for add().
  std::uint64_t begin(const Digest& caller, Clock::time_point now) {
    const std::lock_guard lock(mutex_);
    checks_.remove_if([&](const Check& each) { return !each.is_current(now); });
    checks_.push_back({++last_number_, caller, now, {}});
    return last_number_;
  }
  // Has no effect if the caller was refused since begin().
  void add(std::uint64_t number, const std::vector<Digest>& file_keys) {
    std::vector<std::uint64_t> tags;
    for (const Digest& key : file_keys) tags.push_back(tag(key));
    std::ranges::sort(tags);
    const std::lock_guard lock(mutex_);
    std::size_t count = tags.size();
    for (const Check& each : checks_) count += each.tags.size();
    const auto check = std::ranges::find(checks_, number, &Check::number);
    if (check != checks_.end() && count <= kMaxAllowedReads) check->tags = std::move(tags);
  }
  bool has(const Digest& caller, const Digest& file_key, Clock::time_point now) const {
    const std::uint64_t wanted = tag(file_key);
    const std::lock_guard lock(mutex_);
    return std::ranges::any_of(checks_, [&](const Check& each) {
      return each.caller == caller && each.is_current(now) &&
             std::ranges::binary_search(each.tags, wanted);
    });
  }
  void forget(const Digest& caller) {
    const std::lock_guard lock(mutex_);
    checks_.remove_if([&](const Check& each) { return each.caller == caller; });
  }

 private:
  struct Check {
    std::uint64_t number;
    Digest caller;
    Clock::time_point began;
    std::vector<std::uint64_t> tags;  // sorted

    bool is_current(Clock::time_point now) const {
      return now >= began && now - began < kAllowedReadTime;
    }
  };

  // Callers cannot predict it, so they cannot make two objects collide.
  std::uint64_t tag(const Digest& file_key) const {
    return get_u64(Hasher().update(secret_.view()).update(file_key.view()).finish().bytes.data());
  }

  const Secret secret_ = Secret::random();
  mutable std::mutex mutex_;  // guards the rest
  std::list<Check> checks_;
  std::uint64_t last_number_ = 0;
};

}  // namespace p2p::engine
