// The neighbours of a host behind NAT.
#include <catch2/catch.hpp>
#include <set>

#include "tests/peer/keeper.h"

using namespace p2p;
using namespace p2p::peer;

namespace {

struct SiteHost : Keeper {
  using Keeper::Keeper;

  // Since the last call.
  std::vector<Endpoint> new_dials(Duration after = {}) {
    wait(after);
    return std::exchange(dials, {});
  }
  void responds(std::uint32_t number) { answers(number, place(number), number); }
  void joins(std::uint32_t number, bool local) {
    comes_from(number, number, place(number).address, {.port = place(number).port, .local = local});
  }
  std::set<Endpoint> passed_on() const {
    std::set<Endpoint> all;
    for (const Told& told : peers) all.insert(told.endpoints.begin(), told.endpoints.end());
    return all;
  }
  Scope scope_of(ConnectionId id) const { return session.connections().find(id)->scope; }
};

}  // namespace

TEST_CASE("the endpoints of local peers are never passed on") {
  SiteHost host({.max_neighbours = 4});
  host.lists({place(1)}, Scope::kLocal);
  host.responds(1);
  host.joins(2, true);
  for (std::uint32_t i = 3; i <= 5; ++i) host.joins(i, false);  // the last is turned away
  host.wait(kPeersInterval);
  CHECK(host.passed_on() == std::set{place(3), place(4)});
  CHECK(host.scope_of(1) == Scope::kLocal);
  CHECK(host.scope_of(2) == Scope::kLocal);
  CHECK(host.scope_of(3) == Scope::kNear);
}

TEST_CASE("a private address is not passed on to a peer at a public one") {
  SiteHost host;
  host.joins(1, false);
  const Endpoint outside = *Endpoint::parse("198.51.100.3:7947");
  host.candidates({outside});
  host.answers(2, outside, 2);
  host.wait(kPeersInterval);
  CHECK(host.passed_on() == std::set{outside});
}

TEST_CASE("unreachable local peers do not change how many others a host dials") {
  const Keeper::Options options{.zone = GENERATE("", "office")};
  SiteHost isolated({}, options);
  SiteHost alone({}, options);
  isolated.lists(places(100, 40), Scope::kLocal);
  CHECK(isolated.new_dials().size() == Tuning().degree);
  CHECK(isolated.wanted() == alone.wanted());

  for (SiteHost* host : {&isolated, &alone}) {
    host->lists(places(1, 4), Scope::kFar);
    host->candidates(places(10, 20));
  }
  CHECK(isolated.dials.size() == alone.dials.size());
  CHECK(std::ranges::max(isolated.dials) < place(100));
}

TEST_CASE("the contents of a host share one budget for local dials") {
  SiteHost first;
  SiteHost second({}, {.host = first.host});
  first.lists(places(1, 50), Scope::kLocal);
  second.lists(places(1, 50), Scope::kLocal);
  const auto pending = second.new_dials();
  CHECK(first.new_dials().size() + pending.size() == kLocalDialBurst);

  second.answers(1, pending.front(), 1);
  CHECK(second.new_dials().size() == 1);  // refunded

  for (std::size_t i = 1; i < pending.size(); ++i) second.fails(pending[i]);
  CHECK(second.new_dials().empty());
  for (int i = 0; i < 5; ++i) CHECK(second.new_dials(kLocalDialInterval).size() == 1);
}

TEST_CASE("a host with enough local neighbours keeps few outside") {
  SiteHost host({.degree = 5, .far_degree = 2});
  for (std::uint32_t i = 100; i < 105; ++i) host.joins(i, true);
  for (std::uint32_t i = 1; i <= 2; ++i) {
    host.candidates({place(i)});
    CHECK(host.new_dials() == std::vector{place(i)});
    host.responds(i);
  }
  host.candidates(places(10, 5));
  CHECK(host.new_dials().empty());
  for (std::uint32_t i = 100; i < 105; ++i) host.goes(i);
  CHECK(host.new_dials().size() == 3);
}

TEST_CASE("a seeder that only local peers can reach still dials fetchers outside") {
  SiteHost host;
  host.completes();
  for (std::uint32_t i = 100; i < 110; ++i) host.joins(i, true);
  host.candidates({place(1)});
  CHECK(host.new_dials(ReachOut::kWait) == std::vector{place(1)});
}

TEST_CASE("a neighbour's other address is not dialled again until it has left") {
  SiteHost host;
  host.lists({place(1)}, GENERATE(Scope::kLocal, Scope::kNear));
  host.candidates({place(2)}, true);
  CHECK(host.new_dials().size() == 2);
  host.responds(1);
  CHECK_FALSE(host.answers(2, place(2), 1));
  CHECK(host.new_dials(10 * kLastRedial).empty());

  host.goes(1);
  CHECK(host.new_dials(kFirstRedial).size() == 2);
}

TEST_CASE("one site cannot take all places of a seeder") {
  SiteHost seeder({.max_neighbours = 8});
  seeder.completes();
  std::uint16_t next = 1;
  const auto admitted_of = [&](std::uint32_t site) {
    int admitted = 0;
    for (int i = 0; i < 10; ++i, ++next) {
      admitted += seeder.comes_from(next, next, place(site).address, {.port = next}) ? 1 : 0;
      seeder.is_busy(next);
    }
    return admitted;
  };
  CHECK(admitted_of(1) == 8);
  CHECK(admitted_of(2) == 3);
  CHECK(admitted_of(1) == 0);
  CHECK(admitted_of(3) == 2);
  CHECK(admitted_of(4) == 2);
  CHECK(admitted_of(5) == 0);
  CHECK(seeder.session.neighbours() == 8);
}
