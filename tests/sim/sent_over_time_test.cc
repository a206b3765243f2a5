// What was sent is counted whole, however long it takes.
#include "tools/lab/sim/sent_over_time.h"

#include <catch2/catch.hpp>
#include <numeric>

using namespace p2p;
using namespace p2p::sim;
using std::chrono::hours;
using std::chrono::microseconds;
using std::chrono::seconds;

namespace {

double sum(const std::vector<double>& slices) {
  return std::accumulate(slices.begin(), slices.end(), 0.0);
}

}  // namespace

TEST_CASE("bytes are spread over the slices in which they left") {
  SentOverTime sent(seconds(1));
  sent.add(false, 300, Time{} + seconds(1), Time{} + seconds(4));
  sent.add(true, 50, Time{} + seconds(4), Time{} + seconds(5));
  REQUIRE(sent.of_peers().size() == 6);
  CHECK(sent.of_peers()[0] == 0);
  for (std::size_t slice : {1, 2, 3}) CHECK(sent.of_peers()[slice] == Approx(100));
  CHECK(sum(sent.of_peers()) == Approx(300));
  REQUIRE(sent.of_seeders().size() == 6);
  CHECK(sent.of_seeders()[4] == Approx(50));
  CHECK(sent.width() == seconds(1));
}

TEST_CASE("a run that is far longer than its first slices has wider ones, and no more") {
  SentOverTime sent(microseconds(1));
  double all = 0;
  Time from{};
  for (Duration step = microseconds(1); step < hours(1); step *= 3) {
    const Time until = from + step;
    sent.add(false, 1000, from, until);
    sent.add(true, 10, from, until);
    all += 1000;
    from = until;
  }
  CHECK(sent.of_peers().size() <= SentOverTime::kMostSlices);
  CHECK(sent.of_peers().size() > SentOverTime::kMostSlices / 4);
  CHECK(sent.of_peers().size() == sent.of_seeders().size());
  CHECK(sum(sent.of_peers()) == Approx(all));
  CHECK(sum(sent.of_seeders()) == Approx(all / 100));
  CHECK(sent.width() * static_cast<std::int64_t>(sent.of_peers().size()) >=
        from.time_since_epoch());
}
