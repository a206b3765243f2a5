// The peer book of a host behind NAT.
#include <catch2/catch.hpp>
#include <set>

#include "peer/peer_book.h"
#include "tests/peer/places.h"

using namespace p2p;
using namespace p2p::peer;

namespace {

struct SiteBook {
  explicit SiteBook(const PeerBookConfig& config = {}) : book(config, Random(1), now) {}

  // Since the last call.
  std::vector<Endpoint> dials() {
    std::vector<Endpoint> dialled;
    while (const auto action = book.poll_action()) {
      if (const auto* dial = std::get_if<Dial>(&*action)) dialled.push_back(dial->endpoint);
      if (const auto* peers = std::get_if<SendPeers>(&*action))
        passed_on.insert(peers->endpoints.begin(), peers->endpoints.end());
      if (const auto* close = std::get_if<Close>(&*action))
        passed_on.insert(close->known.begin(), close->known.end());
    }
    return dialled;
  }
  std::vector<Endpoint> dials_after(Duration wait) {
    book.on_timeout(now += wait);
    return dials();
  }
  void answers(std::uint32_t number) {
    book.on_joined(number, peer_id(number), place(number), place(number), "", now);
  }
  void comes(std::uint32_t number, bool local) {
    book.on_joined(number, peer_id(number), {}, place(number), "", now, local);
  }

  Time now{};
  PeerBook book;
  std::set<Endpoint> passed_on;
};

}  // namespace

TEST_CASE("the endpoints of local peers are never passed on") {
  SiteBook host({.max_neighbours = 4});
  host.book.on_local_candidates({place(1)}, host.now);
  host.answers(1);
  host.comes(2, true);
  for (std::uint32_t i = 3; i <= 5; ++i) host.comes(i, false);  // the last is turned away
  host.dials_after(kPeersInterval);
  CHECK(host.passed_on == std::set{place(3), place(4)});
  CHECK(host.book.is_local(1));
  CHECK(host.book.is_local(2));
  CHECK_FALSE(host.book.is_local(3));
}

TEST_CASE("a private address is not passed on to a peer at a public one") {
  SiteBook host;
  host.comes(1, false);
  const Endpoint outside = *Endpoint::parse("198.51.100.3:7947");
  host.book.on_joined(2, peer_id(2), outside, outside, "", host.now);
  host.dials_after(kPeersInterval);
  CHECK(host.passed_on == std::set{outside});
}

TEST_CASE("unreachable local peers do not change whom else a host dials") {
  const PeerBookConfig config{.zone = GENERATE("", "office")};
  SiteBook isolated(config), alone(config);
  isolated.book.on_local_candidates(places(100, 40), isolated.now);
  CHECK(isolated.dials().size() == config.degree);
  CHECK(isolated.book.wanted() == alone.book.wanted());
  for (SiteBook* host : {&isolated, &alone}) {
    host->book.on_far_candidates(places(1, 4), host->now);
    host->book.on_candidates(places(10, 20), false, host->now);
  }
  CHECK(isolated.dials() == alone.dials());
}

TEST_CASE("the contents of a host share one budget for local dials") {
  const PeerBookConfig config{.local_dials = std::make_shared<LocalDialBudget>()};
  SiteBook first(config), second(config);
  first.book.on_local_candidates(places(1, 50), first.now);
  second.book.on_local_candidates(places(1, 50), second.now);
  const auto pending = second.dials();
  CHECK(first.dials().size() + pending.size() == kLocalDialBurst);

  second.answers(1);
  CHECK(second.dials().size() == 1);  // refunded

  for (const Endpoint& endpoint : pending) second.book.on_dial_failed(endpoint, false, second.now);
  CHECK(second.dials().empty());
  for (int i = 0; i < 5; ++i) CHECK(second.dials_after(kLocalDialInterval).size() == 1);
}

TEST_CASE("a host with enough local neighbours keeps few outside") {
  SiteBook host({.degree = 5, .far_degree = 2});
  for (std::uint32_t i = 100; i < 105; ++i) host.comes(i, true);
  for (std::uint32_t i = 1; i <= 2; ++i) {
    host.book.on_candidates({place(i)}, false, host.now);
    CHECK(host.dials() == std::vector{place(i)});
    host.answers(i);
  }
  host.book.on_candidates(places(10, 5), false, host.now);
  CHECK(host.dials().empty());
  for (std::uint32_t i = 100; i < 105; ++i) host.book.on_disconnected(i, host.now);
  CHECK(host.dials().size() == 3);
}

TEST_CASE("a seeder that only local peers can reach still dials fetchers outside") {
  SiteBook host;
  host.book.set_complete(host.now);
  for (std::uint32_t i = 100; i < 110; ++i) host.comes(i, true);
  host.book.on_seekers({place(1)}, host.now);
  CHECK(host.dials_after(ReachOut::kWait) == std::vector{place(1)});
}

TEST_CASE("a local neighbour is not dialled again at its forwarded port") {
  SiteBook host;
  host.book.on_local_candidates({place(1)}, host.now);
  host.book.on_candidates({place(2)}, false, host.now);
  CHECK(host.dials().size() == 2);
  host.answers(1);
  CHECK_FALSE(host.book.on_joined(2, peer_id(1), place(2), place(2), "", host.now));
  CHECK(host.dials_after(kLastRedial).empty());
  host.book.on_disconnected(1, host.now);
  CHECK(host.dials() == std::vector{place(2)});
}

TEST_CASE("one site cannot take all places of a seeder") {
  SiteBook seeder({.max_neighbours = 8});
  seeder.book.set_complete(seeder.now);
  seeder.book.set_busy_test([](ConnectionId) { return true; });
  std::uint16_t next = 1;
  const auto admitted_of = [&](std::uint32_t site) {
    int admitted = 0;
    for (int i = 0; i < 10; ++i, ++next)
      admitted += seeder.book.on_joined(next, peer_id(next), {},
                                        Endpoint{place(site).address, next}, "", seeder.now);
    return admitted;
  };
  CHECK(admitted_of(1) == 8);
  CHECK(admitted_of(2) == 3);
  CHECK(admitted_of(1) == 0);
  CHECK(admitted_of(3) == 2);
  CHECK(admitted_of(4) == 2);
  CHECK(admitted_of(5) == 0);
  CHECK(seeder.book.neighbours() == 8);
}
