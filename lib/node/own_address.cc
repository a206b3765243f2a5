#include "node/own_address.h"

#include "content/link.h"
#include "net/log.h"
#include "node/node.h"

namespace p2p::node {

std::vector<HostPort> own_addresses(const std::vector<HostPort>& advertised,
                                    const Endpoint& local) {
  std::vector<HostPort> addresses;
  for (const HostPort& address : advertised)
    addresses.push_back({address.host, address.port ? address.port : local.port});
  if (addresses.empty())
    for (const Endpoint& endpoint : reachable_endpoints(local))
      addresses.push_back({endpoint.address.to_string(), endpoint.port});
  return addresses;
}

std::vector<Endpoint> own_endpoints(const std::vector<HostPort>& advertised,
                                    const Endpoint& local) {
  std::vector<Endpoint> endpoints;
  for (const HostPort& address : own_addresses(advertised, local))
    if (auto ip = IpAddress::parse(address.host)) endpoints.push_back({*ip, address.port});
  return endpoints.empty() ? reachable_endpoints(local) : endpoints;
}

void warn_without_network(const std::vector<HostPort>& advertised, const Endpoint& local) {
  if (advertised.empty() && local.address.is_any() &&
      reachable_endpoints(local).front().address.is_loopback())
    net::log_warn(
        "this host has no network address, so links use 127.0.0.1, which works on this host only; "
        "connect it to a network and restart, or pass its address with --advertise");
}

std::vector<HostPort> member_addresses(const GossipService& gossip,
                                       const std::vector<HostPort>& join) {
  const Endpoint own = gossip.membership().self().endpoint;
  std::vector<HostPort> addresses = {{own.address.to_string(), own.port}};
  add_addresses(addresses, join);
  return addresses;
}

}  // namespace p2p::node
