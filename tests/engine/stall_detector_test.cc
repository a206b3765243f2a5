#include "engine/download/stall_detector.h"

#include <catch2/catch.hpp>

using namespace p2p;
using namespace p2p::engine;
using namespace std::chrono_literals;
using Catch::Matchers::Contains;
using Seen = StallDetector::Observation;

namespace {

constexpr Time kStart = Time() + 1h;
constexpr Duration kStall = 120s, kLongest = 2000s;

struct Ending {
  Duration after = kLongest;
  std::optional<ErrorCode> code = std::nullopt;
};

// Observes the same state each second, with `rate` more bytes.
Ending ending_of(StallDetector& detector, Seen seen, Duration timeout, std::uint64_t rate = 0) {
  for (Duration elapsed = 1s; elapsed < kLongest; elapsed += 1s) {
    seen.received_bytes += rate;
    detector.observe(seen, kStart + elapsed);
    if (const auto why = detector.verdict(timeout, kStart, false)) return {elapsed, why->code};
  }
  return {};
}

}  // namespace

TEST_CASE("a request gives up after the time that its situation allows") {
  const Error origin{ErrorCode::kLimit, "the origin failed"};
  const Error busy{ErrorCode::kUnreachable, "the origin is busy"};
  const Phase transfer = Phase::kTransfer;
  const struct {
    const char* name;
    Seen seen;
    Duration timeout;
    Ending expected;
    std::uint64_t rate = 0;
  } cases[] = {
      {"no peer", {}, 30s, {30s, ErrorCode::kUnreachable}},
      {"no peer and no timeout", {}, 0s, {}},
      {"opening the store", {.phase = Phase::kOpening, .is_refused = true}, 30s, {}},
      {"copying", {.phase = Phase::kCopying}, 30s, {}},
      {"finishing", {.phase = Phase::kFinishing}, 30s, {}},
      {"a silent source",
       {.phase = transfer, .has_source = true},
       30s,
       {150s, ErrorCode::kUnreachable}},
      {"a trickle",
       {.phase = transfer, .has_source = true},
       30s,
       {150s, ErrorCode::kUnreachable},
       100},
      {"a slow source", {.phase = transfer, .has_source = true}, 30s, {}, 1000},
      {"queued",
       {.phase = transfer, .has_source = true, .is_queued = true},
       30s,
       {1230s, ErrorCode::kUnreachable}},
      {"a turn without the manifest", {.has_live_source = true}, 30s, {}},
      {"a turn at a neighbour",
       {.phase = transfer, .has_source = true, .has_live_source = true},
       30s,
       {}},
      {"a turn while the origin is down",
       {.phase = transfer, .origin_failure = busy, .has_live_source = true},
       30s,
       {}},
      {"a rejected key", {.is_refused = true}, 0s, {4s, ErrorCode::kRefused}},
      {"an untried origin",
       {.phase = transfer, .is_refused = true, .awaits_origin = true},
       30s,
       {}},
      {"a failed origin", {.phase = transfer, .origin_failure = origin}, 0s, {4s, origin.code}},
      {"a busy origin", {.phase = transfer, .origin_failure = busy}, 300s, {300s, busy.code}},
      {"a busy origin that is tried again",
       {.phase = transfer, .has_source = true, .origin_failure = busy},
       300s,
       {300s, busy.code}},
      {"a busy origin and no timeout", {.phase = transfer, .origin_failure = busy}, 0s, {}},
      {"a failed origin and silent peers",
       {.phase = transfer, .has_source = true, .origin_failure = origin},
       0s,
       {11s, origin.code}},
  };
  for (const auto& each : cases) {
    INFO(each.name);
    StallDetector detector(kStall, kStart);
    const Ending ending = ending_of(detector, each.seen, each.timeout, each.rate);
    CHECK(to_seconds(ending.after) == to_seconds(each.expected.after));
    CHECK(ending.code == each.expected.code);
  }
}

