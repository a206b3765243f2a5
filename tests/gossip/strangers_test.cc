// What is sent to where nobody has answered, whatever others say: a few pings.
#include "gossip/strangers.h"

#include <algorithm>
#include <catch2/catch.hpp>
#include <map>

#include "crypto/rendezvous.h"
#include "gossip/ownership.h"
#include "tests/gossip/one_member.h"
#include "tools/lab/sim/cluster_scenarios.h"
#include "tools/lab/sim/cluster_world.h"

using namespace p2p;
using namespace p2p::gossip;
using namespace p2p::gossip::test;
using namespace std::chrono_literals;

namespace {

constexpr std::uint32_t kBystander = 0xfffffe;

// Members that nobody ever started, at ports of one address.
std::vector<News> invented(std::size_t count, Random& random, Incarnation incarnation = 0) {
  std::vector<News> news;
  for (std::size_t i = 0; i < count; ++i) {
    Endpoint endpoint = address(kBystander);
    endpoint.port = static_cast<std::uint16_t>(1 + i);
    news.push_back(alive(
        std::make_shared<Claim>(Claim{random_id(random), kEpoch, incarnation, endpoint, 7000})));
  }
  return news;
}

void hear(OneMember& one, const std::vector<News>& news) {
  for (const News& item : news) one.hear(one.friend_at(0).sender(), Gossip{{item}});
}

// All that went to the bystander's address.
std::vector<Sent> sent_there(const OneMember& one) {
  std::vector<Sent> sent;
  for (const Sent& packet : one.sent())
    if (packet.what.where.address == address(kBystander).address) sent.push_back(packet);
  return sent;
}

}  // namespace

TEST_CASE("a silent address gets kFreePings, then one after each wait, which doubles") {
  Strangers strangers;
  const IpAddress silent = address(1).address;
  Time now{1000s};
  for (std::uint32_t i = 0; i < kFreePings; ++i) {
    REQUIRE_FALSE(strangers.is_silent(silent, now + kAnswerTime));
    REQUIRE(strangers.take(silent, now));
  }
  REQUIRE_FALSE(strangers.is_silent(silent, now));  // an answer may be on its way
  REQUIRE(strangers.is_silent(silent, now + kAnswerTime));
  for (Duration wait = kFirstWait; wait < 2 * kLongestWait; wait *= 2) {
    const Duration bounded = std::min(wait, kLongestWait);
    REQUIRE_FALSE(strangers.take(silent, now + bounded - Duration(1)));
    now += bounded;
    REQUIRE(strangers.take(silent, now));
  }
  // Another is not to blame, and who answers is none any more.
  REQUIRE(strangers.take(address(2).address, now));
  strangers.answered(silent, /*counted=*/true);
  REQUIRE_FALSE(strangers.is_silent(silent, now + kAnswerTime));
  REQUIRE(strangers.take(silent, now));
}

TEST_CASE("of all pings to strangers kMaxUnanswered may be unanswered, of most kinds fewer") {
  Strangers strangers;
  Time now{1000s};
  std::uint32_t next = 0, sent = 0;
  while (strangers.take(address(next++).address, now, kMaxUnansweredRelays)) ++sent;
  REQUIRE(sent == kMaxUnansweredRelays);
  while (strangers.take(address(next++).address, now)) ++sent;
  REQUIRE(sent == kMaxUnansweredOwn);
  while (strangers.take(address(next++).address, now, kMaxUnanswered)) ++sent;
  REQUIRE(sent == kMaxUnanswered);
  const auto one_more = [&] {
    return strangers.take(address(next++).address, now, kMaxUnanswered) &&
           !strangers.take(address(next++).address, now, kMaxUnanswered);
  };
  strangers.answered(address(0).address, /*counted=*/true);
  REQUIRE(one_more());
  now += kPardon;
  REQUIRE(one_more());
}

TEST_CASE("a silent address from which something comes gets another ping, once a second") {
  Strangers strangers;
  const IpAddress silent = address(1).address;
  Time now{1000s};
  while (strangers.take(silent, now)) continue;
  REQUIRE(strangers.is_silent(silent, now + kAnswerTime));
  for (int i = 0; i < 5; ++i) {
    strangers.heard(silent, now + kPardon - Duration(1));
    REQUIRE_FALSE(strangers.take(silent, now + kPardon - Duration(1)));
    now += kPardon;
    strangers.heard(silent, now);
    REQUIRE(strangers.take(silent, now));
    REQUIRE_FALSE(strangers.take(silent, now));
  }
}

