#include "net/drain_watch.h"

#include <sys/epoll.h>
#include <unistd.h>

#include <array>
#include <memory>
#include <utility>

#include "net/loop.h"

namespace p2p::net {

DrainWatch::DrainWatch(uv_loop_t& loop, std::function<void(std::uint64_t)> on_drained)
    : loop_(loop), on_drained_(std::move(on_drained)) {}

DrainWatch::~DrainWatch() {
  if (poll_ != nullptr) close_and_delete(*poll_, poll_);
  if (epoll_ >= 0) ::close(epoll_);
}

bool DrainWatch::open() {
  if (poll_ != nullptr) return true;
  if (epoll_ < 0) epoll_ = epoll_create1(EPOLL_CLOEXEC);
  auto poll = std::make_unique<uv_poll_t>();
  if (epoll_ < 0 || uv_poll_init(&loop_, poll.get(), epoll_) != 0) return false;
  poll_ = poll.release();
  poll_->data = this;
  uv_poll_start(poll_, UV_READABLE, [](uv_poll_t* handle, int, int) {
    static_cast<DrainWatch*>(handle->data)->dispatch();
  });
  return true;
}

bool DrainWatch::watch(uv_tcp_t& socket, std::uint64_t id) {
  const int fd = descriptor_of(socket);
  if (!open() || fd < 0) return false;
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
