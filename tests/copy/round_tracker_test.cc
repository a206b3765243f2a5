#include "copy/round_tracker.h"

#include <catch2/catch.hpp>

using namespace p2p::copy;

TEST_CASE("a stale source is revised at once, unless a host that is done may supply the data") {
  RoundTracker tracker({}, 2);
  CHECK((tracker.take_job(1) && tracker.take_job(2) && !tracker.take_job(1)));
  CHECK_FALSE(tracker.take_rescan(true));

  const bool is_one_done = GENERATE(false, true);
  if (is_one_done) tracker.on_done(1, {"path"});
  tracker.on_stale();
  if (is_one_done) CHECK_FALSE(tracker.take_rescan(false));
  CHECK_FALSE(tracker.take_rescan(is_one_done).value().is_round_done);
  CHECK_FALSE(tracker.take_rescan(true));

  tracker.on_offer({.round = {0, Round::Kind::kPartial}});
  CHECK(tracker.take_job(1) != is_one_done);
  CHECK((tracker.take_job(2) && !tracker.is_complete(1)));
}

TEST_CASE("the next round begins when all hosts are done or lost, and reaches writers first") {
  RoundTracker tracker({.round = {0, Round::Kind::kPartial}}, 3);
  tracker.on_done(1, {"path"});
  tracker.on_done(2, {.path = "path", .bytes_fetched = 5, .has_written = true});
  CHECK_FALSE(tracker.take_rescan(true));
  tracker.on_lost(3);
  CHECK(tracker.take_rescan(false).value().is_round_done);

  tracker.on_offer({.round = {1, Round::Kind::kDeletions}});
  CHECK((!tracker.take_job(1) && tracker.take_job(2) && !tracker.take_job(3)));
  tracker.on_done(2, {.round = 0});
  CHECK_FALSE(tracker.is_complete(2));
  tracker.on_done(2, {.bytes_fetched = 2, .round = 1});
  CHECK((tracker.is_complete(2) && tracker.take_job(1)));
  CHECK(tracker.result(2).bytes_fetched == 7);
}
