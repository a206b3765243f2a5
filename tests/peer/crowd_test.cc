// A crowd at one source: heartbeats, turns, and the source's progress.
#include <catch2/catch.hpp>

#include "peer/courtesy.h"
#include "tests/peer/keeper.h"
#include "tests/peer/swarm_parts.h"

using namespace p2p;
using namespace p2p::peer;
using namespace std::chrono_literals;

namespace {

// A starved host whose link names the source.
struct Waiter : Keeper {
  Waiter() : Keeper({}, {.has_manifest = false}) { candidates({source}, true); }

  // The source admits the pending dial, and ends it after `stay` for lack of a slot.
  void is_refused(std::optional<std::uint32_t> silence_ms, Duration stay = {}) {
    REQUIRE(answers(++last, source, 1));
    wait(stay);
    say(last, Bye{ByeReason::kFull, "", silence_ms});
  }
  std::ptrdiff_t dials_to_source() const { return std::ranges::count(dials, source); }
  Duration wait_for_dial() { return Keeper::wait_for_dial(source); }
  void hears(ConnectionId from, std::uint32_t age_ms = 0) { say(from, Heartbeat{age_ms}); }
  bool is_in_line() const { return session.has_live_source(now); }
  std::optional<std::uint32_t> silence_told_to_newcomer() {
    do {
      ++last;
    } while (comes(last, static_cast<std::uint32_t>(500 + last)));
    return closes.back().bye.source_silence_ms;
  }

  const Endpoint source = place(1);
  ConnectionId last = 100;
};

}  // namespace

TEST_CASE_METHOD(Waiter, "a refused host comes back ever later, within its stall timeout") {
  const Duration timeout = GENERATE(Duration(4s), Duration(30s), Duration(1h));
  session.set_stall_timeout(timeout);
  const Duration longest = std::min(timeout, kMaxTurnWait);

  Duration waited{};
  for (unsigned refusals = 0; refusals < 3 * kMaxFailures; ++refusals) {
    is_refused(0);
    waited = wait_for_dial();
    CHECK(waited <= longest + 10ms);
    if (refusals == 0) CHECK(waited <= kFirstRedial + 10ms);
    if (waited < longest) CHECK(is_in_line());
  }
  CHECK(waited >= longest / 2);
}

TEST_CASE_METHOD(Waiter, "a host whose handshake was slow comes back later at once") {
  wait(1s);
  is_refused(0);
  CHECK(wait_for_dial() >= 10s);
}

TEST_CASE_METHOD(Waiter, "hosts whose handshakes time out do not all come back together") {
  std::vector<Duration> waits;
  for (int dial = 0; dial < 50; ++dial) {
    wait(5s);
    fails(source);
    waits.push_back(wait_for_dial());
  }
  CHECK(std::ranges::min(waits) < 3s);
  CHECK(std::ranges::max(waits) > 8s);
  CHECK(std::ranges::max(waits) < 12s);
}

TEST_CASE_METHOD(Waiter, "dials to hosts that never respond do not delay a turn") {
  is_refused(0);
  candidates(places(10, 200));
  REQUIRE(pending.size() == Tuning().max_dialing);
  CHECK(wait_for_dial() <= kFirstRedial + 10ms);
}

