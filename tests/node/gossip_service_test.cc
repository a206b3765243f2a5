// A member of a cluster on real sockets, and what becomes of it when others are told that a later
// life of it runs.
#include "node/gossip_service.h"

#include <algorithm>
#include <catch2/catch.hpp>
#include <deque>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "crypto/digest.h"
#include "gossip/messages.h"
#include "net/log.h"

using namespace p2p;
using namespace std::chrono_literals;

namespace {

constexpr std::uint64_t kFirstEpoch = 1000;

class Service {
 public:
  Service(net::Loop& loop, const Secret& key, std::vector<HostPort> join = {},
          std::function<gossip::MemberKey()> renew = {}, std::function<void()> on_change = {})
      : gossip_(loop, config(key, std::move(join), std::move(renew)), KeyPair::random().public_key,
                Random(random_seed()), {std::move(on_change), {}, {}}) {
    REQUIRE(gossip_.start(4000).has_value());
  }

  const gossip::Claim& self() const { return gossip_.membership().self(); }
  // Does it know the other as a live member, and nobody else but itself?
  bool knows_only(const Service& other) const {
    const gossip::MemberTable& table = gossip_.membership().table();
    const auto* member = table.find(other.self().id);
    return member && gossip::is_live(member->status) && table.live() == 2;
  }
  std::vector<HostPort> where() const { return {{"127.0.0.1", gossip_.local().port}}; }
  node::GossipService& service() { return gossip_; }

 private:
  static node::GossipConfig config(const Secret& key, std::vector<HostPort> join,
                                   std::function<gossip::MemberKey()> renew) {
    node::GossipConfig config;
    config.listen = *Endpoint::parse("127.0.0.1:0");
    config.join = std::move(join);
    config.keys = Keyring::of({key}).value();
    config.epoch = kFirstEpoch;
    config.renew = std::move(renew);
    return config;
  }

  node::GossipService gossip_;
};

// Says with the cluster's key that the member has begun anew, elsewhere.
class Liar {
 public:
  Liar(net::Loop& loop, const Secret& key)
      : sealer_(KeyPair::random().public_key, 1, Keyring::of({key}).value()),
        socket_(loop, [](const Endpoint&, MutableBytes) {}) {
    REQUIRE(socket_.bind(*Endpoint::parse("127.0.0.1:0")).has_value());
  }
  void drive_out(const Service& member) {
    auto claim = std::make_shared<gossip::Claim>(member.self());
    claim->epoch = ~std::uint64_t{0};
    claim->endpoint = socket_.local();
    const Bytes packet =
        gossip::encode_packet(gossip::Gossip{{{claim, gossip::MemberStatus::kAlive, 0}}});
    socket_.send(member.self().endpoint,
                 sealer_.seal(packet, session_tag_of(member.self().id, member.self().epoch)));
  }

 private:
  DatagramSealer sealer_;
  net::UdpSocket socket_;
};

bool run_until(net::Loop& loop, const std::function<bool()>& done) {
  const Time deadline = net::Loop::now() + 20s;
  std::unique_ptr<net::Timer> look;
  look = std::make_unique<net::Timer>(loop, [&] {
    if (done() || net::Loop::now() > deadline) return loop.stop();
    look->arm(net::Loop::now() + 10ms);
  });
  look->arm(net::Loop::now());
  loop.run();
  return done();
}

}  // namespace

TEST_CASE("who is said to have begun anew comes back by itself, as a new member") {
  init_crypto();
  net::set_log_level(net::LogLevel::kError);
  const Secret key = Secret::random();
  net::Loop loop;
  // Nobody was named to the first one: it finds the other since it knew it.
  const gossip::MemberKey next{KeyPair::random().public_key, kFirstEpoch + 7};
  int asked = 0;
  Service first(loop, key, {}, [&] {
    ++asked;
    return asked == 1 ? next : gossip::MemberKey{KeyPair::random().public_key, 1};
  });
  Service second(loop, key, first.where());
  REQUIRE(run_until(loop, [&] { return first.knows_only(second) && second.knows_only(first); }));
  const PeerId before = first.self().id;
  const Endpoint where = first.self().endpoint;
  Liar liar(loop, key);

  liar.drive_out(first);
  REQUIRE(run_until(loop, [&] { return first.self().id == next.id && second.knows_only(first); }));
  CHECK(first.self().epoch == next.epoch);
  CHECK(first.self().endpoint == where);
  CHECK(first.self().service_port == 4000);
  CHECK(second.service().membership().table().find(before)->status == gossip::MemberStatus::kLeft);

  // Again, and one whose identity is not kept.
  const PeerId second_before = second.self().id;
  liar.drive_out(first);
  liar.drive_out(second);
  REQUIRE(run_until(loop, [&] {
    return first.self().id != next.id && second.self().id != second_before &&
           second.knows_only(first) && first.knows_only(second);
  }));
  CHECK(asked == 2);
}

TEST_CASE("who leaves while it takes a new identity has left") {
  init_crypto();
  net::set_log_level(net::LogLevel::kError);
  const Secret key = Secret::random();
  net::Loop loop;
  Service first(loop, key);
  Service second(loop, key, first.where());
  REQUIRE(run_until(loop, [&] { return first.knows_only(second) && second.knows_only(first); }));
  const PeerId before = second.self().id;
  Liar liar(loop, key);
  liar.drive_out(second);
  REQUIRE(run_until(loop, [&] {
    const auto* member = first.service().membership().table().find(before);
    return member->status == gossip::MemberStatus::kLeft;
  }));
  second.service().leave();
  REQUIRE(run_until(loop, [&] { return second.service().left(); }));
  const Time end = net::Loop::now() + 500ms;
  run_until(loop, [&] { return net::Loop::now() >= end; });
  CHECK(second.self().id == before);
  CHECK(first.service().membership().table().live() == 1);
}

TEST_CASE("however fast those answer that are asked, changes are told a few times a second") {
  init_crypto();
  net::set_log_level(net::LogLevel::kError);
  const Secret key = Secret::random();
  net::Loop loop;
  std::deque<Service> others;
  others.emplace_back(loop, key);
  while (others.size() < 30) others.emplace_back(loop, key, others.front().where());
  const auto all_know = [&](std::size_t live) {
    return std::all_of(others.begin(), others.end(), [&](Service& other) {
      return other.service().membership().table().live() == live;
    });
  };
  REQUIRE(run_until(loop, [&] { return all_know(others.size()); }));

  // It looks for the owners of another swarm each time that it is told of a change.
  std::vector<Time> told;
  Service* looks = nullptr;
  Service one(loop, key, others.front().where(), {}, [&] {
    told.push_back(net::Loop::now());
    const Digest swarm = chunk_digest(bytes_of(std::to_string(told.size())));
    gossip::Ranking ranking(*SwarmId::from_bytes(swarm.view()), 3);
    looks->service().owners_of(ranking);
  });
  looks = &one;
  const Time end = net::Loop::now() + 2s;
  run_until(loop, [&] { return net::Loop::now() >= end; });
  REQUIRE(one.service().membership().table().proven() > 3);
  for (std::size_t i = 2; i < told.size(); ++i) CHECK(told[i] - told[i - 2] > 100ms);
}
