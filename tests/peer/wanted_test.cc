// Peers that want a part of the content.
#include <catch2/catch.hpp>

#include "tests/peer/harness.h"
#include "tests/peer/probe.h"

using namespace std::chrono_literals;

using namespace p2p;
using namespace p2p::peer;

namespace {

constexpr ChunkIndex kChunks = 64;

// `count` chunks from `first` on.
Bitfield run_of(ChunkIndex first, ChunkIndex count) {
  Bitfield chunks(kChunks);
  for (ChunkIndex chunk = first; chunk < first + count; ++chunk) chunks.set(chunk);
  return chunks;
}

World::PeerNumber add_part(World& world, const Bitfield& wanted) {
  return world.add_peer(Bitfield(kChunks), {}, {}, {}, wanted);
}

// The chunks that it has are those wanted, and nothing else came in.
void check_has_only(const World& world, World::PeerNumber peer, const Bitfield& wanted) {
  CHECK(world.swarm(peer).have() == wanted);
  CHECK(world.swarm(peer).stats().received_bytes ==
        std::uint64_t{wanted.count()} * kTestChunkBytes);
}

}  // namespace

TEST_CASE("Who wants a part gets that, and no other chunk crosses the network") {
  World world({.seed = 7, .layout = layout_of(kChunks)});
  const auto seeder = world.add_seeder();
  const auto first = add_part(world, run_of(0, 8)), second = add_part(world, run_of(30, 20));
  world.connect_all();
  REQUIRE(world.run_to_completion(60s));
  check_has_only(world, first, run_of(0, 8));
  check_has_only(world, second, run_of(30, 20));
  CHECK(world.copies_sent(seeder) == Approx(28.0 / kChunks));
  CHECK_FALSE(world.swarm(first).complete());
  // There is nothing left between a seeder and who has its part.
  world.run(5s);
  CHECK_FALSE(world.connected(seeder, first));
}

TEST_CASE("Peers that want the same part get most of it from each other") {
  World world({.seed = 8, .layout = layout_of(kChunks)});
  const auto seeder = world.add_seeder();
  for (int i = 0; i < 8; ++i) add_part(world, run_of(16, 32));
  world.connect_all();
  REQUIRE(world.run_to_completion(60s));
  CHECK(world.copies_sent(seeder) < 0.5 * 2);
}

TEST_CASE("Who has its part gives it to those who want it, or everything") {
  World world({.seed = 9, .layout = layout_of(kChunks)});
  const auto part = world.add_peer(run_of(0, 32), {}, {}, {}, run_of(0, 32));
  const auto rest = world.add_peer(run_of(32, 32), {}, {}, {}, run_of(32, 32));
  const auto whole = world.add_fetcher(), half = add_part(world, run_of(10, 10));
  world.connect_all();
  REQUIRE(world.run_to_completion(60s));
  CHECK(world.swarm(whole).complete());
  CHECK(world.swarm(half).have() == run_of(10, 10));
  CHECK(world.swarm(part).have().count() == 32);
  CHECK(world.swarm(rest).have().count() == 32);
}

TEST_CASE("A neighbour that wants a part is done when it has that") {
  Probe probe(10, Bitfield(10, true));
  probe.join(1, Bitfield(10));
  probe.say(1, Wanted{bits(10, {2, 3})});
  CHECK(probe.swarm.progress_of(1)->share == 0.0);
  CHECK(probe.swarm.has_incomplete_neighbour());
  for (int i = 0; i < 3; ++i) probe.say(1, Request{kAnyChunk});
  const auto sends = probe.all<SendChunk>(1);
  REQUIRE(sends.size() == 2);
  CHECK(sends[0].chunk + sends[1].chunk == 5);
  CHECK(probe.said<Reject>(1).size() == 1);  // there is nothing else that it wants
  probe.say(1, Have{{2}, 0});
  CHECK(probe.swarm.progress_of(1)->share == 0.5);
  probe.say(1, Have{{3}, 0});
  CHECK(probe.bye_reason(1) == ByeReason::kBothComplete);
}

TEST_CASE("A neighbour that changes its mind gets what it wants now") {
  Probe probe(10, Bitfield(10, true));
  probe.join(1, Bitfield(10));
  probe.say(1, Wanted{bits(10, {2})});
  probe.say(1, Wanted{bits(10, {7, 8})});
  probe.say(1, Request{kAnyChunk});
  CHECK(probe.all<SendChunk>(1).at(0).chunk >= 7);
  probe.say(1, Wanted{Bitfield(10, true)});
  CHECK(probe.swarm.progress_of(1)->share == 0.0);
  probe.say(1, Wanted{Bitfield(11, true)});
  CHECK(probe.bye_reason(1) == ByeReason::kViolation);
}

