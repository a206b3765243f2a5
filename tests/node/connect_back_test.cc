#include <catch2/catch.hpp>

#include "node/connect_backs.h"
#include "tests/net/hostile_peer.h"
#include "tests/node/honest_side.h"

using namespace p2p;
using namespace p2p::test;

namespace {

tracker::Message next_announce_message(HostilePeer& peer) {
  const auto message = peer.next_message();
  REQUIRE(message.has_value());
  return std::get<tracker::Message>(*message);
}

}  // namespace

TEST_CASE("an owner connects back to the requester's address, once for each connection") {
  const Content content(1000);
  const Seeder owner(content);
  HostileListener listener;
  const Secret psk = Secret::random();
  const tracker::ConnectBack request{*SwarmId::from_bytes(psk.view()), listener.where().port};

  HostilePeer requester(owner.where(), content.secret);
  REQUIRE(requester.say(tracker::Message(request)));
  HostilePeer dialled(listener.accept(), psk, KeyPair::random());
  CHECK_FALSE(dialled.next_frame().has_value());
  const auto result = std::get<tracker::ConnectBackResult>(next_announce_message(requester));
  CHECK(result.reached);
  CHECK(result.dialled == listener.where());

  REQUIRE(requester.say(tracker::Message(request)));
  CHECK_FALSE(requester.next_message().has_value());
}

TEST_CASE("a connect-back to a closed port, or to another p2p process, fails alike") {
  const Content content(1000);
  const Seeder owner(content);
  HostileListener closed;
  closed.close();
  for (const std::uint16_t port : {closed.where().port, owner.where().port}) {
    HostilePeer requester(owner.where(), content.secret);
    REQUIRE(requester.say(tracker::Message(tracker::ConnectBack{{}, port})));
    CHECK_FALSE(std::get<tracker::ConnectBackResult>(next_announce_message(requester)).reached);
  }
}

TEST_CASE("an owner refuses connect-backs beyond its limit") {
  const Content content(1000);
  net::ConnectionTimeouts timeouts;
  timeouts.handshake = std::chrono::minutes(1);
  const Seeder owner(content, any_port(), timeouts);
  HostileListener silent;
  const tracker::Message request = tracker::ConnectBack{{}, silent.where().port};
  std::vector<Socket> dials;
  dials.reserve(node::kMaxConnectBacks);
  for (std::size_t i = 0; i < node::kMaxConnectBacks; ++i) {
    HostilePeer requester(owner.where(), content.secret);
    REQUIRE(requester.say(request));
    dials.push_back(silent.accept());
  }
  HostilePeer requester(owner.where(), content.secret);
  REQUIRE(requester.say(request));
  CHECK(std::holds_alternative<tracker::Refusal>(next_announce_message(requester)));
}