TEST_CASE("a rejected key ends a request at once if all have failed, and never after a peer") {
  StallDetector detector(kStall, kStart);
  detector.set_search({.have_all_failed = true});
  CHECK(ending_of(detector, {.is_refused = true}, 30s).after == 1s);
  detector.set_search({.have_all_failed = true, .has_met_peer = true});
  CHECK(ending_of(detector, {.is_refused = true}, 30s).code == ErrorCode::kUnreachable);
}

TEST_CASE("a corrupt chunk shortens the wait until another chunk arrives") {
  const bool has_recovered = GENERATE(false, true);
  StallDetector detector(kStall, kStart);
  detector.on_corrupt("a peer sent a corrupt chunk", 3);
  detector.observe({.verified_chunks = has_recovered ? 4u : 3u, .has_source = true}, kStart);
  const Ending ending = ending_of(detector, {}, 30s);
  CHECK(ending.after == (has_recovered ? 30s : kCorruptTimeout));
  CHECK(ending.code == (has_recovered ? ErrorCode::kUnreachable : ErrorCode::kCorrupt));
}

TEST_CASE("each request and each read has its own timeout") {
  StallDetector detector(kStall, kStart);
  detector.observe({}, kStart + 40s);
  CHECK_FALSE(detector.verdict(30s, kStart + 20s, true));
  CHECK(detector.waiting(30s, kStart + 20s).value().gives_up_in == 10s);
  CHECK_THAT(detector.verdict(30s, kStart, true).value().message,
             Contains("Verified data is kept"));
  CHECK_THAT(detector.verdict(30s, kStart, false).value().message, !Contains("is kept"));

  detector.observe({.phase = Phase::kTransfer, .has_source = true}, kStart + 50s);
  Time since = kStart;
  CHECK(detector.read_verdict(false, 30s, since).value().cause == Cause::kTimeout);
  CHECK_FALSE(detector.read_verdict(true, 30s, since));
  CHECK(since == kStart + 50s);
}

TEST_CASE("a timeout names the origin if that has stopped sending") {
  StallDetector detector(kStall, kStart);
  const Seen seen{
      .phase = Phase::kTransfer, .has_source = true, .last_error = "503", .reads_origin = true};
  REQUIRE(ending_of(detector, seen, 30s).code == ErrorCode::kUnreachable);
  CHECK_THAT(detector.verdict(30s, kStart, false).value().message,
             Contains("origin has stalled") && Contains("last error: 503"));
}

TEST_CASE("a host waits for its turn, and its timeout begins when the evidence ends") {
  StallDetector detector(kStall, kStart);
  detector.observe({.phase = Phase::kTransfer}, kStart);
  detector.observe({.phase = Phase::kTransfer, .has_live_source = true}, kStart + 1h);
  const FetchWait wait = detector.waiting(30s, kStart).value();
  CHECK(wait.what == "waiting for its turn");
  CHECK_FALSE(wait.gives_up_in);
  Time since = kStart;
  CHECK_FALSE(detector.read_verdict(false, 30s, since));

  // The process was paused for an hour.
  for (const Duration later : {0s, 29s}) {
    detector.observe({.phase = Phase::kTransfer}, kStart + 2h + later);
    CHECK_FALSE(detector.verdict(30s, kStart, false));
  }
  detector.observe({.phase = Phase::kTransfer}, kStart + 2h + 30s);
  CHECK_THAT(detector.verdict(30s, kStart, false).value().message, Contains("--stall-timeout"));
}

TEST_CASE("a timeout names a changed source, although other peers have sent chunks since") {
  StallDetector detector(kStall, kStart);
  detector.on_corrupt("changed", 0);
  detector.on_source_changed("the source files changed");
  detector.observe({.phase = Phase::kTransfer, .verified_chunks = 5, .has_source = true}, kStart);
  detector.observe({.phase = Phase::kTransfer, .verified_chunks = 5}, kStart + 30s);
  const Error error = detector.verdict(30s, kStart, true).value();
  CHECK(error.code == ErrorCode::kUnreachable);
  CHECK_THAT(error.message, Contains("the source files changed") && !Contains("resume"));
}
