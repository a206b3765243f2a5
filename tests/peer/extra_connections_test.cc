#include "peer/extra_connections.h"

#include <algorithm>
#include <catch2/catch.hpp>
#include <functional>
#include <map>

namespace p2p::peer {
namespace {

struct ProbedPath {
  // Returns the number of connections that was used for most of the time.
  unsigned run(Duration time, const std::function<double(double connections)>& rate_of) {
    constexpr Duration kStep = std::chrono::milliseconds(5);
    std::map<unsigned, int> steps;
    for (const Time end = now + time; now < end; now += kStep) {
      seen.received_bytes +=
          static_cast<std::uint64_t>(rate_of(probe.wanted()) * to_seconds(kStep));
      probe.update(seen, now);
      ++steps[probe.wanted()];
    }
    return std::ranges::max_element(steps, {}, [](const auto& each) { return each.second; })->first;
  }

  ConnectionProbe probe;
  ConnectionProbe::Observation seen{.missing_bytes = UINT64_MAX, .limit = kMaxProbedConnections};
  Time now{};
};

TEST_CASE("connections are added while each has a limit, and dropped when that ends") {
  for (const unsigned needed : {2U, 4U, 8U, 16U}) {
    ProbedPath path;
    const auto limited = [&](double count) { return 1e7 * std::min<double>(count, needed); };
    CHECK(path.run(std::chrono::seconds(2), limited) == needed);
    CHECK(path.run(std::chrono::minutes(3), limited) == needed);
    CHECK(path.run(std::chrono::minutes(4), [](double) { return 1e7; }) == 1);
  }
}

TEST_CASE("a full link keeps one connection, also if more would take the share of others") {
  for (const double others : {0, 1, 3})
    CHECK(ProbedPath().run(std::chrono::seconds(5),
                           [&](double count) { return 1e8 * count / (count + others); }) == 1);
}

TEST_CASE("a busy writer gets a connection for each thread, unless its disk is slow") {
  for (const auto& [rate, expected] : {std::pair(8e8, 8U), std::pair(2e7, 1U)}) {
    ProbedPath path;
    path.seen.threads = 8;
    path.seen.is_writing = true;
    CHECK(path.run(std::chrono::seconds(2), [rate = rate](double) { return rate; }) == expected);
  }
}

TEST_CASE("extra connections are admitted within limits, and end with their peer's first") {
  ExtraConnections extras;
  const PeerId peer{{1}};
  CHECK_FALSE(extras.on_joined(100, peer));
  extras.on_neighbour(1, peer, false);
  for (ConnectionId id = 1; id <= kMaxProbedConnections; ++id)
    CHECK(extras.on_joined(100 + id, peer) == (id < kMaxProbedConnections));
  CHECK(extras.on_closed(101, Time()).empty());
  for (std::uint8_t id = 2; id <= kMaxProbedPeers + 1; ++id)
    extras.on_neighbour(id, PeerId{{id}}, false);
  CHECK_FALSE(extras.on_joined(200, peer));
  for (ConnectionId path = 1; path <= kMaxAddressesInJoin; ++path)
    CHECK(extras.on_joined(300 + path, PeerId{{2}}) == (path < kMaxAddressesInJoin));
  CHECK(extras.on_closed(1, Time()).size() == kMaxProbedConnections - 2);
}

}  // namespace
}  // namespace p2p::peer