TEST_CASE("one that is back where nobody answered is let be soon") {
  for (const std::uint64_t seed : {1, 2, 3}) {
    CAPTURE(seed);
    sim::ClusterWorld world({.seed = seed, .loss = 0.05});
    world.add_acquainted(8);
    const auto gone = world.join();
    world.run_for(50ms);
    world.crash(gone);
    world.run_for(15s);
    world.restart(gone, /*new_address=*/false);
    world.run_for(30s);
    const Incarnation settled = world.core(gone).self().incarnation;
    REQUIRE(settled <= 3);
    world.run_for(60s);
    REQUIRE(world.core(gone).self().incarnation == settled);
    REQUIRE(world.views_equal());
  }
}

TEST_CASE("who did not get to run does not hold silence against anybody") {
  Strangers strangers;
  const Time now{1000s};
  for (std::uint32_t i = 0; i < kFreePings; ++i) {
    REQUIRE(strangers.take(address(1).address, now));
    REQUIRE(strangers.take(address(2).address, now + 60s));
  }
  strangers.forgive(now + 60s);
  REQUIRE(strangers.is_silent(address(1).address, now + 90s));
  REQUIRE_FALSE(strangers.is_silent(address(2).address, now + 90s));
}

TEST_CASE("so many silent addresses are remembered, the newest among them") {
  Strangers strangers;
  Time now{1000s};
  for (std::uint32_t i = 0; i < kMaxSilentAddresses + 100; ++i, now += kPardon)
    REQUIRE(strangers.take(address(i).address, now));
  REQUIRE(strangers.size() == kMaxSilentAddresses);
}

TEST_CASE("whoever is told of members gets nothing sent to them but a few pings") {
  Random random(kSeed);
  OneMember one;
  one.know(10, random);
  Random ids(7);
  for (Incarnation round = 0; round < 60; ++round) {
    Random again(7);  // the same members, who say that they live
    hear(one, invented(200, again, 10 * round));
    one.run_for(10s);
  }
  const auto sent = sent_there(one);
  REQUIRE_FALSE(sent.empty());
  // In 10 minutes: the free ones, and after 10, 20, 40, 80, 160 and 320 seconds.
  REQUIRE(sent.size() <= kFreePings + 6);
  for (const Sent& packet : sent) REQUIRE(std::holds_alternative<Ping>(packet.what.packet));
}

TEST_CASE("members at an address where nobody answers are found dead without a ping to each") {
  Random random(kSeed);
  OneMember one;
  one.know(5, random);
  for (Friend& other : one.friends()) other.relays = false;  // it does not answer them either
  hear(one, invented(50, random));
  REQUIRE(one.core().table().live() == 56);
  one.run_for(150s);
  REQUIRE(one.core().table().live() == 6);
}

TEST_CASE("who is asked to ping strangers does it as rarely, and says that none answered") {
  Random random(kSeed);
  OneMember one;
  one.know(3, random);
  for (std::uint32_t i = 0; i < 50; ++i) {
    one.hear(one.friend_at(0).sender(), Relay{i, {random_id(random), 1}, address(kBystander)});
    one.run_for(kRelayTimeout);
  }
  REQUIRE(sent_there(one).size() <= kFreePings + 1);
  const auto answers = one.sent_to<RelayAnswer>(one.friend_at(0).endpoint);
  REQUIRE(answers.size() == 50);
  for (const RelayAnswer& answer : answers) REQUIRE_FALSE(answer.answered);
}

TEST_CASE("one who answers a ping is told news, introduced, and greeted when it is dead") {
  Random random(kSeed);
  OneMember one;
  one.know(1, random);
  one.friends().push_back(make_friend(random, 7));
  Friend& newcomer = one.friends().back();
  newcomer.answers = false;
  one.hear(one.friend_at(0).sender(), Gossip{{alive(newcomer.claim())}});
  one.run_for(500ms);
  REQUIRE(one.sent_to<Gossip>(newcomer.endpoint).empty());
  newcomer.answers = true;
  one.run_for(3s);
  REQUIRE(one.find(newcomer.id)->proven);
  one.forget();
  one.call([](Membership& core, Time now) { core.set_service_port(7001, now); });
  one.run_for(1s);
  REQUIRE_FALSE(one.sent_to<Gossip>(newcomer.endpoint).empty());
}