TEST_CASE_METHOD(Waiter, "a refusal is evidence until one stall timeout after the last data") {
  session.set_stall_timeout(20s);
  is_refused(15'000);
  wait(4900ms);
  CHECK(is_in_line());
  wait(200ms);
  CHECK_FALSE(is_in_line());
}

TEST_CASE_METHOD(Waiter, "a refusal without a sending source is no evidence") {
  is_refused(GENERATE(std::optional<std::uint32_t>(), std::optional<std::uint32_t>(UINT32_MAX)));
  CHECK_FALSE(is_in_line());
}

TEST_CASE_METHOD(Waiter, "evidence ends when the source cannot be reached any more") {
  is_refused(0);
  wait_for_dial();
  fails(source);
  CHECK_FALSE(is_in_line());
}

TEST_CASE_METHOD(Waiter, "only a source that is out of connections is worth waiting for") {
  candidates({place(2)});
  fails(place(2), CloseCause::kBusy);
  CHECK_FALSE(is_in_line());
  fails(source, CloseCause::kBusy);
  CHECK(is_in_line());
  CHECK(wait_for_dial() <= kFirstRedial + 10ms);
}

TEST_CASE_METHOD(Waiter, "a dial that a source resets after seconds is a turn, but not for ever") {
  fails(source, CloseCause::kReset);
  CHECK_FALSE(is_in_line());

  for (unsigned failures = 1; failures <= kMaxFailures; ++failures) {
    wait_for_dial();
    wait(2s);
    fails(source, CloseCause::kReset);
    CHECK(is_in_line() == (failures < kMaxFailures));
  }
}

TEST_CASE_METHOD(Waiter, "a refusal that tells of no source is no evidence") {
  candidates({place(2)});
  REQUIRE(answers(2, place(2), 2));
  say(2, Bye{ByeReason::kFull, ""});
  CHECK_FALSE(is_in_line());
}

TEST_CASE_METHOD(Waiter, "a heartbeat is passed on once, and ends") {
  for (const std::uint32_t peer : {2u, 3u, 4u}) comes(peer, peer);
  hears(2, 700);
  REQUIRE(heartbeats.size() == 2);
  CHECK(heartbeats[0].connection == 3);
  CHECK(heartbeats[0].heartbeat.age_ms == 700);
  hears(3, 600);
  CHECK(heartbeats.size() == 2);

  wait(1s);
  comes(5, 5);
  CHECK(heartbeats.back().connection == 5);
  CHECK(heartbeats.back().heartbeat.age_ms == 1700);
  CHECK(is_in_line());
  wait(kHeartbeatLife);
  CHECK_FALSE(is_in_line());
  hears(2, UINT32_MAX);
  CHECK_FALSE(is_in_line());
}

TEST_CASE_METHOD(Waiter, "a supplied host leaves the source and its owners alone") {
  for (std::uint32_t peer = 2; peer < 12; ++peer) comes(peer, peer);
  is_refused(0);
  const auto before = dials_to_source();
  candidates(places(20, 50));
  for (int beat = 0; beat < 10; ++beat) {
    hears(2);
    wait(kHeartbeatInterval);
  }
  CHECK(dials_to_source() == before);
  CHECK_FALSE(session.standing().is_starving);
  CHECK(wanted() == 0);

  // Its other neighbours may have only its own echo.
  goes(2);
  CHECK(dials_to_source() == before + 1);
  CHECK(session.standing().is_starving);
}

TEST_CASE_METHOD(Waiter, "a host that wants only some chunks passes no heartbeat on") {
  start(Bitfield(kChunks));
  comes(2, 2);
  comes(3, 3);
  hears(2);
  CHECK(heartbeats.empty());
  CHECK(is_in_line());
  CHECK_FALSE(silence_told_to_newcomer());
}

TEST_CASE_METHOD(Waiter, "a refusal is not passed on, so that an island goes on dialling") {
  comes(2, 2);
  is_refused(0);
  CHECK(heartbeats.empty());
  CHECK_FALSE(silence_told_to_newcomer());
}

TEST_CASE_METHOD(Waiter, "a full host says for how long its source has been silent") {
  comes(2, 2);
  hears(2, 1234);
  CHECK(silence_told_to_newcomer() == 1234u);
  start(Bitfield(kChunks, true));
  is_busy(2);
  now += 50s;
  CHECK(silence_told_to_newcomer() == 50'000u);
}

TEST_CASE_METHOD(Waiter, "a source does not send the crowd to all of its neighbours") {
  silence_told_to_newcomer();
  CHECK(closes.back().known.size() == Tuning().max_neighbours);
  start(Bitfield(kChunks, true));
  silence_told_to_newcomer();
  CHECK(closes.back().known.size() == 3);
}

TEST_CASE("a search that finds nothing slows down, and is quick again after a good time") {
  Keeper keeper({.max_neighbours = 100, .max_dialing = 100});
  for (std::uint32_t peer = 1; peer <= 9; ++peer) keeper.comes(peer, peer);
  keeper.candidates(places(20, 100));
  keeper.feels(Hunger::kStarved);
  keeper.wait(1min);
  CHECK(keeper.dials.size() == 61);  // after 0.2, 0.6 and 1.4 s, and then every second

  keeper.feels(Hunger::kFed);
  keeper.wait(kLastSearchInterval);
  keeper.feels(Hunger::kStarved);
  keeper.wait(kSearchInterval);
  CHECK(keeper.dials.size() == 62);
}

TEST_CASE("a source counts bytes as they leave, and knows when it sends none") {
  Time now{};
  Scheduler scheduler;
  SwarmParts source{scheduler.uploads(), scheduler.requests(), 1, Bitfield(10, true)};
  Uploader& uploader = source.uploader;
  Neighbour& fetcher = source.join(1, Bitfield(10));
  const auto reports = [&] {
    return std::ranges::count_if(source.state.actions, [](const SwarmAction& action) {
      return std::holds_alternative<SourceProgress>(action);
    });
  };
  CHECK(uploader.source_silence(now += 1h) == 0s);

  REQUIRE_FALSE(uploader.on_request(fetcher, 3, now));
  uploader.update(now);
  uploader.on_send_progress(fetcher, 3, 100, now += 10s);
  uploader.on_send_progress(fetcher, 3, 200, now += 10s);
  CHECK(source.state.stats.sent_bytes == 200);
  CHECK(uploader.source_silence(now) == 20s);
  CHECK(reports() == 0);

  uploader.on_send_progress(fetcher, 3, kSourceProgressBytes, now);
  CHECK(uploader.source_silence(now + 1s) == 1s);
  CHECK(reports() == 1);

  SECTION("a send that fails leaves it silent") {
    uploader.on_send_ended(fetcher, 3, Uploader::Outcome::kStopped, now);
    CHECK(uploader.source_silence(now + 1min) == 1min);
  }
  SECTION("an idle source is not silent") {
    uploader.on_send_ended(fetcher, 3, Uploader::Outcome::kSent, now);
    CHECK(source.state.stats.sent_bytes == source.state.layout.length_of(3));
    CHECK(uploader.source_silence(now + 1min) == 0s);
  }
}

TEST_CASE("a chunk that moves protects its neighbour, however long it takes") {
  CHECK_FALSE(is_trickle(0, 9min));
  CHECK(is_trickle(0, 10min));
  CHECK_FALSE(is_trickle(3'000'000, 1h));
  CHECK(is_trickle(1'000'000, 1h));
}

TEST_CASE("a finished host stays for a few chunk times, within limits") {
  CHECK(courtesy_after(10s, 1000) == kLeastCourtesy);
  CHECK(courtesy_after(320s, 64) == 20s);
  CHECK(courtesy_after(100s, 1) == 10s);
  CHECK(courtesy_after(10h, 0) == 2min);
}
