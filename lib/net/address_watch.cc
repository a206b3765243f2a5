#include "net/address_watch.h"

#include <linux/rtnetlink.h>
#include <sys/socket.h>

#include <algorithm>
#include <array>
#include <utility>

#include "net/address.h"
#include "os/rooted.h"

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

struct AddressWatch::State {
  uv_poll_t poll;
  Fd news;
  AddressWatch* watch = nullptr;
};

AddressWatch::AddressWatch(Loop& loop, OnChange on_change)
    : on_change_(std::move(on_change)), known_(host_addresses()), timer_(loop, [this] { look(); }) {
  auto opened = std::make_unique<State>(State{{}, open_netlink(), this});
  if (!opened->news || uv_poll_init(loop.raw(), &opened->poll, opened->news.get()) != 0) return;
  state_ = opened.release();
  state_->poll.data = state_;
  uv_poll_start(&state_->poll, UV_READABLE, [](uv_poll_t* handle, int, int) {
    const State& state = *static_cast<State*>(handle->data);
    // What it says does not matter: we look for ourselves.
    std::array<char, 8192> message;
    while (recv(state.news.get(), message.data(), message.size(), 0) > 0) continue;
    state.watch->timer_.arm(Loop::now() + kSettleTime);
  });
}

AddressWatch::~AddressWatch() {
  if (state_) close_and_delete(state_->poll, state_);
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
