#include "net/sockets/address.h"

#include <linux/ethtool.h>
#include <linux/sockios.h>
#include <net/if.h>
#include <sys/ioctl.h>
#include <sys/socket.h>

#include <algorithm>
#include <cstring>
#include <filesystem>
#include <map>
#include <mutex>
#include <set>
#include <string>
#include <utility>

#include "os/rooted.h"

namespace p2p::net {

Endpoint endpoint_of(const sockaddr* address) {
  Endpoint endpoint;
  if (address->sa_family == AF_INET) {
    const auto* v4 = reinterpret_cast<const sockaddr_in*>(address);
    endpoint.address =
        *IpAddress::from_bytes(ByteView(reinterpret_cast<const std::uint8_t*>(&v4->sin_addr), 4));
    endpoint.port = ntohs(v4->sin_port);
  } else if (address->sa_family == AF_INET6) {
    const auto* v6 = reinterpret_cast<const sockaddr_in6*>(address);
    endpoint.address =
        *IpAddress::from_bytes(ByteView(reinterpret_cast<const std::uint8_t*>(&v6->sin6_addr), 16));
    endpoint.port = ntohs(v6->sin6_port);
  }
  return endpoint;
}

sockaddr_storage sockaddr_of(const Endpoint& endpoint) {
  sockaddr_storage storage{};
  const ByteView bytes = endpoint.address.wire_bytes();
  if (endpoint.address.is_v4()) {
    auto* v4 = reinterpret_cast<sockaddr_in*>(&storage);
    v4->sin_family = AF_INET;
    v4->sin_port = htons(endpoint.port);
    std::memcpy(&v4->sin_addr, bytes.data(), 4);
  } else {
    auto* v6 = reinterpret_cast<sockaddr_in6*>(&storage);
    v6->sin6_family = AF_INET6;
    v6->sin6_port = htons(endpoint.port);
    std::memcpy(&v6->sin6_addr, bytes.data(), 16);
  }
  return storage;
}

// Connecting a datagram socket looks up the route, and no more.
std::optional<IpAddress> source_address(const Endpoint& target) {
  const sockaddr_storage remote = sockaddr_of(target);
  const Fd probe(socket(remote.ss_family, SOCK_DGRAM | SOCK_CLOEXEC, 0));
  sockaddr_storage local{};
  socklen_t size = sizeof local;
  if (probe &&
      connect(probe.get(), reinterpret_cast<const sockaddr*>(&remote), sizeof remote) == 0 &&
      getsockname(probe.get(), reinterpret_cast<sockaddr*>(&local), &size) == 0)
    return endpoint_of(reinterpret_cast<const sockaddr*>(&local)).address;
  return std::nullopt;
}

namespace {

// The source addresses of the default routes, IPv4 first. The targets are reserved for
// documentation (RFC 5737, RFC 3849).
std::vector<IpAddress> routed_addresses() {
  std::vector<IpAddress> found;
  for (const char* anywhere : {"203.0.113.1", "2001:db8::1"})
    if (const auto source = source_address({*IpAddress::parse(anywhere), 9}))
      found.push_back(*source);
  return found;
}

// "bridge", "veth", "tun", or a network card's; empty where it is not known.
std::string driver_of(const std::string& interface) {
  const Fd any(socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0));
  ethtool_drvinfo driver{};
  driver.cmd = ETHTOOL_GDRVINFO;
  ifreq request{};
  interface.copy(request.ifr_name, sizeof request.ifr_name - 1);
  request.ifr_data = reinterpret_cast<char*>(&driver);
  if (!any || ioctl(any.get(), SIOCETHTOOL, &request) != 0) return "";
  return std::string(driver.driver, strnlen(driver.driver, sizeof driver.driver));
}

// A bridge with no port but those of containers (veth) and virtual machines (tun).
bool is_inner_bridge(const std::string& interface) {
  if (driver_of(interface) != "bridge") return false;
  std::error_code failure;
  std::filesystem::directory_iterator ports("/sys/class/net/" + interface + "/brif", failure), end;
  while (!failure && ports != end) {
    const std::string driver = driver_of(ports->path().filename().string());
    if (driver != "veth" && driver != "tun" && !driver.empty()) return false;
    ports.increment(failure);
  }
  return true;
}

}  // namespace

std::vector<IpAddress> best_addresses(std::vector<HostAddress> addresses) {
  std::erase_if(addresses, [](const HostAddress& each) {
    return each.address.is_loopback() || each.address.is_any() ||
           (each.address.is_link_local() && !each.address.is_v4());
  });
  // The lower, the better.
  const auto worth = [](const HostAddress& each) {
    if (each.address.is_link_local()) return each.is_inner ? 4 : 2;
    if (each.is_inner && !each.is_routed) return 3;
    return each.is_routed ? 0 : 1;
  };
  std::sort(addresses.begin(), addresses.end(), [&](const HostAddress& a, const HostAddress& b) {
    return std::pair(worth(a), a.address) < std::pair(worth(b), b.address);
  });
  std::vector<IpAddress> best;
  const bool any_good = !addresses.empty() && worth(addresses.front()) <= 1;
  for (const HostAddress& each : addresses)
    if ((!any_good || worth(each) <= 1) && std::ranges::count(best, each.address) == 0)
      best.push_back(each.address);
  if (best.empty()) best.push_back(*IpAddress::parse("127.0.0.1"));
  return best;
}

static std::vector<IpAddress> read_host_addresses() {
  const std::vector<IpAddress> routed = routed_addresses();
  uv_interface_address_t* interfaces = nullptr;
  int count = 0;
  if (uv_interface_addresses(&interfaces, &count) != 0) return best_addresses({});
  std::vector<std::pair<std::string, HostAddress>> found;
  std::set<std::string> ways_out;  // interfaces
  for (int i = 0; i < count; ++i) {
    if (interfaces[i].is_internal) continue;
    const std::string label = interfaces[i].name;
    const std::string name = label.substr(0, label.find(':'));  // "eth0:1" is one more of eth0
    const IpAddress address =
        endpoint_of(reinterpret_cast<const sockaddr*>(&interfaces[i].address)).address;
    const bool is_routed = std::ranges::count(routed, address) > 0;
    found.push_back({name, {address, is_routed}});
    if (is_routed) ways_out.insert(name);
  }
  uv_free_interface_addresses(interfaces, count);
  std::map<std::string, bool> inner;  // by interface
  std::vector<HostAddress> addresses;
  for (auto& [name, each] : found) {
    const auto [known, is_new] = inner.try_emplace(name);
    if (is_new) known->second = !ways_out.contains(name) && is_inner_bridge(name);
    each.is_inner = known->second;
    addresses.push_back(each);
  }
  return best_addresses(std::move(addresses));
}

// Each content and each command asks, and a node with many pods has hundreds of interfaces.
std::vector<IpAddress> host_addresses() {
  static std::mutex mutex;
  static std::vector<IpAddress> cached;
  static std::chrono::steady_clock::time_point expiry;
  const std::lock_guard lock(mutex);
  if (const auto now = std::chrono::steady_clock::now(); now >= expiry) {
    cached = read_host_addresses();
    expiry = now + kAddressCacheTime;
  }
  return cached;
}

IpAddress main_address() { return host_addresses().front(); }

}  // namespace p2p::net
