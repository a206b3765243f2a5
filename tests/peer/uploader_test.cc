#include "peer/uploader.h"

#include <catch2/catch.hpp>

#include "tests/peer/swarm_parts.h"

using namespace p2p;
using namespace p2p::peer;

namespace {

// A host that seeds a small and a large content to peers 1 and 2.
struct TwoUploads {
  void request(SwarmParts& content, Neighbour& from, ChunkIndex chunk) const {
    REQUIRE_FALSE(content.uploader.on_request(from, chunk, now));
    content.uploader.update(now);
  }
  void finish(SwarmParts& content, Neighbour& to,
              Uploader::Outcome outcome = Uploader::Outcome::kSent) const {
    content.uploader.on_send_ended(to, to.uploads.sends.at(0).chunk, outcome, now);
    content.uploader.update(now);
  }

  Time now{};
  Budget uploads{{12, 1, Duration::max()}};  // one content at a time for each peer
  Scheduler scheduler;
  SwarmParts small{uploads, scheduler.requests(), 1, Bitfield(10, true)},
      large{uploads, scheduler.requests(), 2, Bitfield(20, true)};
  Neighbour &small_1 = small.join(1, Bitfield(10)), &small_2 = small.join(2, Bitfield(10));
  Neighbour &large_1 = large.join(1, Bitfield(20)), &large_2 = large.join(2, Bitfield(20));
};

}  // namespace

TEST_CASE_METHOD(TwoUploads, "Uploader: a peer gets the content that is nearest to done first") {
  request(small, small_1, kAnyChunk);
  request(large, large_1, kAnyChunk);
  request(large, large_2, kAnyChunk);
  CHECK(large_1.uploads.sends.empty());
  CHECK(large_2.uploads.sends.size() == 1);
  finish(small, small_1);
  CHECK(uploads.poll_woken(now) == 2);
  large.uploader.update(now);
  CHECK(large_1.uploads.sends.size() == 1);
}

TEST_CASE_METHOD(TwoUploads, "Uploader: a blocked reader comes before a smaller content") {
  request(small, small_1, 0);
  large_1.uploads.priority = Priority::kBlocked;
  request(large, large_1, 0);
  CHECK(large_1.uploads.sends.size() == 1);
  request(small, small_2, 1);
  CHECK(small_2.uploads.sends.empty());
}

TEST_CASE_METHOD(TwoUploads,
                 "Uploader: a second copy yields to the first copies of another content") {
  request(small, small_1, 3);
  finish(small, small_1);
  request(large, large_2, kAnyChunk);
  SECTION("but not for a blocked reader") {
    small_2.uploads.priority = Priority::kBlocked;
    request(small, small_2, 3);
    CHECK(small_2.uploads.sends.size() == 1);
    return;
  }
  request(small, small_2, 3);
  CHECK(small.sent_to<Reject>(small_2) == std::vector{Reject{3, RejectReason::kBusy}});
  now += std::chrono::seconds(5);
  SECTION("while the peer gets chunks from others") {
    small.state.neighbours.add_chunk(small_2, 7);
    request(small, small_2, 3);
    CHECK(small.sent_to<Reject>(small_2).size() == 2);
  }
  SECTION("at most kMaxYields times") {
    for (const ChunkIndex gained : {0, 1, 2, 4, 5, 6}) {
      now += std::chrono::seconds(5);
      small.state.neighbours.add_chunk(small_2, gained);
      request(small, small_2, 3);
    }
    CHECK(small.sent_to<Reject>(small_2).size() == kMaxYields);
  }
  SECTION("unless the peer has no other source") {
    request(small, small_2, 3);
    finish(large, large_2);
    small.uploader.update(now);
    CHECK(small_2.uploads.sends.size() == 1);
  }
}

TEST_CASE_METHOD(TwoUploads, "Uploader: an idle source sends second copies") {
  request(small, small_1, 3);
  request(small, small_2, 3);
  CHECK(small_2.uploads.sends.size() == 1);
}

TEST_CASE_METHOD(TwoUploads, "Uploader: a stopped send leaves its chunk a first copy") {
  request(small, small_1, 3);
  finish(small, small_1, Uploader::Outcome::kStopped);
  request(large, large_2, kAnyChunk);
  request(small, small_2, 3);
  CHECK(small.sent_to<Reject>(small_2).empty());
}

TEST_CASE_METHOD(TwoUploads,
                 "Uploader: a request that waits for other contents is answered in time") {
  request(small, small_1, 0);
  request(large, large_1, 5);
  large.uploader.on_timeout(now + kMaxQueueWait / 2);
  CHECK(large.sent_to<Reject>(large_1).empty());
  large.uploader.on_timeout(now + kMaxQueueWait);
  CHECK(large.sent_to<Reject>(large_1) == std::vector{Reject{5, RejectReason::kBusy}});
  CHECK(kMaxQueueWait < ProbeConfig().stuck_after);
}

TEST_CASE("Uploader: background requests of one content get fewer slots, but some") {
  Scheduler scheduler;
  SwarmParts content(scheduler, 1, Bitfield(100, true), steady_config(1));
  Neighbour &normal = content.join(1, Bitfield(100)), &background = content.join(2, Bitfield(100));
  background.uploads.priority = Priority::kBackground;
  for (int i = 0; i < 40; ++i) {
    for (Neighbour* each : {&normal, &background})
      content.uploader.on_request(*each, kAnyChunk, {});
    content.uploader.update({});
    Neighbour& served = normal.uploads.sends.empty() ? background : normal;
    content.uploader.on_send_ended(served, served.uploads.sends.at(0).chunk,
                                   Uploader::Outcome::kSent, {});
  }
  CHECK(background.uploads.got >= 8);
  CHECK(background.uploads.got <= 10);
}

TEST_CASE(
    "Uploader: a reader that confirms no chunks is not held to the share of slow neighbours") {
  Scheduler scheduler;
  SwarmParts content(scheduler, 1, Bitfield(400, true), steady_config(2));
  Neighbour &fetcher = content.join(1, Bitfield(400)), &reader = content.join(2, Bitfield(400));
  Time now{};
  for (int i = 0; i < 300; ++i) {
    for (Neighbour* each : {&fetcher, &reader})
      if (each->uploads.queue.empty()) content.uploader.on_request(*each, kAnyChunk, now);
    content.uploader.update(now);
    now += std::chrono::milliseconds(50);
    for (Neighbour* each : {&fetcher, &reader}) {
      if (each->uploads.sends.empty()) continue;
      const ChunkIndex chunk = each->uploads.sends.front().chunk;
      content.uploader.on_send_ended(*each, chunk, Uploader::Outcome::kSent, now);
      if (each == &reader) continue;
      content.state.neighbours.add_chunk(fetcher, chunk);
      content.uploader.on_have(fetcher, {chunk}, now);
    }
  }
  CHECK(fetcher.uploads.got == 300);
  CHECK(reader.uploads.got > 240);
}
