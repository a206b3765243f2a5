#include "agent/read_channel.h"

#include <sys/socket.h>

#include <catch2/catch.hpp>
#include <deque>

#include "base/random.h"
#include "net/sockets/line_client.h"
#include "tests/content/memory_content.h"
#include "tests/engine/reads.h"

using namespace p2p;
using namespace p2p::agent;
using engine::test::HeldReads;
using engine::test::StartedRead;
using p2p::test::MemoryContent;

namespace {

struct Sockets {
  Sockets() {
    int ends[2];
    REQUIRE(socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) == 0);
    client_end = Fd(ends[0]);
    server_end = Fd(ends[1]);
  }
  Fd client_end, server_end;
};

struct Served : Sockets {
  std::shared_ptr<HeldReads> source = std::make_shared<HeldReads>();
  std::optional<ReadServer> server{std::in_place, std::move(server_end), source};
};

std::string request_frame(std::uint64_t read, std::uint64_t offset, std::size_t bytes) {
  Bytes frame(20);
  put_u64(frame.data(), read);
  put_u64(frame.data() + 8, offset);
  put_u32(frame.data() + 16, static_cast<std::uint32_t>(bytes));
  return std::string(text_of(frame));
}

std::string response_header(std::uint64_t read, std::size_t bytes) {
  Bytes header(13);
  put_u64(header.data(), read);
  put_u32(header.data() + 9, static_cast<std::uint32_t>(bytes));
  return std::string(text_of(header));
}

std::string read_until_closed(const Fd& socket) {
  std::string all;
  char block[4096];
  for (ssize_t count = 0; (count = recv(socket.get(), block, sizeof block, 0)) > 0;)
    all.append(block, static_cast<std::size_t>(count));
  return all;
}

std::string random_text(Random& random, std::size_t bytes) {
  std::string text(bytes, '\0');
  for (char& byte : text) byte = static_cast<char>(random.next());
  return text;
}

std::string garbled(Random& random, std::string frames) {
  for (std::uint64_t changes = 1 + random.below(4); changes > 0; --changes)
    frames[random.below(frames.size())] = static_cast<char>(random.next());
  frames.resize(frames.size() - random.below(frames.size() / 2));
  return frames + random_text(random, random.below(40));
}

}  // namespace

TEST_CASE_METHOD(Served, "a read channel carries bytes and errors in any order") {
  ReadClient client(std::move(client_end));
  const StartedRead first(client, 0, 3), second(client, 3, 4), third(client, 7, 5);
  source->answer(third, Error{ErrorCode::kDiskFull, "no room"});
  source->answer(second, bytes_of("data"));
  CHECK(second.text() == "data");
  CHECK(third.error().code == ErrorCode::kDiskFull);
  CHECK(third.error().message == "no room");
  CHECK_FALSE(first.has_ended());
  source->answer(first, bytes_of("too long"));
  CHECK(first.error().code == ErrorCode::kMalformed);
}

TEST_CASE_METHOD(Served,
                 "cancelled reads, and those of a closed channel, are cancelled at the source") {
  ReadClient client(std::move(client_end));
  const StartedRead cancelled(client, 0, 1), waiting(client, 1, 1);
  source->wait_for_count(2);
  client.cancel(cancelled.number());
  source->wait_for_count(1);
  SECTION("the server ends") { server.reset(); }
  SECTION("the client ends") { client.close(); }
  source->wait_for_count(0);
  CHECK(waiting.error().code == ErrorCode::kInterrupted);
  CHECK(StartedRead(client, 0, 1).error().code == ErrorCode::kInterrupted);
}

TEST_CASE_METHOD(Served, "a read client with a timeout gives up on a silent server") {
  ReadClient client(std::move(client_end), std::chrono::milliseconds(5));
  CHECK(StartedRead(client, 0, 1).error().code == ErrorCode::kInterrupted);
}

TEST_CASE_METHOD(Served, "a read client keeps to kMaxReadBytes and kMaxPendingReads") {
  ReadClient client(std::move(client_end));
  CHECK(StartedRead(client, 0, kMaxReadBytes + 1).error().code == ErrorCode::kLimit);
  std::deque<StartedRead> reads;
  while (reads.size() < kMaxPendingReads) reads.emplace_back(client, 0, kMaxReadBytes);
  CHECK(StartedRead(client, 0, 1).error().code == ErrorCode::kLimit);
  source->answer(reads.back(), ByteView(Bytes(kMaxReadBytes)));
  CHECK(reads.back().text().size() == kMaxReadBytes);
  reads.emplace_back(client, 0, 1);
  source->wait_for_count(kMaxPendingReads);
}

TEST_CASE_METHOD(Served, "a read server disconnects a client that exceeds a limit") {
  SECTION("kMaxReadBytes") {
    REQUIRE(net::send_all(client_end, request_frame(0, 0, kMaxReadBytes + 1)));
  }
  SECTION("kMaxPendingReads") {
    for (std::size_t i = 0; i <= kMaxPendingReads; ++i)
      REQUIRE(net::send_all(client_end, request_frame(i, 0, 1)));
  }
  CHECK(read_until_closed(client_end).empty());
  source->wait_for_count(0);
}

TEST_CASE_METHOD(Sockets, "a response above kMaxReadBytes ends the channel") {
  ReadClient client(std::move(client_end));
  const StartedRead read(client, 0, 1);
  REQUIRE(net::send_all(server_end, response_header(read.number(), kMaxReadBytes + 1)));
  CHECK(read.error().code == ErrorCode::kInterrupted);
}