TEST_CASE("Chunks that are not kept are asked of nobody again, and neighbours hear of it") {
  Probe probe(10, bits(10, {1, 2}), steady_config(), 1, {}, bits(10, {1, 2, 3}));
  probe.join(1, bits(10, {1, 2, 3, 4}));
  CHECK(probe.said<Request>(1).size() == 1);
  probe.deliver(1, 3);
  CHECK(probe.all<Completed>().size() == 1);
  probe.swarm.drop_chunks(bits(10, {2}), probe.now);
  probe.drain();
  CHECK(probe.said<Lost>(1).at(0).chunks == std::vector<ChunkIndex>{2});
  CHECK(probe.said<Request>(1).size() == 1);
  CHECK(probe.swarm.have() == bits(10, {1, 3}));
  CHECK(probe.swarm.is_done());
}

TEST_CASE("Who has few neighbours with more than a part looks for others") {
  Probe probe(10, Bitfield(10));
  for (ConnectionId id = 1; id <= 4; ++id) probe.join(id, bits(10, {5}));
  CHECK(probe.swarm.hunger() == Hunger::kFed);
  probe.join(5, bits(10, {1, 2}));
  probe.say(5, Wanted{bits(10, {1, 2, 3})});
  probe.wait(1s);
  probe.say(5, Have{});
  CHECK(probe.swarm.hunger() == Hunger::kHungry);
  for (ConnectionId id = 6; id <= 8; ++id) probe.join(id, bits(10, {5}));
  probe.wait(1s);
  probe.say(5, Have{});
  CHECK(probe.swarm.hunger() == Hunger::kFed);
}

TEST_CASE("On demand a chunk is asked for when somebody reads it, and no other") {
  Probe probe(10, Bitfield(10));
  probe.swarm.set_reading({}, probe.now, true);
  probe.join(1, Bitfield(10, true));
  CHECK(probe.said<Request>(1).empty());
  CHECK(probe.swarm.hunger() == Hunger::kFed);
  probe.swarm.set_reading({7, 3}, probe.now, true);
  probe.drain();
  REQUIRE(probe.said<Request>(1).size() == 2);
  CHECK(probe.said<Request>(1)[0].chunk == 7);
  CHECK(probe.said<Request>(1)[1].chunk == 3);
  probe.deliver(1, 7);
  probe.deliver(1, 3);
  probe.wait(5s);
  CHECK(probe.said<Request>(1).size() == 2);
  CHECK_FALSE(probe.swarm.is_done());
  // The rest follows when that is allowed, and only then all is completed.
  CHECK(probe.all<Completed>().empty());
  probe.swarm.set_reading({}, probe.now);
  probe.drain();
  CHECK(probe.said<Request>(1).size() > 2);
}

TEST_CASE("On demand all is completed when the last chunk was read") {
  Probe probe(3, Bitfield(3));
  probe.join(1, Bitfield(3, true));
  for (const ChunkIndex chunk : {1u, 2u, 0u}) {
    CHECK(probe.all<Completed>().empty());
    probe.swarm.set_reading({chunk}, probe.now, true);
    probe.drain();
    probe.deliver(1, chunk);
  }
  CHECK(probe.all<Completed>().size() == 1);
}

TEST_CASE("A read may begin before a new neighbour has listed its chunks") {
  Probe probe(10, Bitfield(10));
  probe.swarm.on_connected(1, PeerId(), probe.now);
  probe.swarm.set_reading({7}, probe.now, true);
  probe.say(1, Chunks{Bitfield(10, true)});
  REQUIRE(probe.said<Request>(1).size() == 1);
  CHECK(probe.said<Request>(1)[0].chunk == 7);
}

TEST_CASE("What was asked for makes way for a chunk that somebody waits for") {
  Probe probe(20, Bitfield(20));
  Bitfield most(20, true);
  most.reset(0);  // it cannot choose, and is asked by name
  probe.join(1, most);
  const auto before = probe.said<Request>(1);
  REQUIRE(before.size() == 4);
  // More than half of it is here.
  probe.swarm.on_data(1, before[0].chunk, kTestChunkBytes / 2 + 1, probe.now);
  ChunkIndex wanted = 1;
  while (std::any_of(before.begin(), before.end(),
                     [&](const Request& one) { return one.chunk == wanted; }))
    ++wanted;
  probe.swarm.set_reading({wanted}, probe.now, true);
  probe.drain();
  CHECK(probe.said<Cancel>(1).size() == 3);
  CHECK(probe.said<Request>(1).back().chunk == wanted);
  // It is on its way, and nothing stands before it.
  probe.swarm.set_reading({wanted, before[1].chunk}, probe.now, true);
  probe.drain();
  CHECK(probe.said<Cancel>(1).size() == 3);
}
