#include "net/transport/wire_message.h"

#include <catch2/catch.hpp>

using namespace p2p;

TEST_CASE("messages of both families keep their family on the wire") {
  const net::WireMessage announce = tracker::Message(tracker::Lookup{SwarmId{}, 5});
  const net::WireMessage swarm = peer::Message(peer::Request{7});
  CHECK(net::encode_wire(announce).front() == 1);
  CHECK(net::encode_wire(swarm).front() == 2);
  CHECK(*net::decode_wire(net::encode_wire(announce)) == announce);
  CHECK(*net::decode_wire(net::encode_wire(swarm)) == swarm);
}

TEST_CASE("no family, an unknown family and garbage are refused") {
  CHECK_FALSE(net::decode_wire({}).has_value());
  for (int family = 0; family < 256; ++family) {
    const Bytes body = {static_cast<std::uint8_t>(family), 0xc0};
    CHECK_FALSE(net::decode_wire(body).has_value());
  }
}

TEST_CASE("a message that only a later version knows is passed over, a wrong one is not") {
  const auto read = [](const Bytes& body) { return net::MessageReader().read(body); };
  // Of each family the first number that is not known, the same with elements, and a high one.
  for (const Bytes& body : {Bytes{1, 0x91, 13}, Bytes{2, 0x91, 31}, Bytes{2, 0x93, 31, 0x90, 0xc2},
                            Bytes{1, 0x91, 0xcd, 1, 0}, Bytes{3, 0x91, 4}}) {
    const auto message = read(body);
    REQUIRE(message.has_value());
    CHECK_FALSE(message->has_value());
    CHECK_FALSE(net::decode_wire(body).has_value());
  }
  // Another family, number 0, none, no canonical value, one byte too many, more than an array.
  for (const Bytes& body :
       {Bytes{4, 0x91, 7}, Bytes{1, 0x91, 0}, Bytes{1, 0x90}, Bytes{1}, Bytes{1, 0x91, 0xcd, 0, 7},
        Bytes{1, 0x92, 7, 0xc0}, Bytes{1, 0x91, 7, 0}, Bytes{1, 7}})
    CHECK_FALSE(read(body).has_value());

  Bytes long_one(tracker::kMaxTrackerMessageBytes + 1);
  long_one[0] = 1, long_one[1] = 0x92, long_one[2] = 99, long_one[3] = 0xc5;
  put_u16(long_one.data() + 4, static_cast<std::uint16_t>(long_one.size() - 6));
  CHECK(read(long_one).has_value());
  long_one.push_back(0);
  put_u16(long_one.data() + 4, static_cast<std::uint16_t>(long_one.size() - 6));
  CHECK_FALSE(read(long_one).has_value());
}

TEST_CASE("only so many messages are passed over without one that is known") {
  net::MessageReader reader;
  const Bytes unknown = {2, 0x91, 99}, known = net::encode_wire(peer::Message(peer::Have{}));
  for (int round = 0; round < 2; ++round) {
    for (std::uint32_t i = 0; i < net::MessageReader::kMaxPassedOver; ++i)
      REQUIRE(reader.read(unknown).has_value());
    if (round == 0) REQUIRE(reader.read(known).has_value());
  }
  CHECK(reader.read(unknown).error().code == ErrorCode::kLimit);
}

TEST_CASE("messages about strands come back as they were, and have one spelling") {
  for (const net::ParallelMessage& message :
       {net::ParallelMessage(net::MoreConnections{1}),
        net::ParallelMessage(net::MoreConnections{16}), net::ParallelMessage(net::InFragments{})}) {
    const Bytes body = net::encode_wire(message);
    const auto read = net::decode_wire(body);
    REQUIRE(read.has_value());
    CHECK(*read == net::WireMessage(message));
  }
  CHECK(net::encode_wire(net::ParallelMessage(net::MoreConnections{4})) == Bytes{3, 0x92, 1, 4});
  // Too many, a long spelling, too few elements, one byte too many.
  for (const Bytes& body : {Bytes{3, 0x92, 1, 17}, Bytes{3, 0x92, 1, 0xcc, 4}, Bytes{3, 0x91, 1},
                            Bytes{3, 0x92, 1, 4, 0}, Bytes{3, 0x90}})
    CHECK_FALSE(net::decode_wire(body).has_value());
  // What a later version puts behind it is passed over.
  CHECK(net::decode_wire(Bytes{3, 0x93, 1, 4, 9}).has_value());
}
