// A peer that reads the content from elsewhere, and those who ask it for whatever comes.
#include <catch2/catch.hpp>

#include "tests/peer/probe.h"

using namespace std::chrono_literals;

using namespace p2p;
using namespace p2p::peer;

namespace {

PeerId id_of(ConnectionId connection) {
  PeerId peer;
  peer.bytes[0] = static_cast<std::uint8_t>(connection);
  return peer;
}

}  // namespace

TEST_CASE("Who fills up lets requests for any chunk wait, and gives each chunk as it comes") {
  Probe probe(20, Bitfield(20));
  probe.swarm.set_filling(true, probe.now);
  probe.join(1, Bitfield(20));
  probe.join(2, Bitfield(20));
  probe.say(1, Request{kAnyChunk});
  probe.say(2, Request{kAnyChunk});
  CHECK(probe.said<Reject>(1).empty());
  probe.swarm.on_chunk_verified(0, 7, probe.now);
  probe.drain();
  // To one of them, and the other waits for what comes next.
  REQUIRE(probe.all<SendChunk>().size() == 1);
  const ConnectionId first = probe.all<SendChunk>()[0].connection;
  probe.swarm.on_chunk_sent(first, 7, probe.now);
  probe.drain();
  CHECK(probe.all<SendChunk>().size() == 1);
  probe.swarm.on_chunk_verified(0, 8, probe.now);
  probe.drain();
  REQUIRE(probe.all<SendChunk>().size() == 2);
  CHECK(probe.all<SendChunk>()[1].chunk == 8);
  CHECK(probe.all<SendChunk>()[1].connection != first);
  probe.swarm.on_chunk_sent(3 - first, 8, probe.now);
  probe.say(1, Request{kAnyChunk});
  CHECK(probe.said<Reject>(1).empty());
  probe.swarm.set_filling(false, probe.now);
  probe.drain();
  // Nothing more comes: what is here is given as often as it is wanted.
  CHECK(probe.all<SendChunk>(1).size() == 2);
}

TEST_CASE("The reader of an origin sends a chunk of a slow range before later ones") {
  Probe probe(20, Bitfield(20), steady_config(1));
  probe.swarm.set_filling(true, probe.now);
  probe.join(1, Bitfield(20));
  const auto next = [&] {
    probe.say(1, Request{kAnyChunk});
    const ChunkIndex chunk = probe.all<SendChunk>().back().chunk;
    probe.swarm.on_chunk_sent(1, chunk, probe.now);
    return chunk;
  };
  for (ChunkIndex chunk : {8, 9, 10}) probe.swarm.on_chunk_verified(0, chunk, probe.now);
  CHECK(next() == 8);
  probe.swarm.on_chunk_verified(0, 2, probe.now);
  CHECK(next() == 2);
  CHECK(next() == 9);
}

TEST_CASE("The reader of an origin gives a chunk to another peer if its only send fails") {
  Probe probe(20, Bitfield(20));
  probe.swarm.set_filling(true, probe.now);
  for (ConnectionId each : {1, 2}) probe.join(each, Bitfield(20));
  probe.swarm.on_chunk_verified(0, 0, probe.now);
  for (ConnectionId each : {1, 2}) probe.say(each, Request{kAnyChunk});
  REQUIRE(probe.all<SendChunk>(2).empty());
  probe.swarm.on_disconnected(1, probe.now);
  probe.drain();
  CHECK(probe.all<SendChunk>(2).size() == 1);
}

TEST_CASE("A chunk that nobody has goes before those that were given away already") {
  Probe probe(20, Bitfield(20), steady_config(1));
  probe.swarm.set_filling(true, probe.now);
  for (ConnectionId each : {1, 2, 3}) probe.join(each, Bitfield(20));
  for (ChunkIndex chunk = 0; chunk < 3; ++chunk) probe.swarm.on_chunk_verified(0, chunk, probe.now);
  // All three are given once, so that all are alike, and then a fourth comes.
  for (ConnectionId each : {1, 2, 3}) {
    probe.say(each, Request{kAnyChunk});
    probe.swarm.on_chunk_sent(each, probe.all<SendChunk>().back().chunk, probe.now);
    probe.drain();
  }
  probe.swarm.on_chunk_verified(0, 3, probe.now);
  probe.say(1, Request{kAnyChunk});
  CHECK(probe.all<SendChunk>().back().chunk == 3);
}

TEST_CASE(
    "Of who fills up any chunk is asked, with a part of the window, and for as long as it takes") {
  Probe probe(200, Bitfield(200), ProbeConfig{});
  probe.join(1, Bitfield(200));
  CHECK(probe.said<Request>(1).empty());
  probe.say(1, Source{id_of(1), 1});
  const std::size_t asked = probe.said<Request>(1).size();
  CHECK(asked >= 1);
  for (const Request& request : probe.said<Request>(1)) CHECK(request.chunk == kAnyChunk);
  for (int i = 0; i < 60; ++i) {
    probe.wait(1s);
    probe.say(1, Source{id_of(1), 2});
  }
  CHECK_FALSE(probe.bye_reason(1).has_value());
  // What it has given to others is asked of them meanwhile.
  probe.join(2, bits(200, {5}));
  REQUIRE(probe.said<Request>(2).size() == 1);
  CHECK(probe.said<Request>(2)[0].chunk == 5);
  // It says that it reads no more: it is like others.
  const std::size_t before = probe.said<Request>(1).size();
  probe.say(1, Source{id_of(1), kNoSource});
  for (std::size_t i = 0; i < 200; ++i) probe.say(1, Reject{kAnyChunk, RejectReason::kNotHere});
  CHECK(probe.said<Request>(1).size() <= before + 1);
}

TEST_CASE("What is nowhere is what neither this side nor a neighbour has") {
  Probe probe(5, bits(5, {0}));
  CHECK(probe.swarm.next_nowhere(0) == 1);
  probe.join(1, bits(5, {1, 3}));
  CHECK(probe.swarm.next_nowhere(0) == 2);
  CHECK(probe.swarm.next_nowhere(3) == 4);
  CHECK(probe.swarm.next_nowhere(5) == std::nullopt);
  probe.join(2, Bitfield(5, true));
  CHECK(probe.swarm.next_nowhere(0) == std::nullopt);
}