TEST_CASE("who pings shows that it is there by the challenge of the answer") {
  OneMember one;
  Random random(kSeed);
  const Friend other = make_friend(random, 7);
  one.hear(other.sender(), other.ping());
  const auto acks = one.sent_to<Ack>(other.endpoint);
  REQUIRE(acks.size() == 1);
  REQUIRE(acks[0].challenge == request_number(acks[0].challenge));
  REQUIRE_FALSE(one.find(other.id)->proven);
  one.hear(other.sender(), Proof{acks[0].challenge + 1});
  Sender elsewhere = other.sender();
  elsewhere.from = address(8);
  one.hear(elsewhere, Proof{acks[0].challenge});
  REQUIRE_FALSE(one.find(other.id)->proven);
  one.hear(other.sender(), Proof{acks[0].challenge});
  REQUIRE(one.find(other.id)->proven);
}

TEST_CASE("neither a ping's number nor a challenge can be known without the member's secret") {
  const Secret secrets[] = {Secret::random(), Secret::random()};
  Random random(kSeed);
  const Friend other = make_friend(random, 7);
  // Of an answer and a question of its own: the same each time but for its secret.
  const auto numbers = [&](const Secret& secret) {
    const Time now{1000s};
    Membership core(OneMember::config_at(address(1)), secret, Random(kSeed), now);
    core.on_packet(other.sender(), other.ping(), now);
    core.reach(other.id, now);
    std::vector<std::uint32_t> sent;
    while (auto action = core.poll_action()) {
      const Packet& packet = std::get<SendPacket>(*action).packet;
      if (const auto* ping = std::get_if<Ping>(&packet)) sent.push_back(ping->number);
      if (const auto* ack = std::get_if<Ack>(&packet)) sent.push_back(ack->challenge);
    }
    REQUIRE(sent.size() == 2);
    return sent;
  };
  const auto first = numbers(secrets[0]), second = numbers(secrets[1]);
  REQUIRE(numbers(secrets[0]) == first);
  REQUIRE(first[0] != second[0]);
  REQUIRE(first[1] != second[1]);
}

TEST_CASE("the challenge of an answer is sent back, if it has one") {
  Random random(kSeed);
  OneMember one;
  one.know(1, random);
  Friend& other = one.friend_at(0);
  other.answers = false;
  for (const std::uint32_t challenge : {0x40000001u, 0u}) {
    one.forget();
    one.call([&](Membership& core, Time now) { core.reach(other.id, now); });
    const auto pings = one.sent_to<Ping>(other.endpoint);
    REQUIRE(pings.size() == 1);
    REQUIRE(pings[0].number == request_number(pings[0].number));
    one.hear(other.sender(),
             Ack{pings[0].number, challenge, other.self(), {}, {}, one.core().table().summary()});
    const auto proofs = one.sent_to<Proof>(other.endpoint);
    REQUIRE(proofs.size() == (challenge == 0x40000001u ? 1 : 0));
    if (!proofs.empty()) REQUIRE(proofs[0].challenge == challenge);
  }
}

TEST_CASE("nobody owns a swarm who has not answered, and the next best takes the place") {
  Random random(kSeed);
  OneMember one;
  one.know(20, random);
  const SwarmId swarm = *SwarmId::from_bytes(Bytes(SwarmId::kSize, 5));
  const auto owners = [&] {
    std::vector<PeerId> ids;
    one.call([&](Membership& core, Time now) {
      for (const ClaimPtr& owner : core.owners_of(swarm, 6, now))
        if (owner->id != OneMember::kId) ids.push_back(owner->id);
    });
    return ids;
  };
  const std::vector<PeerId> before = owners();
  REQUIRE(before.size() >= 5);  // without itself
  // So many that the best are among them.
  std::vector<News> news = invented(300, random);
  hear(one, news);
  const auto is_invented = [&](const PeerId& id) {
    return std::any_of(news.begin(), news.end(), [&](const News& n) { return n.id() == id; });
  };
  const auto best = owners_of(one.core().table(), swarm, 6);
  REQUIRE(std::any_of(best.begin(), best.end(),
                      [&](const ClaimPtr& owner) { return is_invented(owner->id); }));
  REQUIRE(owners().size() < before.size());
  for (const PeerId& owner : owners()) REQUIRE_FALSE(is_invented(owner));
  // When it is clear that they are silent.
  const std::uint64_t version = one.core().table().version();
  one.run_for(3s);
  REQUIRE(one.core().table().version() > version);
  REQUIRE(owners() == before);
  for (const Sent& packet : sent_there(one))
    REQUIRE(std::holds_alternative<Ping>(packet.what.packet));
  REQUIRE(sent_there(one).size() <= kFreePings);

  // One that answers becomes an owner as soon as it has.
  Friend newcomer = make_friend(random, 9);
  const Rendezvous rendezvous(swarm);
  while (rendezvous.score(newcomer.id.view()) <= rendezvous.score(best[0]->id.view()))
    newcomer.id = random_id(random);
  one.friends().push_back(newcomer);
  one.hear(one.friend_at(0).sender(), Gossip{{alive(newcomer.claim())}});
  REQUIRE(owners().size() <= before.size());
  REQUIRE(owners()[0] == newcomer.id);
}

