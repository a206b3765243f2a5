// Paces and UplinkProbe: what a sender learns about unequal neighbours.
#include "peer/pace.h"

#include <algorithm>
#include <catch2/catch.hpp>

#include "peer/uplink_probe.h"

using namespace p2p;
using namespace p2p::peer;
using std::chrono::milliseconds;
using std::chrono::seconds;

namespace {

// One send to `other` is under way all the time.
struct Sender {
  Sender() { other.on_started(0, now); }

  void send(Duration time) {
    quick.on_started(1, now);
    quick.take(1);
    paces.on_confirmed(quick, 1, now += time);
    paces.compare(quick, other, now);
  }

  Paces paces{kDefaultTuning};
  Pace quick, other;
  Time now{};
};

// The probe of a sender with 12 slots, to which 60 neighbours of 1 MB/s each have sent requests.
UplinkProbe probe_of(double uplink_rate, bool makes_trials = true) {
  constexpr std::uint32_t kNeighbours = 60, kChunkBytes = 100'000;
  UplinkProbe probe(kDefaultTuning, makes_trials);
  Time now{};
  for (std::uint64_t sends = 1; sends < 1000; ++sends) {
    const std::uint32_t flows = std::clamp(probe.slots(), 12U, kNeighbours);
    now += from_seconds(kChunkBytes / std::min(uplink_rate, flows * 1e6));
    probe.on_sent({sends * kChunkBytes, sends * kChunkBytes, flows, flows < kNeighbours}, now);
  }
  return probe;
}

}  // namespace

TEST_CASE("two quick sends beside a long one tell a fast neighbour from a slow one") {
  Sender sender;
  sender.now += seconds(1);
  sender.send(milliseconds(50));
  CHECK(!sender.paces.is_contested(sender.now));

  sender.send(milliseconds(50));
  CHECK(sender.quick.is_fast());
  CHECK(sender.other.is_slow());
  CHECK(sender.paces.is_contested(sender.now));
  CHECK(!sender.paces.is_contested(sender.now + kDefaultTuning.contest_time));
}

TEST_CASE("a chunk that is quicker than usual earns the next, before or after the others") {
  for (const bool is_first : {true, false}) {
    Paces paces(kDefaultTuning);
    Pace quick, usual;
    Time now{};
    const auto send = [&](Pace& pace, Duration time) {
      pace.on_started(1, now);
      pace.take(1);
      paces.on_confirmed(pace, 1, now += time);
    };

    if (is_first) send(quick, milliseconds(50));
    for (int i = 0; i < 4; ++i) send(usual, seconds(1));
    is_first ? paces.reconsider(quick) : send(quick, milliseconds(50));
    paces.reconsider(usual);
    CHECK(quick.skips_line());
    CHECK(!usual.skips_line());
    CHECK(paces.slow() == 0);
  }
}

TEST_CASE("one lucky chunk makes nobody slow") {
  Sender sender;
  sender.now += milliseconds(200);
  sender.send(milliseconds(1));
  sender.send(milliseconds(500));
  CHECK(sender.paces.slow() == 0);
  CHECK(!sender.paces.has_fast());
}

TEST_CASE("one late chunk makes nobody slow who has just kept up") {
  Sender sender;
  Pace third;
  third.last = milliseconds(50);
  sender.now += seconds(1);
  for (int i = 0; i < 2; ++i) sender.send(milliseconds(50));

  third.on_started(2, sender.now);
  sender.paces.on_confirmed(third, 1, sender.now += seconds(1));
  CHECK(!third.is_slow());
  sender.paces.on_confirmed(third, 1, sender.now += milliseconds(900));
  CHECK(third.is_slow());
}

TEST_CASE("slow neighbours yield only while they are the majority, and a fast one is there") {
  Sender sender;
  sender.now += seconds(1);
  for (int i = 0; i < 2; ++i) sender.send(milliseconds(50));
  REQUIRE(sender.paces.is_contested(sender.now));

  Pace third;
  sender.paces.set(third, Pace::Kind::kUnknown);
  CHECK(!sender.paces.is_contested(sender.now));
  sender.paces.forget(third);
  CHECK(sender.paces.is_contested(sender.now));
  sender.paces.forget(sender.quick);
  CHECK(!sender.paces.is_contested(sender.now));
}

TEST_CASE("a slow neighbour that keeps up twice is fast") {
  Sender sender;
  sender.now += seconds(1);
  for (int i = 0; i < 2; ++i) sender.send(milliseconds(200));
  Pace third;
  sender.paces.set(third, Pace::Kind::kSlow);

  for (int i = 0; i < 2; ++i) {
    sender.other.since = sender.now;
    sender.paces.on_confirmed(sender.other, 1, sender.now += milliseconds(250));
  }
  CHECK(sender.other.is_fast());
}

TEST_CASE("slots are opened only as far as the uplink has room") {
  CHECK(probe_of(100e6).slots() >= 60);
  CHECK(probe_of(100e6).has_room());
  CHECK(probe_of(100e6, false).slots() == 0);
  CHECK(probe_of(5e6).slots() == 0);
  CHECK(!probe_of(5e6).has_room());
}
