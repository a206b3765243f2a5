// Endpoints to and from the system's socket addresses, and the addresses of this host.
#pragma once

#include <uv.h>

#include <chrono>
#include <optional>
#include <vector>

#include "base/endpoint.h"

namespace p2p::net {

Endpoint endpoint_of(const sockaddr* address);
sockaddr_storage sockaddr_of(const Endpoint& endpoint);

// The address from which this host would connect to `target`; none without a route. Sends nothing.
std::optional<IpAddress> source_address(const Endpoint& target);

// An address of this host, and what it is worth to others.
struct HostAddress {
  IpAddress address;
  bool is_routed = false;  // the default route leaves from here
  bool is_inner = false;   // of a bridge that leads to containers and virtual machines of this host
};

// Those that others reach, best first: where default routes leave, then the rest. Link-local ones
// (IPv4 alone: of IPv6 they mean nothing without an interface) count where there are no others;
// inner ones come last then, and else not at all; loopback stands alone.
std::vector<IpAddress> best_addresses(std::vector<HostAddress> addresses);

inline constexpr std::chrono::milliseconds kAddressCacheTime{250};
// best_addresses() of the interfaces that are up, at most kAddressCacheTime ago. Sends nothing.
std::vector<IpAddress> host_addresses();

// Of these the one that others most likely know this host by.
IpAddress main_address();

}  // namespace p2p::net
