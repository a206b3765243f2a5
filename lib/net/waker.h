// Waker: interrupts the wait of one event loop, from any thread.
//
// Unlike uv_async_t, it makes no system call while the loop is awake. And the woken thread does not
// spin until the sender has left write(), as it does in libuv 1.44 whenever it preempts the sender.
#pragma once

#include <atomic>

#include "os/rooted.h"

namespace p2p::net {

class Waker {
 public:
  Waker();

  // Makes fd() readable, unless the loop is awake or was woken already. Thread-safe.
  void wake();

  // For the loop's thread. After before_wait(), the loop must check for work once more.
  int fd() const { return fd_.get(); }
  void before_wait() { awake_ = false; }
  void after_wait() { awake_ = true; }
  void on_readable() const;

 private:
  const Fd fd_;
  std::atomic<bool> awake_ = false;
};

}  // namespace p2p::net
