// The limits of a tracker's queues for a redis server that does not keep up.
#include <catch2/catch.hpp>
#include <optional>

#include "node/server/redis/connection.h"
#include "node/server/redis/read_queue.h"
#include "node/server/redis/record_store.h"

using namespace p2p;
using namespace p2p::net;
using namespace p2p::redis;

TEST_CASE("a connection whose backlog passes the cap is lost, but not within the call") {
  Loop loop;
  std::optional<Error> lost;
  RedisConnection::Handlers handlers;
  handlers.on_lost = [&](const Error& why) {
    lost = why;
    loop.stop();
  };
  const auto connection = std::make_shared<RedisConnection>(loop, StoreAddress(), handlers, 10'000);
  for (int i = 0; i < 1000; ++i) connection->call({"PING"}, [](const redisReply&) {});
  CHECK(connection->unanswered() < 100);
  CHECK_FALSE(lost);
  loop.run();
  CHECK(lost.value().code == ErrorCode::kLimit);
}

TEST_CASE("names that come and go do not pile up while the server is silent") {
  Loop loop;
  tracker::Owner owner({}, Random(1), Time());
  const auto silent =
      std::make_shared<RedisConnection>(loop, StoreAddress(), RedisConnection::Handlers());
  silent->close();
  RecordStore store(owner, 0, [] {});
  store.begin(silent, silent);
  for (std::uint64_t i = 0; i < kMaxRecordsToRead + 2 * kMaxRecordsRead; ++i) {
    SwarmId name;
    put_u64(name.bytes.data(), i);
    store.read(name);
  }
  CHECK(store.waiting() > 0);
  CHECK(store.waiting() <= kMaxRecordsToRead);
}

TEST_CASE("a read queue has each id once, in order of arrival") {
  ReadQueue queue;
  for (const std::uint8_t id : Bytes{3, 1, 3, 2}) queue.push(SwarmId{{id}});
  queue.erase(SwarmId{{1}});
  queue.erase(SwarmId{{9}});
  CHECK(queue.pop() == SwarmId{{3}});
  CHECK(queue.pop() == SwarmId{{2}});
  CHECK(queue.empty());
}
