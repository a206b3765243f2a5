#include "gossip/strangers.h"

#include <algorithm>
#include <tuple>

#include "base/backoff.h"

namespace p2p::gossip {

bool Strangers::take(const IpAddress& address, Time now, std::uint32_t most) {
  const auto pardons = static_cast<std::uint64_t>((now - pardoned_at_) / kPardon);
  pardoned_at_ += pardons * kPardon;
  unanswered_ -= static_cast<std::uint32_t>(std::min<std::uint64_t>(pardons, unanswered_));
  if (unanswered_ >= most) return false;
  auto found = silent_.find(address);
  if (found == silent_.end()) {
    if (silent_.size() == kMaxSilentAddresses) free_space();
    found = silent_.emplace(address, Silence{}).first;
  }
  Silence& silence = found->second;
  if (now < silence.next) return false;
  ++unanswered_;
  silence.last = now;
  if (++silence.pings >= kFreePings)
    silence.next = now + Backoff(kFirstWait, kLongestWait).after(silence.pings - kFreePings + 1);
  return true;
}

bool Strangers::answered(const IpAddress& address, bool counted) {
  if (counted && unanswered_ > 0) --unanswered_;
  const auto found = silent_.find(address);
  if (found == silent_.end()) return false;
  const bool was_silent = found->second.pings >= kFreePings - 1;  // heard() leaves so many
  silent_.erase(found);
  return was_silent;
}

void Strangers::heard(const IpAddress& address, Time now) {
  const auto found = silent_.find(address);
  if (found == silent_.end() || now < found->second.last + kPardon) return;
  found->second.pings = std::min(found->second.pings, kFreePings - 1);
  found->second.next = now;
}

void Strangers::forgive(Time since) {
  absl::erase_if(silent_, [&](const auto& entry) { return entry.second.last >= since; });
}

bool Strangers::is_silent(const IpAddress& address, Time now) const {
  const auto found = silent_.find(address);
  return found != silent_.end() && found->second.pings >= kFreePings &&
         found->second.last + kAnswerTime <= now;
}

bool Strangers::is_due(const IpAddress& address, Time now) const {
  const auto found = silent_.find(address);
  return found == silent_.end() || found->second.next <= now;
}

// The one that may be pinged soonest was pinged least, or has waited for longest.
void Strangers::free_space() {
  silent_.erase(std::min_element(silent_.begin(), silent_.end(), [](const auto& a, const auto& b) {
    return std::tie(a.second.next, a.first) < std::tie(b.second.next, b.first);
  }));
}

}  // namespace p2p::gossip
