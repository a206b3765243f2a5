// DrainWatch: reports when a socket polls as writable, which under limit_unsent() means that the
// kernel has sent nearly all of its data. libuv reports that only for a blocked write, and allows
// one handle for each descriptor, so the sockets are watched by a nested epoll instance.
#pragma once

#include <uv.h>

#include <cstdint>
#include <functional>

namespace p2p::net {

class DrainWatch {
 public:
  DrainWatch(uv_loop_t& loop, std::function<void(std::uint64_t id)> on_drained);
  ~DrainWatch();
  DrainWatch(const DrainWatch&) = delete;

  // Calls the handler once, unless the socket is closed first. False if the system has no
  // resources.
  bool watch(uv_tcp_t& socket, std::uint64_t id);

 private:
  bool open();
  void dispatch();

  uv_loop_t& loop_;
  const std::function<void(std::uint64_t)> on_drained_;
  int epoll_ = -1;             // opened on first use
  uv_poll_t* poll_ = nullptr;  // freed by its close callback
};

}  // namespace p2p::net
