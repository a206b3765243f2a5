// SessionScheduler: the node's peer::Scheduler, and the way to wake the sessions that it names.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <utility>

#include "base/bytes.h"
#include "base/id.h"
#include "net/loop.h"
#include "peer/scheduler.h"

namespace p2p::node {

class SessionScheduler {
 public:
  peer::Scheduler& core() { return core_; }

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
    while (const auto tag = core_.poll_woken(net::Loop::now())) std::invoke(sessions_.at(*tag));
    is_waking_ = false;
  }

  // Set when a blob has waited for peers and met none, as when the trackers are down or list only
  // dead hosts. Later blobs then go to their origins sooner, until one of them meets a peer.
  bool are_peers_missing() const { return are_peers_missing_; }
  void set_peers_missing(bool are_missing) { are_peers_missing_ = are_missing; }

 private:
  peer::Scheduler core_;
  std::map<peer::SwarmTag, std::function<void()>> sessions_;
  bool is_waking_ = false;
  bool are_peers_missing_ = false;
};

}  // namespace p2p::node
