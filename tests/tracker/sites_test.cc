#include <algorithm>
#include <catch2/catch.hpp>
#include <map>
#include <set>

#include "tests/tracker/support.h"
#include "tracker/owner.h"
#include "tracker/site_index.h"

using namespace p2p;
using namespace p2p::tracker;
using namespace p2p::tracker::test;

namespace {

using EndpointSet = std::set<Endpoint>;

const IpAddress kSiteA = address("198.51.100.11"), kSiteB = address("198.51.100.12");

Endpoint lan(std::uint32_t number) { return {host(number), 7947}; }

// An owner, and what it has told each peer. Peer n uses connection n.
struct SiteOwner {
  explicit SiteOwner(const OwnerConfig& config = {}) : owner(config, Random(1), kStart) {}

  void join(std::uint32_t number, const IpAddress& from, std::optional<Endpoint> local,
            const std::string& zone = "", std::uint8_t want = 9) {
    owner.on_connected(number, peer_id(number), from, kStart);
    Announce announce = announce_of(kSwarm, Event::kStarted, 7947, want);
    announce.local = local;
    announce.zone = zone;
    send(number, announce);
  }
  void send(std::uint32_t number, const Message& message) {
    owner.on_message(number, message, kStart);
    collect();
  }
  void collect() {
    for (const OwnerAction& action : drain(owner)) {
      if (const auto* put = std::get_if<StorePut>(&action)) stored.push_back(put->peer);
      const auto* sent = std::get_if<SendMessage>(&action);
      if (sent == nullptr) continue;
      const auto decoded = decode(encode(sent->message));
      REQUIRE(decoded.has_value());
      for (const PeerRecord& peer : std::get<Handout>(*decoded).peers)
        (peer.local ? told_local : told_public)[sent->connection].insert(peer.endpoint);
    }
  }

  Owner owner;
  std::map<ConnectionId, EndpointSet> told_local, told_public;
  std::vector<StoredPeer> stored;
};

}  // namespace

TEST_CASE("a local address is told only within its site") {
  SiteOwner sites;
  sites.join(1, address("198.51.100.3"), endpoint("198.51.100.3:7947"));
  sites.join(2, kSiteA, lan(21));
  sites.join(3, kSiteB, lan(21));
  sites.join(4, kSiteA, lan(22));
  sites.join(5, kSiteB, lan(23));
  sites.join(6, kSiteA, std::nullopt);  // a released peer would pass it on
  CHECK(sites.told_local == std::map<ConnectionId, EndpointSet>{
                                {2, {lan(22)}}, {3, {lan(23)}}, {4, {lan(21)}}, {5, {lan(21)}}});
  sites.told_local.clear();
  sites.send(4, Lookup{kSwarm, 50});
  CHECK(sites.told_local.empty());
  CHECK(sites.told_public[4] ==
        EndpointSet{endpoint("198.51.100.3:7947"), {kSiteA, 7947}, {kSiteB, 7947}});
}

TEST_CASE("every host of a large site is still handed peers outside") {
  SiteOwner sites;
  sites.join(100, kSiteB, std::nullopt);
  for (std::uint32_t i = 1; i <= 80; ++i) {  // the later handouts are full
    sites.join(i, kSiteA, lan(i), "", kMaxPeersInMessage);
    CHECK(sites.told_local[i].size() == std::min<std::size_t>(i - 1, kSitePeers));
    if (i <= kMaxPeersInMessage - kSitePeers) CHECK(sites.told_public[i].contains({kSiteB, 7947}));
  }
}

TEST_CASE("a host that left or moved is no longer told to its site") {
  SiteOwner sites;
  for (std::uint32_t i = 1; i <= 3; ++i) sites.join(i, kSiteA, lan(i));
  sites.send(1, announce_of(kSwarm, Event::kStopped, 0, 0));
  sites.owner.on_connected(20, peer_id(2), kSiteB, kStart);
  Announce moved = announce_of(kSwarm, Event::kStarted, 7947, 9);
  moved.local = lan(2);
  sites.send(20, moved);
  sites.join(4, kSiteA, lan(4));
  CHECK(sites.told_local[4] == EndpointSet{lan(3)});
  CHECK(sites.told_local[20].empty());
}

TEST_CASE("a local address must be private unless the cluster has a key") {
  const auto is_told = [](const char* local, bool keyed) {
    SiteOwner sites({.trust_advertised = keyed});
    sites.join(1, kSiteA, Endpoint{address(local), 80});
    sites.join(2, kSiteA, lan(2));
    return !sites.told_local[2].empty();
  };
  for (const char* local : {"10.9.9.9", "172.31.0.1", "192.168.0.1", "100.64.0.1", "fd00::1"})
    CHECK(is_told(local, false));
  for (const char* local : {"192.0.2.1", "172.32.0.1", "100.128.0.1", "2001:db8::1"}) {
    CHECK_FALSE(is_told(local, false));
    CHECK(is_told(local, true));
  }
  for (const char* local : {"127.0.0.1", "::1", "169.254.7.2", "fe80::1", "198.51.100.11"})
    CHECK_FALSE(is_told(local, true));
}

