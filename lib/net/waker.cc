#include "net/waker.h"

#include <sys/eventfd.h>

#include "base/check.h"

namespace p2p::net {

Waker::Waker() : fd_(eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK)) { P2P_CHECK(fd_); }

void Waker::wake() {
  if (!awake_.exchange(true)) eventfd_write(fd(), 1);
}

void Waker::on_readable() const {
  eventfd_t count = 0;
  eventfd_read(fd(), &count);
}

}  // namespace p2p::net
