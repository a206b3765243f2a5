// The memory that fragments may take while they wait for an earlier one.
#include <sys/socket.h>

#include <catch2/catch.hpp>
#include <vector>

#include "net/connection/parallel_connections.h"
#include "net/transport/lane.h"
#include "os/rooted.h"

using namespace p2p;
using namespace p2p::net;

namespace {

class Reassembly : public ParallelUser {
 public:
  virtual ~Reassembly() { parallel_connections.close(); }

  // The sender's end of a new parallel connection.
  Fd connect() {
    int ends[2];
    REQUIRE(socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, ends) == 0);
    parallel_connections.add(ParallelHello::parse(ParallelKey(secret).hello(connections++)),
                             ends[0]);
    return Fd(ends[1]);
  }

  // Returns the bytes that were left when the receiver stopped reading.
  ByteView feed(const Fd& socket, ByteView bytes) {
    for (std::size_t before = received + 1; std::exchange(before, received) != received;) {
      if (const ssize_t sent = send(socket.get(), bytes.data(), bytes.size(), MSG_NOSIGNAL);
          sent > 0)
        bytes = bytes.subspan(static_cast<std::size_t>(sent));
      uv_run(loop.raw(), UV_RUN_NOWAIT);
    }
    return bytes;
  }

  static Bytes fragments(std::uint64_t first, std::size_t count, std::size_t length) {
    Bytes wire(count * (kFragmentHeadBytes + length));
    for (std::size_t i = 0; i < count; ++i)
      put_fragment_head(&wire[i * (kFragmentHeadBytes + length)], first + i, length);
    return wire;
  }

  void on_parallel_free() override {}
  void on_fragments(std::size_t bytes) override { received += bytes; }
  void on_held_back() override {}
  void on_parallel_ended() override {}
  void on_parallel_lost(Error why) override { FAIL_CHECK(why.message); }

  static LaneConfig config() {
    LaneConfig config;
    config.parallel_connections = std::make_shared<ParallelPool>(ParallelConnections::kMost);
    return config;
  }

  Secret secret = Secret::random();
  Loop loop;
  EventQueue events{[] {}};
  Lane lane{config(), events, &loop};
  ParallelConnections parallel_connections{lane, secret, {}, *this};
  std::uint8_t connections = 0;
  std::size_t received = 0;
};

}  // namespace

TEST_CASE_METHOD(Reassembly, "one-byte fragments count with their bookkeeping") {
  constexpr std::size_t kCount = 100'000;
  constexpr std::size_t kHeapBytesOfEach = 100;  // a map node and the smallest allocation
  const Fd early = connect(), late = connect();
  const Bytes wire = fragments(1, kCount, 1);
  const ByteView rest = feed(early, wire);
  CHECK(received / (kFragmentHeadBytes + 1) * kHeapBytesOfEach <=
        ParallelConnections::kMostHeldBytes);

  feed(late, fragments(0, 1, 1));
  std::size_t taken = 0;
  while (parallel_connections.take()) ++taken;
  feed(early, rest);
  while (parallel_connections.take()) ++taken;
  CHECK(taken == kCount + 1);
  CHECK(lane.parallel_connections()->hold(ParallelPool::kMostHeldBytes));
  CHECK_FALSE(lane.parallel_connections()->hold(1));
}

TEST_CASE_METHOD(Reassembly, "only one fragment may exceed the cap by claiming to be the next") {
  Bytes unfinished = fragments(0, 1, kMaxFragmentBytes);
  unfinished.pop_back();
  std::vector<Fd> sockets(8);
  for (Fd& socket : sockets) feed(socket = connect(), unfinished);
  CHECK(received >= unfinished.size());
  CHECK(received <= ParallelConnections::kMostHeldBytes + kMaxFragmentBytes);
}
