// Names among the members of a cluster, on real sockets, while the views of the cluster differ.
#include <algorithm>
#include <catch2/catch.hpp>
#include <deque>
#include <functional>

#include "gossip/ownership.h"
#include "net/log.h"
#include "net/stepped_loop.h"
#include "node/node.h"
#include "release/name_client.h"

using namespace p2p;
using namespace std::chrono_literals;

namespace {

Endpoint loopback() { return Endpoint::parse("127.0.0.1:0").value(); }
HostPort host_port_of(const Endpoint& where) { return {where.address.to_string(), where.port}; }

// The members of an open cluster, and one name.
class NameCluster {
 public:
  NameCluster() { net::set_log_level(net::LogLevel::kError); }

  net::Loop& loop() { return loop_.loop(); }
  // `done` need hold only for a moment: members go on with handovers until the loop has stopped.
  bool run_until(const std::function<bool()>& done) {
    bool was_done = false;
    return loop_.run_until(net::Loop::now() + 30s, [&] { return was_done |= done(); }).value();
  }

  node::Node& add_member(std::vector<HostPort> join = {}) {
    net::TransportConfig transport = node::short_messages();
    transport.keys = KeyPair::random();
    transport.accepted_psks = {open_tracker_key()};
    node::Node& node = members_.emplace_back(loop(), std::move(transport));
    REQUIRE(node.transport().listen(loopback()));
    node.answer_announces({});
    node::GossipConfig gossip;
    gossip.listen = loopback();
    gossip.join = std::move(join);
    gossip.keys = Keyring::of({open_tracker_key()}).value();
    gossip.epoch = 1;
    REQUIRE(node.join_cluster(gossip, node.transport().local().port));
    return node;
  }

  NameLink link(std::vector<HostPort> trackers, std::vector<HostPort> members) const {
    return {"app", root_.id(), std::move(trackers), secret_, std::move(members)};
  }

  // Like a publisher that knows of no other member, and then exits.
  SignedRecord publish_at(node::Node& member, std::uint64_t number) {
    ReleaseList releases;
    releases.add({});
    const SignedRecord record = SignedRecord::sign(Appointment::make(root_, root_.id(), 1), root_,
                                                   key(), number, secret_, releases.encode());
    release::NameClient client(loop(), Keyring(),
                               {link({host_port_of(member.transport().local())}, {}), record}, {});
    REQUIRE(run_until([&] { return client.status().problem.empty(); }));
    client.stop();
    return record;
  }

  // Whether all members have met, the owners have the record, and no handover is under way.
  bool has_settled_on(const SignedRecord& record) {
    return std::ranges::all_of(members_, [&](node::Node& member) {
      const gossip::Membership& membership = member.gossip()->membership();
      const auto is_self = [&](const auto& owner) { return owner->id == membership.self().id; };
      const tracker::NameTable& names = member.owner_service()->owner().names();
      return membership.table().live() == members_.size() && names.follower_count() == 0 &&
             (std::ranges::none_of(gossip::owners_of(membership.table(), key().swarm()), is_self) ||
              names.signed_record(key().swarm()) == record.encode());
    });
  }

  std::size_t connected_members() {
    return std::ranges::count_if(members_, [](node::Node& member) {
      return member.owner_service()->owner().names().follower_count() > 0;
    });
  }

 private:
  NameKey key() const { return NameKey::of(root_.id(), "app", secret_); }

  net::SteppedLoop loop_;
  Signer root_ = Signer::random();
  Secret secret_ = Secret::random();
  std::deque<node::Node> members_;
};

// A member that lists `others` and whose view never matches an observer's, as under churn.
class RestlessMember {
 public:
  RestlessMember(net::Loop& loop, const std::vector<gossip::ClaimPtr>& others)
      : socket_(loop, [this](const Endpoint& from, MutableBytes bytes) { answer(from, bytes); }) {
    REQUIRE(socket_.bind(loopback()));
    core_.emplace(gossip::MembershipConfig{id_, 1, socket_.local()}, Secret::random(), Random(1),
                  net::Loop::now());
    core_->adopt(others, net::Loop::now());
  }
  HostPort where() const { return host_port_of(socket_.local()); }

 private:
  void answer(const Endpoint& from, MutableBytes datagram) {
    const auto opened = std::get<OpenedDatagram>(opener_.open(datagram));
    core_->on_packet({from, opened.sender, opened.epoch, opened.greeting},
                     gossip::decode_packet(opened.packet).value(), net::Loop::now());
    while (auto action = core_->poll_action()) {
      auto& send = std::get<gossip::SendPacket>(*action);
      if (auto* ack = std::get_if<gossip::Ack>(&send.packet)) ack->view.digest ^= 1;
      socket_.send(from, sealer_.seal(gossip::encode_packet(send.packet),
                                      session_tag_of(opened.sender, opened.epoch)));
    }
  }

  PeerId id_ = KeyPair::random().public_key;
  Keyring keys_ = Keyring::of({open_tracker_key()}).value();
  DatagramSealer sealer_{id_, 1, keys_};
  DatagramOpener opener_{id_, 1, keys_};
  net::UdpSocket socket_;
  std::optional<gossip::Membership> core_;
};

}  // namespace

TEST_CASE("members hand a record to the owners that its publisher did not know") {
  init_crypto();
  NameCluster cluster;
  node::Node& first = cluster.add_member();
  const HostPort seed = host_port_of(first.gossip()->local());
  const SignedRecord one = cluster.publish_at(first, 1);
  for (const int joining : {1, 6}) {
    for (int i = 0; i < joining; ++i) cluster.add_member({seed});
    REQUIRE(cluster.run_until([&] { return cluster.has_settled_on(one); }));
  }

  std::uint64_t heard = 0;
  release::NameClient follower(
      cluster.loop(), Keyring(), {.link = cluster.link({}, {seed}), .follows = true},
      {[&](const release::VerifiedRecord& record) { heard = record.record.number; }});
  REQUIRE(cluster.run_until([&] { return heard == 1; }));
  cluster.publish_at(first, 2);
  REQUIRE(cluster.run_until([&] { return heard == 2; }));
}

TEST_CASE("a member hands a new record to the owners though no member comes or goes") {
  init_crypto();
  NameCluster cluster;
  node::Node& first = cluster.add_member();
  for (int i = 0; i < 4; ++i) cluster.add_member({host_port_of(first.gossip()->local())});
  for (const std::uint64_t number : {1, 2}) {
    const SignedRecord record = cluster.publish_at(first, number);
    REQUIRE(cluster.run_until([&] { return cluster.has_settled_on(record); }));
  }
}

TEST_CASE("a publisher finds all owners though its member table is never in sync") {
  init_crypto();
  NameCluster cluster;
  // So many that the syncs are unlikely to have pinged the owners already.
  std::vector<gossip::ClaimPtr> members(60);
  for (gossip::ClaimPtr& member : members)
    member = std::make_shared<gossip::Claim>(cluster.add_member().gossip()->membership().self());
  RestlessMember seed(cluster.loop(), members);
  const release::NameClient client(cluster.loop(), Keyring(), {cluster.link({}, {seed.where()})},
                                   {});
  REQUIRE(cluster.run_until([&] { return client.status().all_responded; }));
  CHECK(client.status().problem == "");
  CHECK(cluster.connected_members() == gossip::kOwners);
}
