// SessionScheduler: the node's peer::HostState, and the way to wake the sessions that it names.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <utility>

#include "base/bytes.h"
#include "base/id.h"
#include "net/loop.h"
#include "peer/host_state.h"

namespace p2p::node {

class SessionScheduler {
 public:
  explicit SessionScheduler(const PeerId& self) : host_(self) {}

  peer::HostState& host() { return host_; }

  // Tags sort by content id, so all hosts break ties alike.
  peer::SwarmTag add(const ContentId& content, std::function<void()> wake) {
    peer::SwarmTag tag = std::uint64_t{get_u32(content.bytes.data())} << 32;
    while (sessions_.contains(tag)) ++tag;
    sessions_.emplace(tag, std::move(wake));
    return tag;
  }
  void remove(peer::SwarmTag tag) { sessions_.erase(tag); }

  // After each input of a session. A woken session may call it again.
  void wake_sessions() {
    if (std::exchange(is_waking_, true)) return;
    while (const auto tag = host_.scheduler.poll_woken(net::Loop::now()))
      std::invoke(sessions_.at(*tag));
    is_waking_ = false;
  }

 private:
  peer::HostState host_;
  std::map<peer::SwarmTag, std::function<void()>> sessions_;
  bool is_waking_ = false;
};

}  // namespace p2p::node
