// AddressWatch: notices that this host got or lost an address, as by DHCP or on another network.
// The kernel says so at once.
#pragma once

#include <functional>
#include <vector>

#include "base/endpoint.h"
#include "net/loop.h"

namespace p2p::net {

// Must be destroyed on the loop's thread, before the loop; not in its callback.
class AddressWatch {
 public:
  // Called on the loop when host_addresses() are others than before: with those, and with whether
  // one that was there is gone. Several changes within a moment give one call.
  using OnChange = std::function<void(const std::vector<IpAddress>& now, bool any_gone)>;
  AddressWatch(Loop& loop, OnChange on_change);

 private:
  void look();

  OnChange on_change_;
  std::vector<IpAddress> known_;
  Timer timer_;
  std::shared_ptr<void> watch_;  // null where the kernel tells us nothing
};

}  // namespace p2p::net
