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
