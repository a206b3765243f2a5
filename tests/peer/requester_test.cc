#include "peer/requester.h"

#include <catch2/catch.hpp>
#include <deque>

#include "tests/peer/swarm_parts.h"

using namespace p2p;
using namespace p2p::peer;

namespace {

// Its holder is asked by name.
Bitfield all_but_first() {
  Bitfield chunks(100, true);
  chunks.reset(0);
  return chunks;
}

struct OneDownload {
  Scheduler scheduler;
  SwarmParts content{scheduler, 1, Bitfield(100)};
  Requester& requester = content.requester;
};

}  // namespace

TEST_CASE("Requester: of many contents from one peer, only the first few are requested") {
  Scheduler scheduler;
  std::deque<SwarmParts> contents;
  for (SwarmTag tag = 0; tag < 20; ++tag) {
    contents.emplace_back(scheduler, tag, Bitfield(100)).join(1, all_but_first());
    contents.back().state.stats.received_bytes = kSlowStartBytes;
    contents.back().requester.update({});
  }
  CHECK(contents.front().ledger.live() == 4);
  SwarmParts& last = contents.back();
  CHECK(last.ledger.live() == 0);
  CHECK(last.requester.is_deferred());
  CHECK(last.requester.hunger() == Hunger::kFed);
  SECTION("a blocked reader goes first") {
    last.requester.set_priority(Priority::kBlocked);
    last.requester.update({});
    CHECK(last.ledger.live() == 4);
  }
  SECTION("another peer is still used") {
    const Neighbour& other = last.join(2, all_but_first());
    last.requester.update({});
    CHECK(other.live == 4);
  }
}

TEST_CASE("Requester: many contents from one peer go through their slow start together") {
  Scheduler scheduler;
  std::deque<SwarmParts> contents;
  for (SwarmTag tag = 0; tag < 50; ++tag) {
    contents.emplace_back(scheduler, tag, Bitfield(100)).join(1, all_but_first());
    contents.back().requester.update({});
  }
  CHECK(contents.back().ledger.live() == 4);
}

TEST_CASE_METHOD(OneDownload, "Requester: the priority is sent when it changes") {
  const Neighbour& current = content.join(1, all_but_first());
  requester.set_priority(Priority::kBackground);
  requester.update({});
  CHECK(current.live > 0);
  CHECK(content.sent_to<Urgency>(current) == std::vector{Urgency{Priority::kBackground}});
  // Requests that wait there already move up too.
  requester.set_priority(Priority::kBlocked);
  requester.update({});
  CHECK(content.sent_to<Urgency>(current).back() == Urgency{Priority::kBlocked});
}

TEST_CASE("Requester: requests that queue at the seeder leave space for other neighbours") {
  Scheduler scheduler;
  SwarmParts content(scheduler, 1, Bitfield(100), {{.first_window_chunks = 4}});
  Neighbour& seeder = content.join(1, Bitfield(100, true));
  content.requester.update({});
  const Neighbour& other = content.join(2, bits(100, {5}));
  content.requester.update({});
  CHECK(seeder.live == 4);
  CHECK(content.sent_to<Request>(other) == std::vector{Request{5}});
  // However slow the other neighbour is, the seeder keeps the window.
  REQUIRE_FALSE(content.ledger.on_give(seeder, Give{9, 0}, {}));
  content.ledger.on_verified(&seeder, 9, {});
  content.requester.update({});
  CHECK(seeder.live == 4);
}

TEST_CASE_METHOD(OneDownload,
                 "Requester: the active hosts of a site share one window to the outside") {
  const Neighbour& seeder = content.join(1, Bitfield(100, true));
  requester.set_local(content.join(2, Bitfield(100)));
  requester.update({});
  CHECK(seeder.live == 2);
  requester.update(Time{} + std::chrono::seconds(3));
  CHECK(seeder.live == 4);
}

TEST_CASE_METHOD(OneDownload,
                 "Requester: a complete host of the site is the only source until it is late") {
  const Neighbour& outside = content.join(1, Bitfield(100, true));
  Neighbour& local = content.join(2, Bitfield(100, true));
  requester.set_local(local);
  requester.update({});
  CHECK(outside.live == 0);
  const Time later = Time{} + std::chrono::seconds(10);
  CHECK_FALSE(requester.check_deadlines(local, later));
  requester.update(later);
  CHECK(outside.live > 0);
}

TEST_CASE_METHOD(OneDownload, "Requester: readers do not make a chunk in flight come twice") {
  const Neighbour& seeder = content.join(1, Bitfield(100, true));
  requester.set_reading({1, 2, 3, 4}, true, {});
  requester.update({});
  SECTION("that another reader needs") {
    requester.set_reading({50, 4, 3, 2, 1}, true, {});
    CHECK(content.sent_to<Cancel>(seeder).empty());
  }
  SECTION("after bytes were wasted") {
    content.state.stats = {.received_bytes = 10'000'000, .duplicate_bytes = 1'000'000};
    requester.set_reading({50}, true, {});
    CHECK(content.sent_to<Cancel>(seeder).empty());
  }
  SECTION("except at a small cost") {
    requester.set_reading({50}, true, {});
    CHECK(content.sent_to<Cancel>(seeder).size() == 3);
  }
}

TEST_CASE_METHOD(OneDownload, "Requester: a late request is repeated, and on a busy host moved") {
  const bool is_busy = GENERATE(false, true);
  SwarmParts other(scheduler, 2, Bitfield(100));
  other.join(9, all_but_first());
  if (is_busy) other.requester.update({});
  Neighbour& late = content.join(1, bits(100, {5}));
  requester.update({});
  const Neighbour& second = content.join(2, bits(100, {5}));
  CHECK_FALSE(requester.check_deadlines(late, Time{} + std::chrono::seconds(5)));
  CHECK(content.sent_to<Request>(second) == std::vector{Request{5}});
  CHECK(content.sent_to<Cancel>(late).size() == (is_busy ? 1 : 0));
}

TEST_CASE("Requester: only a download that prefers order fills an early gap before rarer chunks") {
  ProbeConfig config = steady_config();
  config.prefers_order = GENERATE(false, true);
  Bitfield common(100);
  common.set(1);
  int filled = 0;
  for (SwarmTag seed = 0; seed < 100; ++seed) {
    Scheduler scheduler;
    SwarmParts content(scheduler, seed, Bitfield(100), config);
    content.join(1, all_but_first());
    content.join(2, common).not_before = kNever;
    content.requester.update({});
    filled += content.ledger.taken().test(1);
  }
  CHECK((config.prefers_order ? filled > 50 && filled < 90 : filled == 0));
}

TEST_CASE_METHOD(OneDownload,
                 "Advertiser: a chunk's sender hears of it, also just after a request") {
  Neighbour& seeder = content.join(1, Bitfield(100, true));
  const Time now = Time{} + std::chrono::seconds(1);
  seeder.delivered_at = now;
  content.advertiser.on_verified(7, now);
  content.advertiser.tell(seeder, now);
  content.advertiser.update(now);
  CHECK(content.sent_to<Have>(seeder).back().chunks == std::vector<ChunkIndex>{7});
}
