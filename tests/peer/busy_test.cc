// Which neighbours a swarm says are in the middle of a chunk.
#include <catch2/catch.hpp>

#include "tests/peer/probe.h"

using namespace p2p;
using namespace p2p::peer;
using std::chrono::milliseconds;
using std::chrono::minutes;
using std::chrono::seconds;

TEST_CASE("a neighbour is busy while a chunk flows from it, for so long") {
  Probe probe(2, Bitfield(2));
  probe.join(1, bits(2, {0, 1}));
  CHECK_FALSE(probe.swarm.is_busy_with(1, probe.now));
  const auto asked = probe.said<Request>(1);
  REQUIRE_FALSE(asked.empty());
  ChunkIndex chunk = asked[0].chunk;
  if (chunk == kAnyChunk) probe.say(1, Give{chunk = 0, 0});
  probe.swarm.on_data(1, chunk, 1000, probe.now);
  probe.drain();
  CHECK(probe.swarm.is_busy_with(1, probe.now));
  CHECK_FALSE(probe.swarm.is_busy_with(2, probe.now));
  probe.wait(seconds(6));
  CHECK_FALSE(probe.swarm.is_busy_with(1, probe.now));
  // However steadily it trickles.
  Duration after{};
  for (; after < minutes(20); after += milliseconds(500)) {
    probe.wait(milliseconds(500));
    probe.swarm.on_data(1, chunk, 1, probe.now);
    probe.drain();
    if (!probe.swarm.is_busy_with(1, probe.now)) break;
  }
  CHECK(after > minutes(9));
  CHECK(after < minutes(10));
}

TEST_CASE("a neighbour is busy while it is sent a chunk, for so long") {
  Probe probe(100, Bitfield(100, true));
  probe.join(1, Bitfield(100));
  probe.say(1, Request{3});
  // Another waits, so that the slot is wanted.
  probe.join(2, Bitfield(100));
  for (ChunkIndex chunk = 0; chunk < 10; ++chunk) probe.say(2, Request{chunk});
  for (Duration after{}; after < minutes(9); after += seconds(30)) {
    CHECK(probe.swarm.is_busy_with(1, probe.now));
    probe.wait(seconds(30));
    probe.say(1, Have{});
    probe.say(2, Have{});
  }
  probe.wait(minutes(1));
  CHECK_FALSE(probe.swarm.is_busy_with(1, probe.now));
}

TEST_CASE("of many that read too slowly to keep their slots, the first few are busy") {
  constexpr ConnectionId kReaders = 16;
  Probe probe(100, Bitfield(100, true), steady_config(kReaders));
  for (ConnectionId reader = 1; reader <= kReaders; ++reader) {
    probe.join(reader, Bitfield(100));
    probe.say(reader, Request{3});
    probe.wait(milliseconds(1));
  }
  const auto busy = [&] {
    std::vector<ConnectionId> found;
    for (ConnectionId reader = 1; reader <= kReaders; ++reader)
      if (probe.swarm.is_busy_with(reader, probe.now)) found.push_back(reader);
    return found;
  };
  CHECK(busy().size() == kReaders);
  // Somebody waits for a slot.
  probe.join(100, Bitfield(100));
  probe.say(100, Request{3});
  probe.say(100, Request{4});
  probe.wait(seconds(70));
  CHECK(busy() == std::vector<ConnectionId>{1, 2, 3, 4, 5, 6, 7, 8});
}

TEST_CASE("who never says what it got is not busy for ever") {
  Probe probe(100, Bitfield(100, true));
  probe.join(1, Bitfield(100));
  ChunkIndex chunk = 0;
  for (; chunk < 60; ++chunk) {
    probe.say(1, Request{chunk});
    if (!probe.swarm.is_busy_with(1, probe.now)) break;
    probe.swarm.on_chunk_sent(1, chunk, probe.now);
    probe.drain();
  }
  CHECK(chunk > 8);
  CHECK(chunk < 60);
}