TEST_CASE("within a site only gateways are told of other zones") {
  constexpr std::uint32_t kRacks = 30, kHosts = kRacks * 12;
  SiteOwner sites;
  for (std::uint32_t i = 1; i <= kHosts; ++i) {
    sites.join(i, kSiteA, lan(i), std::to_string(i % kRacks));
    std::size_t near = 0;
    for (std::uint32_t other = i % kRacks; other < i; other += kRacks)
      near += sites.told_local[i].count(lan(other));
    const std::size_t earlier = (i - 1) / kRacks;
    CHECK(near == std::min(earlier, kSitePeers));
    if (i > kFarPeers)
      CHECK(sites.told_local[i].size() - near == (earlier < kGateways ? kFarPeers : 0));
  }
  sites.join(kHosts + 1, kSiteB, lan(1), "1");
  CHECK(sites.told_local[kHosts + 1].empty());
}

TEST_CASE("owners that share a store introduce the hosts of a site") {
  SiteOwner first({.share = true}), second({.share = true});
  first.join(1, kSiteA, lan(1));
  second.join(2, kSiteA, lan(2));
  second.join(3, kSiteB, lan(3));
  StoredPeer record = first.stored.at(0);
  const auto store_peer = [&] {
    second.owner.on_stored_peer(kSwarm, record, kStart + 60s, kStart);
  };
  const auto site = [&] { return second.owner.table().find(kSwarm, record.peer)->site; };

  second.owner.on_stored_site(kSwarm, record, kStart);
  CHECK_FALSE(second.owner.table().find(kSwarm, record.peer));

  const bool as_news = GENERATE(false, true);
  if (as_news) second.owner.on_store_loaded(kSwarm, kStart);
  store_peer();
  second.owner.on_stored_site(kSwarm, record, kStart);
  second.owner.on_store_loaded(kSwarm, kStart);
  second.collect();
  CHECK(second.told_local == std::map<ConnectionId, EndpointSet>{{2, {lan(1)}}});

  record.site.reset();
  store_peer();
  CHECK(site() == SiteAddress{kSiteA, lan(1)});
  record.endpoint.address = kSiteB;
  store_peer();
  second.owner.on_stored_site(kSwarm, first.stored.at(0), kStart);
  CHECK_FALSE(site());
}

TEST_CASE("the site index agrees with a plain map under random changes") {
  Random random(5);
  SiteIndex index;
  std::map<SiteIndex::Slot, IpAddress> model;  // a slot's swarm is its parity
  for (int round = 0; round < 3000; ++round) {
    const auto slot = static_cast<SiteIndex::Slot>(random.below(20));
    std::vector<SiteIndex::Slot> expected;
    if (random.chance(0.4)) {
      index.erase(slot);
      model.erase(slot);
    } else {
      const IpAddress site = model[slot] = random.chance(0.5) ? kSiteA : kSiteB;
      index.set(slot, slot % 2, SiteAddress{site, lan(slot)});
      for (const auto& [other, its_site] : model)
        if (other != slot && other % 2 == slot % 2 && its_site == site) expected.push_back(other);
    }
    REQUIRE(index.sample(slot, 2, random).size() == std::min<std::size_t>(2, expected.size()));
    REQUIRE(std::ranges::is_permutation(index.sample(slot, 20, random), expected));
  }
}

TEST_CASE("a source's further addresses go to peers that may need them, and can mean that host") {
  const Endpoint listed = endpoint("[2001:db8::1]:7947");
  const Endpoint open = endpoint("198.51.100.1:7947"), inner = lan(1);
  const auto told = [&](bool trusts, const IpAddress& asker, bool starves) {
    SiteOwner sites({.trust_advertised = trusts});
    Announce announce = announce_of(kSwarm, Event::kCompleted, 7947, 0);
    announce.reachable = true;
    announce.others = {open, inner, endpoint("127.0.0.1:7947")};
    REQUIRE(decode(encode(announce)).value() == Message(announce));
    sites.owner.on_connected(1, peer_id(1), listed.address, kStart);
    sites.send(1, announce);

    announce = announce_of(kSwarm, Event::kStarted, 7947, 9);
    announce.reachable = false;
    sites.owner.on_connected(2, peer_id(2), asker, kStart);
    sites.send(2, announce);
    announce.starving = true;
    announce.event = Event::kNone;
    if (starves) sites.send(2, announce);
    return sites.told_public[2];
  };

  CHECK(told(true, host(2), false) == EndpointSet{listed, open, inner});
  CHECK(told(true, kSiteA, false) == EndpointSet{listed, open});
  CHECK(told(true, address("2001:db8::2"), false) == EndpointSet{listed});
  CHECK(told(true, address("2001:db8::2"), true) == EndpointSet{listed, open});
  CHECK(told(false, host(2), true) == EndpointSet{listed});
}
