// ReachOut: whom a complete peer dials by itself. Those who lack chunks come to it, unless nobody
// can: it may be behind a firewall or address translation. Then it dials those of whom owners tell
// it. Sans-IO.
//
// A visit is evidence only for the visitor's network: a host in the office says nothing about those
// outside its NAT, and one with IPv6 nothing about IPv4.
//
// Order of calls: on_came() and on_answered() as connections are joined; on_seekers() while the
// peer is complete, then next() until it has nobody, and again at next_timeout().
#pragma once

#include <algorithm>
#include <cstddef>
#include <deque>
#include <map>
#include <optional>
#include <utility>
#include <vector>

#include "base/endpoint.h"
#include "base/private_address.h"
#include "base/time.h"

namespace p2p::peer {

class ReachOut {
 public:
  // Who can reach us does so within this time.
  static constexpr Duration kWait = std::chrono::milliseconds(300);
  // Once somebody has, others are taken to be able to for so long.
  static constexpr Duration kReachedFor = std::chrono::minutes(10);
  // Between two dials: nobody can make us a flood.
  static constexpr Duration kGap = std::chrono::milliseconds(50);
  // Who waits longer is told of again, or has found others.
  static constexpr Duration kForget = std::chrono::seconds(10);
  static constexpr std::size_t kMost = 50;

  // Somebody connected to us.
  void on_came(const IpAddress& from, Time now) {
    const Network network = network_of(from);
    reached_until_[network] = now + kReachedFor;
    wait_ = kWait;
    std::erase_if(seekers_,
                  [&](const Seeker& each) { return network_of(each.endpoint.address) == network; });
  }
  bool was_reached() const { return !reached_until_.empty(); }
  // Somebody did when we dialled him, and by himself had not.
  void on_answered(const IpAddress& address, Time now) {
    if (!is_reached_from(address, now)) wait_ = Duration{0};
  }
  void on_seekers(const std::vector<Endpoint>& endpoints, Time now) {
    for (const Endpoint& endpoint : endpoints)
      if (seekers_.size() < kMost && !is_reached_from(endpoint.address, now))
        seekers_.push_back({endpoint, now + wait_});
  }

  // Whom to dial now.
  std::optional<Endpoint> next(Time now) {
    while (!seekers_.empty() && now >= seekers_.front().due + kForget) seekers_.pop_front();
    if (now < next_timeout()) return std::nullopt;
    const Endpoint endpoint = seekers_.front().endpoint;
    seekers_.pop_front();
    next_ = now + kGap;
    return endpoint;
  }
  Time next_timeout() const {
    return seekers_.empty() ? kNever : std::max(seekers_.front().due, next_);
  }

 private:
  struct Seeker {
    Endpoint endpoint;
    Time due;
  };
  // The family, and the first two bytes of a private or loopback address. All public addresses of a
  // family are one network.
  using Network = std::pair<bool, std::uint16_t>;

  static Network network_of(const IpAddress& address) {
    const ByteView bytes = address.wire_bytes();
    if (address.is_loopback()) return {true, 1};
    return {address.is_v4(), is_private(address) ? bytes[0] << 8 | bytes[1] : 0};
  }
  bool is_reached_from(const IpAddress& address, Time now) const {
    const auto found = reached_until_.find(network_of(address));
    return found != reached_until_.end() && now < found->second;
  }

  std::deque<Seeker> seekers_;
  std::map<Network, Time> reached_until_;
  Time next_ = Time::min();
  Duration wait_ = kWait;
};

}  // namespace p2p::peer
