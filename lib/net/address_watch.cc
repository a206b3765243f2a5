#include "net/address_watch.h"

#include <linux/rtnetlink.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <utility>

#include "net/address.h"

namespace p2p::net {
namespace {

// One change comes as several messages, and a new address often right after the old one has gone.
constexpr Duration kSettleTime = std::chrono::milliseconds(300);
static_assert(kSettleTime > kAddressCacheTime);

int open_netlink() {
  const int news = socket(AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC | SOCK_NONBLOCK, NETLINK_ROUTE);
  if (news < 0) return -1;
  sockaddr_nl where{};
  where.nl_family = AF_NETLINK;
  where.nl_groups = RTMGRP_IPV4_IFADDR | RTMGRP_IPV6_IFADDR;
  if (bind(news, reinterpret_cast<const sockaddr*>(&where), sizeof where) == 0) return news;
  close(news);
  return -1;
}

}  // namespace

struct AddressWatch::State {
  uv_poll_t poll;
  int news = -1;
  AddressWatch* watch = nullptr;
};

AddressWatch::AddressWatch(Loop& loop, OnChange on_change)
    : on_change_(std::move(on_change)), known_(host_addresses()), timer_(loop, [this] { look(); }) {
  const int news = open_netlink();
  if (news < 0) return;
  state_ = new State{};
  state_->news = news;
  state_->watch = this;
  state_->poll.data = state_;
  if (uv_poll_init(loop.raw(), &state_->poll, news) != 0) {
    close(news);
    delete std::exchange(state_, nullptr);
    return;
  }
  uv_poll_start(&state_->poll, UV_READABLE, [](uv_poll_t* handle, int, int) {
    const State& state = *static_cast<State*>(handle->data);
    // What it says does not matter: we look for ourselves.
    std::array<char, 8192> message;
    while (recv(state.news, message.data(), message.size(), 0) > 0) continue;
    state.watch->timer_.arm(Loop::now() + kSettleTime);
  });
}

AddressWatch::~AddressWatch() {
  if (!state_) return;
  uv_close(reinterpret_cast<uv_handle_t*>(&state_->poll), [](uv_handle_t* handle) {
    auto* const state = static_cast<State*>(handle->data);
    close(state->news);
    delete state;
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
