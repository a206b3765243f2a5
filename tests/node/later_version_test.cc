// A later version beside this one. It puts an element behind those
// of each message, and has messages of its own.
#include <catch2/catch.hpp>

#include "net/transport/wire_message.h"
#include "tests/net/hostile_peer.h"
#include "tests/node/honest_side.h"

using namespace p2p;
using namespace p2p::test;

namespace {

constexpr std::uint8_t kLaterNumber = 100;

// The bodies of the frames by which a later version says this.
std::vector<Bytes> later_bodies(const net::WireMessage& message) {
  Bytes body = net::encode_wire(message);
  const std::uint8_t family = body[0];
  ++body[1];  // one element more, a list: [7, "x"]
  body.insert(body.end(), {0x92, 0x07, 0xa1, 'x'});
  return {{family, 0x92, kLaterNumber, 0xc3}, body};
}

const net::WireMessage some_messages[] = {
    tracker::Message(tracker::Announce{
        .port = 4000, .zone = "rack-7", .word = Bytes{1}, .report = tracker::FollowerReport{}}),
    tracker::Message(tracker::Handout{{}, {}, {{*Endpoint::parse("10.0.0.1:1"), true}}, Bytes{2}}),
    peer::Message(peer::Join{}),
    peer::Message(peer::Have{{1, 2}, 3}),
    peer::Message(peer::Request{7}),
};

}  // namespace

TEST_CASE("a later version is understood as far as this one goes") {
  for (const net::WireMessage& message : some_messages) {
    net::MessageReader reader;
    std::vector<net::WireMessage> understood;
    for (const Bytes& body : later_bodies(message)) {
      const auto read = reader.read(body);
      REQUIRE(read.has_value());
      if (*read) understood.push_back(**read);
    }
    CHECK(understood == std::vector<net::WireMessage>{message});
  }
}

TEST_CASE("a seeder gives a later version its chunks, and tells it who else has them") {
  const Content content(200'000);
  const Seeder seeder(content);
  const auto say = [](HostilePeer& later, const net::WireMessage& message) {
    for (const Bytes& body : later_bodies(message))
      REQUIRE(later.send(later.seal(FrameKind::kMessage, body)));
  };
  HostilePeer fetching(seeder.where(), content.secret);
  say(fetching, peer::Message(peer::Join{.swarm = content.swarm}));
  fetching.expect<peer::Join>();
  const Bitfield all = fetching.expect<peer::Chunks>().have;
  say(fetching, peer::Message(peer::Chunks{Bitfield(all.size(), false)}));
  say(fetching, peer::Message(peer::Request{0}));
  auto frame = fetching.next_frame();
  while (frame && frame->kind != FrameKind::kData) frame = fetching.next_frame();
  CHECK(frame.has_value());

  HostilePeer asking(seeder.where(), content.secret);
  say(asking, tracker::Message(tracker::Lookup{content.swarm, 10}));
  const auto answer = asking.next_message();
  REQUIRE(answer.has_value());
  CHECK(std::holds_alternative<tracker::Handout>(std::get<tracker::Message>(*answer)));
}
