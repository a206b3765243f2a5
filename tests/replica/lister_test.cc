#include "replica/lister.h"

#include <catch2/catch.hpp>

using namespace p2p;
using namespace p2p::replica;
using namespace std::chrono_literals;

TEST_CASE("a listing in which no host is up waits for other planners") {
  Lister lister({.extra = Query::Extra::kHosts});
  const auto respond = [&](SessionId session, HostRow::State state, Time now) {
    lister.on_connected(session, now);
    REQUIRE(lister.poll(session));
    lister.on_message(session, HostRow{.state = state}, now);
    lister.on_message(session, Overview{.hosts = state == HostRow::State::kUp, .is_settled = true},
                      now);
  };
  respond(1, HostRow::State::kDown, {});
  CHECK_FALSE(lister.outcome());
  SECTION("another has the host") {
    respond(2, HostRow::State::kUp, Time() + 1s);
    CHECK(lister.outcome().value().hosts.at(0).state == HostRow::State::kUp);
  }
  SECTION("there is no other") {
    lister.on_timeout(Time() + 2s);
    CHECK(lister.outcome().value().hosts.at(0).state == HostRow::State::kDown);
  }
}

TEST_CASE("a listing waits for further planners only while one may still connect") {
  const auto planners = GENERATE(as<std::optional<std::size_t>>(), 1, 2, std::nullopt);
  Lister lister({.extra = Query::Extra::kHosts}, 500ms, planners);
  const auto respond = [&](SessionId session, Time now) {
    lister.on_connected(session, now);
    lister.on_message(session, Overview{.hosts = 1, .is_settled = true}, now);
  };
  respond(1, {});
  REQUIRE(lister.outcome().has_value() == (planners == 1U));
  if (lister.outcome()) return;

  SECTION("a second responds") {
    respond(2, Time() + 10ms);
    CHECK(lister.outcome().has_value() == (planners == 2U));
  }
  SECTION("the first responds again after a reconnection") {
    lister.on_closed(1, Time() + 10ms);
    respond(2, Time() + 20ms);
    CHECK_FALSE(lister.outcome());
  }
  lister.on_timeout(Time() + 500ms);
  CHECK(lister.outcome());
}

TEST_CASE("a short listing does not win while the pages of a longer one arrive") {
  Lister lister;
  for (const SessionId session : {1, 2}) lister.on_connected(session, {});
  const Overview last{.hosts = 1, .is_settled = true};
  lister.on_message(1, last, {});
  for (Time now; now < Time() + 10s; now += 1s) {
    lister.on_message(2, Tally(), now);
    lister.on_message(2, Overview{.hosts = 1, .is_settled = true, .has_more = true}, now);
    lister.on_timeout(now);
  }

  SECTION("it ends") {
    lister.on_message(2, last, Time() + 10s);
    CHECK(lister.outcome().value().rows.size() == 10);
  }
  SECTION("its planner hangs") {
    lister.on_timeout(Time() + 1min);
    CHECK(lister.outcome());
  }
}

TEST_CASE("a listing is read again if its planner has settled between two pages") {
  Lister lister;
  lister.on_connected(1, {});
  lister.on_message(1, Overview{.has_more = true}, {});
  lister.on_message(1, Overview{.hosts = 1, .is_settled = true}, {});
  lister.on_timeout(Time() + 1s);
  CHECK_FALSE(lister.outcome());
  CHECK(lister.poll(1));
}
