#pragma once

#include <catch2/catch.hpp>
#include <functional>

#include "net/loop.h"

namespace p2p::test {

// Fails the test after a minute.
inline void run_loop_until(net::Loop& loop, const std::function<bool()>& is_done) {
  const Time deadline = net::Loop::now() + std::chrono::minutes(1);
  net::Timer poll(loop, [&] {
    if (is_done() || net::Loop::now() > deadline) return loop.stop();
    poll.arm(net::Loop::now() + std::chrono::milliseconds(2));
  });
  poll.arm(net::Loop::now());
  loop.run();
  REQUIRE(is_done());
}

}  // namespace p2p::test
