// The exchange of lists of identical files, and chunks that are held back.
#include <catch2/catch.hpp>

#include "peer/repeats_exchange.h"
#include "tests/peer/harness.h"
#include "tests/peer/probe.h"

using namespace std::chrono_literals;

using namespace p2p;
using namespace p2p::peer;

namespace {

// One word for each action.
std::string actions_of(RepeatsExchange& exchange) {
  std::string text;
  while (const auto action = exchange.poll_action()) {
    if (!text.empty()) text += ' ';
    if (const auto* sent = std::get_if<SendMessage>(&*action)) {
      const auto* response = std::get_if<Repeats>(&sent->message);
      text += !response ? "ask" : response->is_known ? "list" : "none";
      text += std::to_string(sent->connection);
    } else if (std::holds_alternative<FindRepeats>(*action)) {
      text += "find";
    } else {
      text += std::holds_alternative<RepeatsReceived>(*action) ? "received" : "overdue";
    }
  }
  return text;
}

const Repeats kSomeRepeats{true, {{1, 5, 1}}};

}  // namespace

TEST_CASE("A fetcher asks around for the list of repeats, and passes it on") {
  RepeatsExchange exchange;
  Time now{};
  exchange.want(2s, now);
  exchange.on_ready(1, false, now);
  exchange.on_ready(2, false, now);
  exchange.on_ready(3, true, now);
  exchange.on_request(2);
  exchange.on_response(2, kSomeRepeats, now);  // not asked for
  CHECK(actions_of(exchange) == "ask1 none2");
  exchange.on_response(1, {}, now);
  exchange.on_disconnected(3, now);
  exchange.on_response(2, {}, now);
  CHECK(actions_of(exchange) == "ask3 ask2");
  REQUIRE(exchange.next_timeout() == now + kRepeatsRetry);
  exchange.on_timeout(now += kRepeatsRetry);
  exchange.on_response(1, kSomeRepeats, now);
  exchange.on_request(2);
  exchange.on_request(2);
  CHECK(actions_of(exchange) == "ask1 received list2");
  CHECK(exchange.list() == kSomeRepeats.runs);
  CHECK(exchange.next_timeout() == kNever);

  const bool was_wrong = GENERATE(false, true);
  exchange.set_complete(was_wrong);
  exchange.on_request(1);
  CHECK(actions_of(exchange) == (was_wrong ? "find" : "list1"));
}

TEST_CASE("A seeder looks for repeats once, when it is first asked") {
  RepeatsExchange exchange;
  exchange.set_complete(false);
  for (const ConnectionId id : {1u, 2u, 3u}) exchange.on_ready(id, false, {});
  CHECK(actions_of(exchange).empty());
  exchange.on_request(1);
  exchange.on_request(2);
  CHECK(actions_of(exchange) == "find");
  exchange.on_found({});
  exchange.on_request(3);
  CHECK(actions_of(exchange) == "list1 list2 list3");
}

TEST_CASE("Nobody waits for the list of a silent seeder, but a late one counts") {
  RepeatsExchange exchange;
  Time now{};
  exchange.want(2s, now);
  exchange.on_ready(1, true, now);
  CHECK(actions_of(exchange) == "ask1");
  exchange.on_timeout(now = exchange.next_timeout());
  CHECK(now == Time{} + 2s);
  CHECK(actions_of(exchange) == "overdue");
  exchange.on_ready(2, true, now);
  exchange.on_response(1, kSomeRepeats, now);
  CHECK(actions_of(exchange) == "ask2 received");
}

TEST_CASE("A seeder gives no held chunk until it is released, and stays connected") {
  Probe probe(3, Bitfield(3, true));
  probe.join(1, Bitfield(3));
  probe.say(1, Hold{{0, 2}, {}});
  probe.say(1, Request{kAnyChunk});
  probe.swarm.on_chunk_sent(1, 1, probe.now);
  probe.say(1, Hold{{1}, {}});  // crossed with the Give
  probe.say(1, Hold{{}, {1, 2}});
  probe.say(1, Request{kAnyChunk});
  probe.say(1, Request{kAnyChunk});
  CHECK(probe.said<Give>(1) == std::vector<Give>{{1, 0}, {2, 0}});
  CHECK(probe.said<Reject>(1).size() == 1);
  CHECK(probe.bye(1).empty());
  probe.say(1, Hold{{3}, {}});
  CHECK(probe.bye_reason(1) == ByeReason::kViolation);
}

TEST_CASE("Held chunks do not cross the network, and released ones only by their ranges") {
  constexpr ChunkIndex kChunks = 300, kFirstHeld = 100, kFirstPartial = 200;
  const std::size_t count = GENERATE(1u, 10u);
  World world({.seed = 3, .layout = layout_of(kChunks)});
  const auto seeder = world.add_seeder();
  Bitfield held(kChunks);
  std::vector<PartialChunk> partial;
  for (ChunkIndex chunk = kFirstHeld; chunk < kChunks; ++chunk) {
    held.set(chunk);
    if (chunk >= kFirstPartial) partial.push_back({chunk, {{100, 1000}}});
  }
  std::vector<World::PeerNumber> fetchers;
  for (std::size_t i = 0; i < count; ++i) fetchers.push_back(world.add_fetcher());
  const auto tell_all = [&](const std::function<void(Swarm&)>& input) {
    for (const auto fetcher : fetchers) world.tell(fetcher, input);
  };
  tell_all([&](Swarm& swarm) { swarm.hold(held, {}, world.now()); });
  world.connect_all();
  world.after(300ms,
              [&] { tell_all([&](Swarm& swarm) { swarm.hold(held, partial, world.now()); }); });
  world.run(30s);
  for (const auto fetcher : fetchers) {
    CHECK(world.swarm(fetcher).have().next_clear(0) == kFirstHeld);
    CHECK(world.swarm(fetcher).have().count() == kFirstHeld);
    CHECK(world.swarm(fetcher).hunger() == Hunger::kFed);
    CHECK(world.connected(seeder, fetcher));
  }
  CHECK(world.sends(seeder).size() < 2 * kFirstHeld);
  std::vector<std::uint64_t> before;
  before.reserve(fetchers.size());
  for (const auto fetcher : fetchers) before.push_back(world.swarm(fetcher).stats().received_bytes);
  tell_all([&](Swarm& swarm) {
    swarm.on_chunk_misfit(0, kFirstHeld, world.now());
    for (ChunkIndex chunk = kFirstHeld + 1; chunk < kFirstPartial; ++chunk)
      swarm.on_chunk_verified(0, chunk, world.now());
    swarm.release(kFirstPartial, ReleaseAs::kWhole, world.now());
    for (ChunkIndex chunk = kFirstPartial + 1; chunk < kChunks; ++chunk)
      swarm.release(chunk, ReleaseAs::kPartial, world.now());
  });
  REQUIRE(world.run_to_completion(120s));
  constexpr std::uint64_t kNeeded = 2 * kTestChunkBytes + 99 * 1000;
  for (std::size_t i = 0; i < count; ++i)
    CHECK(world.swarm(fetchers[i]).stats().received_bytes - before[i] <=
          (count == 1 ? kNeeded : 2 * kNeeded));
}
