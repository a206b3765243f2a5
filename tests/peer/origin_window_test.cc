#include "peer/origin_window.h"

#include <algorithm>
#include <catch2/catch.hpp>
#include <vector>

using namespace p2p;
using namespace p2p::peer;

namespace {

using namespace std::chrono_literals;

struct ModelOrigin {
  double connection_rate = 4e6, link_rate = 1e12;
  unsigned max_connections = 1000;  // further ones get 503
  OriginWindow::Load load{64, true};
  Time now;
  OriginWindow window{1, now};

  // Returns the mean size of the window.
  double run(Duration duration) {
    constexpr Duration kStep = 100ms;
    double sum = 0;
    for (const Time end = now + duration; now < end; sum += window.size()) {
      const unsigned served = std::min(window.size(), max_connections);
      const double rate = std::min(served * connection_rate, link_rate);
      window.on_bytes(static_cast<std::uint64_t>(rate * to_seconds(kStep)));
      if (served < window.size()) window.on_busy();
      window.update(load, now += kStep);
    }
    return sum * to_seconds(kStep) / to_seconds(duration);
  }
};

}  // namespace

TEST_CASE("the origin window grows to the limit while each connection is capped") {
  ModelOrigin origin;
  origin.run(1500ms);
  CHECK(origin.window.size() == 64);
  origin.load.limit = 5;
  origin.run(100ms);
  CHECK(origin.window.size() == 5);
}

TEST_CASE("the origin window expects a rate from its first bytes on") {
  OriginWindow window(8, Time());
  CHECK(window.expected_rate() == 0);
  window.on_bytes(50'000'000);
  CHECK(window.expected_rate() > 50e6);
  window.update({8, false}, Time() + 1s);
  CHECK(window.expected_rate() == Approx(50e6));
}

TEST_CASE("the origin window stays near the size that fills the link") {
  ModelOrigin origin;
  const unsigned needed = GENERATE(1U, 3U, 8U, 20U);
  origin.link_rate = needed * origin.connection_rate;
  origin.run(5s);
  const double mean = origin.run(120s);
  CHECK(mean >= 0.8 * needed);
  CHECK(mean <= 2.2 * needed);
}

TEST_CASE("downloads that share a full link do not outbid each other with connections") {
  constexpr std::uint64_t kLinkBytesPerStep = 600'000;
  Time now;
  const unsigned count = GENERATE(1U, 2U, 3U, 5U, 8U);
  std::vector<OriginWindow> windows(count, {1, now});
  double sum = 0;
  constexpr unsigned kSteps = 1200;
  for (unsigned step = 0; step < kSteps; ++step) {
    now += 100ms;
    unsigned connections = 0;
    for (const OriginWindow& window : windows) connections += window.size();
    sum += connections;
    for (unsigned i = 0; i < count; ++i) {
      const unsigned before = windows[i].size();
      windows[i].on_bytes(kLinkBytesPerStep * before / connections);
      windows[i].update({64, step >= 7 * i}, now);
      for (unsigned added = before; added < windows[i].size(); ++added)
        windows[i].on_response(50ms, 1 << 20);
    }
  }
  CHECK(sum / kSteps / count < 6);
}

TEST_CASE("the origin window grows for an origin that throttles after a burst") {
  ModelOrigin origin;
  origin.connection_rate = GENERATE(2e5, 4e6);
  origin.window.on_bytes(20'000'000);
  origin.run(20s);
  CHECK(origin.window.size() == 64);
}

TEST_CASE("the origin window grows for a moderate gain after fast connections have slowed") {
  ModelOrigin origin;
  origin.load.limit = 4;
  origin.run(5s);
  origin.connection_rate = 1e6;
  origin.link_rate = 6e6;
  origin.run(1s);
  origin.load.limit = 8;
  origin.run(5s);
  CHECK(origin.run(10s) == Approx(8));
}

TEST_CASE("the origin window does not grow without work for more connections") {
  ModelOrigin origin;
  origin.load.can_grow = false;
  CHECK(origin.run(10s) == Approx(1));
}

TEST_CASE("the origin window backs off from a busy origin, and recovers") {
  ModelOrigin origin;
  origin.run(2s);
  origin.max_connections = 4;
  origin.run(2s);
  CHECK(origin.run(60s) < 4.2);
  origin.max_connections = 1000;
  origin.run(35s);
  CHECK(origin.window.size() == 64);
}

TEST_CASE("a rare failure among many responses does not shrink the origin window") {
  Time now;
  OriginWindow window(8, now);
  for (int i = 0; i < 50; ++i) window.on_response(10ms, 1000);
  window.on_busy();
  window.update({64, false}, now + 200ms);
  CHECK(window.size() == 8);
}
