// RolloutModel: guarantee 7 as an operator would check it, from the commands that were given and
// from what the hosts did. It includes no header of the product. Times are in seconds.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <set>
#include <stdexcept>
#include <string>

namespace p2p::sim {

struct RolloutViolation : std::runtime_error {
  RolloutViolation(int number, const std::string& what)
      : std::runtime_error("invariant " + std::to_string(number) + ": " + what),
        invariant(number) {}
  int invariant;
};

class RolloutModel {
 public:
  using OrderId = std::uint32_t;
  static constexpr double kLease = 76, kUnknown = 1e18;

  struct Order {
    std::uint64_t content = 0;
    double began = kUnknown, succeeded = kUnknown;  // its command
    bool is_forced = false;  // an operator has promoted it, which overrides its failures
    std::size_t max_unavailable = 0;
    std::uint64_t number = 0;
    bool has_failed = false;  // in any signed record
  };
  struct Host {
    OrderId order = 0;
    bool is_unavailable = false;          // between its switch and healthy
    bool is_down = false;                 // not healthy, whatever the reason
    bool is_hidden = false;               // a partition or an outage hides that from other hosts
    bool was_killed = false;              // by the release, while it started
    std::set<std::uint64_t> failed_here;  // contents
    std::set<OrderId> told_failed;        // by a signed record
    std::map<std::uint64_t, double> healthy_until;  // by content
  };
  std::map<OrderId, Order> orders;
  std::map<std::size_t, Host> hosts;

  // `newest` and its `fallback` are those of the host's record. Another record may strike that.
  void check_target(std::size_t number, OrderId id, OrderId newest, OrderId fallback) {
    const std::uint64_t content = orders[id].content;
    if (content != orders[newest].content && content != orders[fallback].content &&
        !orders[fallback].has_failed)
      throw RolloutViolation(
          7, "host " + std::to_string(number) + " moves to neither the order nor its fallback");
  }

  void check_switch(std::size_t number, OrderId id, bool rolls_back) {
    Host& host = hosts[number];
    const Order &to = orders[id], &from = orders[host.order];
    const std::string who = "host " + std::to_string(number);
    const bool is_rollback = rolls_back && host.failed_here.contains(from.content);
    if (host.order != 0 && to.succeeded < from.began && !is_rollback)
      throw RolloutViolation(7, who + " moves to an older order");
    if (host.told_failed.contains(id) && !to.is_forced)
      throw RolloutViolation(7, who + " installs a release that it knows to have failed");
    if (to.max_unavailable == 0 || host.order == 0 || is_rollback || host.is_down) return;
    std::size_t unavailable = 1;
    for (const auto& [other_number, other] : hosts)
      unavailable += other_number != number && other.order == id && other.is_unavailable &&
                     !other.is_hidden && !to.is_forced;
    if (unavailable > to.max_unavailable && !host.is_hidden)
      throw RolloutViolation(7, who + " exceeds --max-unavailable");
  }

  void check_rolled_out(OrderId id, std::size_t said_running, double now) {
    std::size_t running = 0, killed = 0;
    for (auto& [number, host] : hosts) {
      const auto healthy = host.healthy_until.find(orders[id].content);
      running += healthy != host.healthy_until.end() && healthy->second >= now - kLease;
      killed += host.order == id && host.was_killed && !host.is_hidden && !orders[id].is_forced;
    }
    if (said_running == 0 || said_running > running)
      throw RolloutViolation(7, "--wait counts a host as running without current evidence");
    if (killed * 10 > killed + running)
      throw RolloutViolation(7, "--wait succeeds, though the release has taken hosts down");
  }
};

}  // namespace p2p::sim
