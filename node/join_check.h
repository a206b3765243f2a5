// Judges a --join address by the member table, without a message of its own.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "gossip/membership.h"

namespace p2p::net {

// A result for ServiceChecks. `endpoints` are those that the address resolves to, and `local` is
// this member's socket. An address at which no member is listed may be a load balancer or a second
// interface, so it counts as down only if this host `is_isolated`.
std::optional<std::string> check_join(const std::vector<Endpoint>& endpoints,
                                      const gossip::Membership& membership, const Endpoint& local,
                                      bool is_isolated);

}  // namespace p2p::net
