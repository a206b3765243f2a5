#include "crypto/parallel_key.h"

#include <catch2/catch.hpp>

#include "tests/crypto/support.h"

using namespace p2p;
using namespace p2p::test;

TEST_CASE("a hello is that of one connection, and of one number") {
  Random random(kSeed);
  const ParallelKey key(random_secret(random)), other(random_secret(random));
  const Bytes bytes = key.hello(3);
  REQUIRE(bytes.size() == ParallelHello::kBytes);
  CHECK(ParallelHello::begins(bytes));
  const ParallelHello hello = ParallelHello::parse(bytes);
  CHECK(hello.name == key.name());
  CHECK(hello.number == 3);
  CHECK(key.made(hello));
  CHECK_FALSE(other.made(hello));
  for (std::size_t at = 4; at < bytes.size(); ++at) {
    Bytes changed = bytes;
    changed[at] ^= 1;
    CHECK_FALSE(key.made(ParallelHello::parse(changed)));
  }
}

TEST_CASE(
    "a handshake does not begin as a hello, and gives both sides one parallel connection key") {
  Random random(kSeed);
  const Secret psk = random_secret(random);
  Pair pair(config_with(random, psk), config_with(random, psk), random);
  pair.run();
  CHECK_FALSE(ParallelHello::begins(pair.wire.front()));
  const Session ours = pair.initiator.take_session(), theirs = pair.responder.take_session();
  CHECK(ours.parallel_connections == theirs.parallel_connections);
  CHECK_FALSE(ours.parallel_connections == Secret());
}