TEST_CASE_METHOD(Sockets, "a greeting is taken up to its limit, and a refusal is no greeting") {
  REQUIRE(send_greeting(server_end, bytes_of("hello")));
  CHECK(text_of(receive_greeting(client_end, 5).value()) == "hello");
  SECTION("too long") {
    REQUIRE(send_greeting(server_end, bytes_of("hello")));
    CHECK_FALSE(receive_greeting(client_end, 4).has_value());
  }
  SECTION("a refusal") {
    REQUIRE(net::send_all(server_end, R"({"event":"error"})"));
    CHECK_FALSE(receive_greeting(client_end, kMaxManifestBytes).has_value());
  }
}

TEST_CASE("a read server answers garbled requests with well-formed responses") {
  Random random(1);
  const auto content = std::make_shared<MemoryContent>(random_text(random, 1000));
  std::size_t served = 0, refused = 0;
  for (int round = 0; round < 300; ++round) {
    CAPTURE(round);
    Sockets sockets;
    std::string requests;
    for (std::uint64_t i = 0; i < 6; ++i) requests += request_frame(i, random.below(900), 100);
    REQUIRE(net::send_all(sockets.client_end, garbled(random, requests)));
    shutdown(sockets.client_end.get(), SHUT_WR);
    const ReadServer server(std::move(sockets.server_end),
                            join_older({{content->layout(), content}}).bytes);
    const std::string responses = read_until_closed(sockets.client_end);
    for (ByteView rest = bytes_of(responses); !rest.empty();) {
      REQUIRE(rest.size() >= 13);
      const std::size_t bytes = get_u32(rest.data() + 9);
      REQUIRE(rest.size() >= 13 + bytes);
      ++(rest[8] == 0 ? served : refused);
      if (rest[8] == 0)
        CHECK(content->text().find(text_of(rest.subspan(13, bytes))) != std::string::npos);
      rest = rest.subspan(13 + bytes);
    }
  }
  CHECK(served > 0);
  CHECK(refused > 0);
}

TEST_CASE("garbled responses end each read once, with its length or an error") {
  Random random(2);
  std::size_t served = 0, failed = 0;
  for (int round = 0; round < 300; ++round) {
    CAPTURE(round);
    Sockets sockets;
    ReadClient client(std::move(sockets.client_end));
    std::deque<StartedRead> reads;
    std::string responses;
    while (reads.size() < 6)
      responses.append(response_header(reads.emplace_back(client, 0, 4).number(), 4))
          .append("data");
    REQUIRE(net::send_all(sockets.server_end, garbled(random, responses + responses)));
    shutdown(sockets.server_end.get(), SHUT_WR);
    for (const StartedRead& read : reads) {
      ++(read.result() ? served : failed);
      if (read.result()) CHECK(read.text().size() == 4);
    }
  }
  CHECK(served > 0);
  CHECK(failed > 0);
}

TEST_CASE_METHOD(Sockets, "older versions are read across a channel") {
  Random random(3);
  const std::vector contents = {
      std::make_shared<MemoryContent>(random_text(random, kMinChunkBytes + 7)),
      std::make_shared<MemoryContent>(""),
      std::make_shared<MemoryContent>(random_text(random, 5 * kMinChunkBytes), 2 * kMinChunkBytes)};
  std::vector<OldSource> local;
  std::vector<Layout> layouts;
  for (const auto& content : contents) {
    local.push_back({content->layout(), content});
    layouts.push_back(content->layout());
  }
  Manifest listing{.name = "older", .entries = {{.size_bytes = layouts[0].total_bytes}}};
  listing.chunk_hashes.resize(layouts[0].chunk_count());
  local[0].listing = local[2].listing = std::make_shared<const Manifest>(listing);
  const JoinedVersions joined = join_older(local);
  const ReadServer server(std::move(server_end), joined.bytes);
  const auto client = std::make_shared<ReadClient>(std::move(client_end));
  const std::vector<OldSource> remote = split_older(client, joined.sizes);
  REQUIRE(remote.size() == contents.size());
  CHECK((remote[0].listing && *remote[0].listing == listing));
  CHECK_FALSE((remote[1].listing || remote[2].listing));  // absent, and of another size
  for (std::size_t i = 0; i < remote.size(); ++i)
    for (ChunkIndex chunk = 0; chunk < layouts[i].chunk_count(); ++chunk)
      for (const std::uint32_t offset : {0u, 3u}) {
        Bytes out(layouts[i].length_of(chunk) - offset);
        REQUIRE(remote[i].reader->read(chunk, offset, out).has_value());
        CHECK((text_of(out) ==
               contents[i]->text().substr(layouts[i].offset_of(chunk) + offset, out.size())));
      }
  // Across two versions, and past the end.
  for (const std::uint32_t offset : {kMinChunkBytes + 6, 7 * kMinChunkBytes})
    CHECK(StartedRead(*client, offset, 2).error().code == ErrorCode::kUsage);

  Bytes out(1);
  contents[0]->fail();
  CHECK(remote[0].reader->read(0, 0, out).error().code == ErrorCode::kIo);
  client->close();
  CHECK(remote[2].reader->read(0, 0, out).error().code == ErrorCode::kIo);
}
