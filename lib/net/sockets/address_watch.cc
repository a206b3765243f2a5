#include "net/sockets/address_watch.h"

#include <linux/rtnetlink.h>
#include <sys/socket.h>

#include <algorithm>
#include <array>
#include <utility>

#include "net/sockets/address.h"
#include "net/sockets/byte_stream.h"

namespace p2p::net {
namespace {

// One change comes as several messages, and a new address often right after the old one has gone.
constexpr Duration kSettleTime = std::chrono::milliseconds(300);
static_assert(kSettleTime > kAddressCacheTime);

Fd open_netlink() {
  Fd news(socket(AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC | SOCK_NONBLOCK, NETLINK_ROUTE));
  sockaddr_nl where{};
  where.nl_family = AF_NETLINK;
  where.nl_groups = RTMGRP_IPV4_IFADDR | RTMGRP_IPV6_IFADDR;
  if (!news || bind(news.get(), reinterpret_cast<const sockaddr*>(&where), sizeof where) != 0)
    return {};
  return news;
}

}  // namespace

AddressWatch::AddressWatch(Loop& loop, OnChange on_change)
    : on_change_(std::move(on_change)), known_(host_addresses()), timer_(loop, [this] { look(); }) {
  watch_ = watch_readable(loop, open_netlink(), [this](int news) {
    // What it says does not matter: we look for ourselves.
    std::array<char, 8192> message;
    while (recv(news, message.data(), message.size(), 0) > 0) continue;
    timer_.arm(Loop::now() + kSettleTime);
  });
}

void AddressWatch::look() {
  std::vector<IpAddress> now = host_addresses();
  if (now == known_) return;
  const bool any_gone = std::any_of(known_.begin(), known_.end(), [&](const IpAddress& before) {
    return !before.is_loopback() && std::find(now.begin(), now.end(), before) == now.end();
  });
  known_ = std::move(now);
  on_change_(known_, any_gone);
}

}  // namespace p2p::net
