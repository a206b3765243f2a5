// What a session makes of zones: few far neighbours, and no others told of.
#include <algorithm>
#include <catch2/catch.hpp>
#include <string>

#include "tests/peer/keeper.h"

using namespace p2p;
using namespace p2p::peer;

namespace {

// Near peers have numbers below 500, far ones from 500 on.
constexpr std::uint32_t kFar = 500;
std::string zone_of(std::uint32_t number) { return number < kFar ? "here" : "there"; }
std::uint32_t number_of(const Endpoint& endpoint) {
  return get_u32(endpoint.address.wire_bytes().data()) - 0x0a000000;
}

struct ZonedHost : Keeper {
  explicit ZonedHost(const Tuning& tuning = {.degree = 10, .max_neighbours = 20},
                     const std::string& zone = "here")
      : Keeper(tuning, {.zone = zone}) {}

  void answer_all() {
    while (!pending.empty()) {
      const std::uint32_t number = number_of(pending.begin()->first);
      answers(number, place(number), number, zone_of(number));
    }
  }
  void near(std::uint32_t first, std::uint32_t count) {
    lists(places(first, count), Scope::kNear);
    answer_all();
  }
  void far(std::uint32_t first, std::uint32_t count) {
    lists(places(first, count), Scope::kFar);
    answer_all();
  }
  bool joins(std::uint32_t number, const std::string& zone) {
    return comes(number, number, true, zone);
  }
  std::ptrdiff_t dialled_far() const {
    return std::ranges::count_if(dials,
                                 [](const Endpoint& each) { return number_of(each) >= kFar; });
  }
};

}  // namespace

TEST_CASE("who names a zone is told of neighbours of that zone, who names none of all") {
  ZonedHost keeper;
  keeper.joins(1, "here");
  keeper.joins(2, "there");
  keeper.joins(3, "");
  keeper.joins(4, "here");
  CHECK(keeper.peers.back().endpoints == std::vector<Endpoint>{place(1)});
  keeper.joins(5, "there");
  CHECK(keeper.peers.back().endpoints == std::vector<Endpoint>{place(2)});
  keeper.joins(6, "");
  CHECK(keeper.peers.back().endpoints == places(1, 5));
}

TEST_CASE("far ones are dialled beside the near ones, up to a degree of their own") {
  ZonedHost keeper;
  keeper.near(1, 20);
  CHECK(keeper.dials.size() == 10);
  keeper.far(kFar, 20);
  CHECK(keeper.dials.size() == 13);
  CHECK(keeper.dialled_far() == 3);
  CHECK(keeper.wanted() == 0);
  // One of them goes: another takes its place.
  keeper.goes(number_of(keeper.dials.back()));
  CHECK(keeper.dialled_far() == 4);
}

TEST_CASE("far ones do not count where near ones are wanted") {
  ZonedHost keeper;
  keeper.far(kFar, 3);
  CHECK(keeper.dialled_far() == 3);
  CHECK(keeper.wanted() == 10);
  keeper.near(1, 20);
  CHECK(keeper.dials.size() == 13);
}

TEST_CASE("where there are no near ones, far ones are dialled up to the whole degree") {
  ZonedHost keeper;
  keeper.near(1, 2);
  keeper.far(kFar, 20);
  CHECK(keeper.dials.size() == 10);
  CHECK(keeper.dialled_far() == 8);
}

TEST_CASE("at the cap a near neighbour makes place for a far one, and far ones stay") {
  ZonedHost keeper({.degree = 4, .max_neighbours = 6});
  for (std::uint32_t number = 1; number <= 6; ++number) keeper.joins(number, "here");
  keeper.far(kFar, 10);
  CHECK(keeper.dialled_far() == 3);
  CHECK(keeper.session.neighbours() == 6);
  REQUIRE(keeper.closes.size() == 3);
  for (const Keeper::Closed& close : keeper.closes) CHECK(close.connection < kFar);
}

TEST_CASE("a far place that the link names is dialled as all who have the link do") {
  ZonedHost keeper({.degree = 2});
  keeper.session.add_seeders({place(kFar)}, keeper.now);
  keeper.far(kFar, 1);
  CHECK(keeper.dials == std::vector{place(kFar)});
}

TEST_CASE("without a zone of one's own nobody is far") {
  ZonedHost keeper({.degree = 10, .max_neighbours = 20}, "");
  keeper.far(kFar, 20);
  CHECK(keeper.dials.size() == 10);
  CHECK(keeper.wanted() == 0);
}

TEST_CASE("a dial to a far one that fails is made up for, also when it comes to us meanwhile") {
  ZonedHost keeper;
  keeper.near(1, 10);
  keeper.lists({place(kFar)}, Scope::kFar);
  REQUIRE(keeper.pending.size() == 1);
  keeper.joins(kFar, "there");
  keeper.fails(place(kFar));
  CHECK(keeper.pending.empty());
  keeper.far(kFar + 1, 10);
  CHECK(keeper.session.neighbours() == 13);
}
