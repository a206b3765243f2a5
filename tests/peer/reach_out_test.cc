#include "peer/reach_out.h"

#include <catch2/catch.hpp>

#include "tests/peer/places.h"

using namespace p2p;
using namespace p2p::peer;
using std::chrono::seconds;

namespace {

// How many it dials until then.
std::size_t dials(ReachOut& reach_out, Time& now, Duration time) {
  std::size_t count = 0;
  const Time end = now + time;
  while (reach_out.next_timeout() <= end) {
    now = std::max(now, reach_out.next_timeout());
    while (reach_out.next(now)) ++count;
  }
  now = end;
  return count;
}

}  // namespace

TEST_CASE("it waits for those who may come, and then no more once one has answered") {
  ReachOut reach_out;
  Time now{};
  reach_out.on_seekers(places(1, 1), now);
  CHECK_FALSE(reach_out.next(now));
  CHECK(reach_out.next_timeout() == now + ReachOut::kWait);
  now += ReachOut::kWait;
  CHECK(reach_out.next(now) == place(1));
  reach_out.on_answered(place(1).address, now);
  now += seconds(1);
  reach_out.on_seekers(places(2, 1), now);
  CHECK(reach_out.next(now) == place(2));
}

TEST_CASE("who can be reached dials nobody, until long after the last one came") {
  ReachOut reach_out;
  Time now{};
  reach_out.on_seekers(places(1, 2), now);
  reach_out.on_came(place(9).address, now);
  CHECK(dials(reach_out, now, seconds(5)) == 0);
  now += ReachOut::kReachedFor;
  reach_out.on_seekers(places(1, 2), now);
  CHECK(dials(reach_out, now, seconds(5)) == 2);
}

TEST_CASE("however many it is told of, it dials at a bounded rate") {
  ReachOut reach_out;
  Time now{};
  for (std::uint32_t i = 0; i < 100; ++i) reach_out.on_seekers(places(100 * i, 50), now);
  CHECK(dials(reach_out, now, seconds(1)) <= 1 + seconds(1) / ReachOut::kGap);
  CHECK(dials(reach_out, now, seconds(60)) <= ReachOut::kMost);
}

TEST_CASE("a visit from one network is no evidence for another") {
  const auto dials_after_visit = [](const char* visitor, const char* seeker) {
    ReachOut reach_out;
    Time now{};
    reach_out.on_came(*IpAddress::parse(visitor), now);
    reach_out.on_seekers({{*IpAddress::parse(seeker), 7000}}, now);
    return dials(reach_out, now, seconds(5));
  };
  CHECK(dials_after_visit("192.168.1.6", "198.51.100.3") == 1);
  CHECK(dials_after_visit("192.168.1.6", "10.0.0.3") == 1);
  CHECK(dials_after_visit("127.0.0.1", "192.168.1.6") == 1);
  CHECK(dials_after_visit("2001:db8::1", "198.51.100.3") == 1);
  CHECK(dials_after_visit("192.168.1.6", "192.168.2.7") == 0);
  CHECK(dials_after_visit("203.0.113.9", "198.51.100.3") == 0);
}
