#include "net/connection/drain_watch.h"

#include <sys/epoll.h>

#include <array>
#include <utility>

#include "net/sockets/byte_stream.h"

namespace p2p::net {

DrainWatch::DrainWatch(Loop& loop, std::function<void(std::uint64_t)> on_drained)
    : loop_(loop), on_drained_(std::move(on_drained)) {}

bool DrainWatch::watch(uv_tcp_t& socket, std::uint64_t id) {
  if (!poll_) {
    epoll_ = epoll_create1(EPOLL_CLOEXEC);
    poll_ = watch_readable(loop_, Fd(epoll_), [this](int) { dispatch(); });
  }
  const int fd = descriptor_of(socket);
  if (!poll_ || fd < 0) return false;
  epoll_event event{EPOLLOUT | EPOLLONESHOT, {.u64 = id}};
  return epoll_ctl(epoll_, EPOLL_CTL_MOD, fd, &event) == 0 ||
         epoll_ctl(epoll_, EPOLL_CTL_ADD, fd, &event) == 0;
}

void DrainWatch::dispatch() {
  std::array<epoll_event, 64> events{};
  const int count = epoll_wait(epoll_, events.data(), static_cast<int>(events.size()), 0);
  for (int i = 0; i < count; ++i)
    on_drained_(std::uint64_t{events[static_cast<std::size_t>(i)].data.u64});
}

}  // namespace p2p::net
