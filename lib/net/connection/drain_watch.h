// DrainWatch: reports when a socket polls as writable, which under limit_unsent() means that the
// kernel has sent nearly all of its data. libuv reports that only for a blocked write, and allows
// one handle for each descriptor, so the sockets are watched by a nested epoll instance.
#pragma once

#include <cstdint>
#include <functional>

#include "net/loop.h"

namespace p2p::net {

class DrainWatch {
 public:
  DrainWatch(Loop& loop, std::function<void(std::uint64_t id)> on_drained);
  DrainWatch(const DrainWatch&) = delete;

  // Calls the handler once, unless the socket is closed first. False if the system has no
  // resources.
  bool watch(uv_tcp_t& socket, std::uint64_t id);

 private:
  void dispatch();

  Loop& loop_;
  const std::function<void(std::uint64_t)> on_drained_;
  int epoll_ = -1;              // opened on first use
  std::shared_ptr<void> poll_;  // owns epoll_
};

}  // namespace p2p::net