TEST_CASE("however many may own something, each is asked, and owns it when it answers") {
  Random random(kSeed);
  OneMember one;
  one.know(3, random);
  for (std::uint32_t i = 0; i < 5 * kMaxUnanswered; ++i)
    one.friends().push_back(make_friend(random, 1000 + i));
  for (const Friend& other : one.friends())
    one.hear(one.friend_at(0).sender(), Gossip{{alive(other.claim())}});
  const auto swarm = [](std::uint8_t i) { return *SwarmId::from_bytes(Bytes(SwarmId::kSize, i)); };
  // All are asked at one time, before any of them can answer.
  one.call([&](Membership& core, Time now) {
    for (std::uint8_t i = 0; i < 200; ++i) core.owners_of(swarm(i), 6, now);
    REQUIRE(core.asks_owners());
  });
  one.run_for(1s);
  REQUIRE_FALSE(one.core().asks_owners());
  one.call([&](Membership& core, Time now) {
    for (std::uint8_t i = 0; i < 200; ++i)
      REQUIRE(core.owners_of(swarm(i), 6, now) == owners_of(core.table(), swarm(i), 6));
  });
}

TEST_CASE("answers of those who are no strangers let no more pings go to strangers") {
  Random random(kSeed);
  OneMember one;
  one.know(3, random);
  const auto is_friend = [&](const Endpoint& where) {
    return std::any_of(one.friends().begin(), one.friends().end(),
                       [&](const Friend& known) { return known.endpoint == where; });
  };
  // More than may be unanswered, each at an address of its own.
  for (std::uint32_t i = 0; i < 5 * kMaxUnanswered; ++i)
    one.hear(one.friend_at(0).sender(), Gossip{{alive(make_friend(random, 1000 + i).claim())}});
  one.forget();
  one.call([&](Membership& core, Time now) {
    for (std::uint8_t i = 0; i < 200; ++i)
      core.owners_of(*SwarmId::from_bytes(Bytes(SwarmId::kSize, i)), 6, now);
  });
  const auto pinged = [&] {
    return std::count_if(one.sent().begin(), one.sent().end(),
                         [&](const Sent& sent) { return !is_friend(sent.what.where); });
  };
  REQUIRE(pinged() == kMaxUnansweredOwn);
  for (int i = 0; i < 200; ++i)
    one.call([&](Membership& core, Time now) { core.reach(one.friend_at(0).id, now); });
  REQUIRE(one.reached().size() == 200);
  one.run_for(2s);
  REQUIRE(pinged() <= kMaxUnanswered + 2s / kPardon);
}

TEST_CASE("a newcomer finds who owns a swarm, however many members somebody has invented") {
  for (const std::uint64_t seed : {1, 2, 3}) {
    sim::ClusterWorld world({.seed = seed, .loss = 0.05});
    world.add_acquainted(50);
    world.run_for(5s);
    std::vector<SwarmId> swarms;
    std::vector<std::vector<ClaimPtr>> owners;
    for (int i = 0; i < 5; ++i) {
      swarms.push_back(*SwarmId::from_bytes(random_id(world.random()).view()));
      owners.push_back(owners_of(world.core(1).table(), swarms.back()));
    }
    world.invent(3000, /*at_one_address=*/false);
    world.tell_invented(0, 1);
    world.run_for(5s);  // all have heard of them
    const auto newcomer = world.join();
    // As a node does: it looks again when something has changed.
    const auto look = [&] {
      std::size_t found = 0;
      for (std::size_t i = 0; i < swarms.size(); ++i) {
        const auto named = world.owners_of(newcomer, swarms[i], kOwners);
        found += std::any_of(owners[i].begin(), owners[i].end(), [&](const ClaimPtr& owner) {
          return std::any_of(named.begin(), named.end(),
                             [&](const ClaimPtr& other) { return other->id == owner->id; });
        });
      }
      return found == swarms.size();
    };
    CAPTURE(seed);
    CHECK(world.run_until(look, 5s, 200ms));
  }
}

TEST_CASE("the address of 1,000 invented members gets next to nothing from 100 real ones") {
  const auto run = sim::run_cluster_scenario({"invented", 100, 0.05, 1});
  REQUIRE(run);
  const std::map<std::string, double> figures(run->begin(), run->end());
  REQUIRE(figures.at("sent to their address, bytes/s") <= 4000);
  REQUIRE(figures.at("in the worst 10 s, bytes/s") <= 10'000);
}
