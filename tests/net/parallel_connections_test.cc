// Chunks and messages over several TCP connections: each connection here counts as held back by its
// path from the first chunk on.
#include "net/connection/parallel_connections.h"

#include <algorithm>
#include <catch2/catch.hpp>
#include <functional>

#include "net/transport/transport.h"
#include "tests/net/chunk_sender.h"

using namespace p2p;
using namespace p2p::net;
using namespace p2p::test;

namespace {

struct MemoryDisk : NoDisk {
  explicit MemoryDisk(const std::vector<Bytes>& all) : chunks(all) {}
  Status read(ChunkIndex chunk, std::uint32_t offset, MutableBytes to) const override {
    std::copy_n(chunks[chunk].begin() + offset, to.size(), to.begin());
    return {};
  }
  const std::vector<Bytes>& chunks;
};

// A seeder, who answers each request, and a fetcher. Either may have dialled.
struct Swarm {
  static constexpr std::size_t kChunks = 60;

  Loop loop;
  Secret psk = Secret::random();
  RandomChunks content{kChunks, 256 * 1024};
  std::shared_ptr<const ContentIo> seeds =
      content_io(content.io->layout, content.io->manifest->chunk_hashes,
                 std::make_shared<MemoryDisk>(content.chunks), false);
  std::vector<Event> heard;  // by the fetcher
  std::vector<ChunkIndex> asked;
  std::size_t handed_over = 0;
  std::function<void()> check = [] {};
  ConnectionId to_fetcher = 0, to_seeder = 0;
  const unsigned lanes =
      GENERATE(0u, 2u);  // with two, a parallel connection may come in on the other
  Transport seeder{loop, config(), [this](const Event& event) { on_seeder(event); }};
  Transport fetcher{loop, config(), [this](const Event& event) { on_fetcher(event); }};

  TransportConfig config() const {
    TransportConfig config;
    config.accepted_psks = {psk};
    config.lanes = lanes;
    config.paths_hold_back = true;
    return config;
  }

  explicit Swarm(bool seeder_dials) {
    const Endpoint any = *Endpoint::parse("127.0.0.1:0");
    Transport& dialled = seeder_dials ? fetcher : seeder;
    REQUIRE(dialled.listen(any).has_value());
    (seeder_dials ? seeder : fetcher).dial(dialled.local(), psk);
    run_until([this] { return to_fetcher != 0 && to_seeder != 0; });
  }
  void run_until(const std::function<bool()>& done) {
    check = [this, done] {
      if (done()) loop.stop();
    };
    if (!done()) loop.run();
  }

  void note_handover(const Event& event) {
    const auto* closed = std::get_if<Closed>(&event.what);
    if (closed && closed->why.message == "it belongs to another connection") ++handed_over;
  }
  void on_seeder(const Event& event) {
    note_handover(event);
    if (std::holds_alternative<net::Opened>(event.what)) {
      to_fetcher = event.connection;
      seeder.attach(to_fetcher, seeds);
    } else if (const auto* received = std::get_if<Received>(&event.what)) {
      const auto& message = std::get<peer::Message>(received->message);
      if (const auto* request = std::get_if<peer::Request>(&message)) {
        // Messages keep their place among the chunks.
        seeder.send(to_fetcher, peer::Message(peer::Have{{request->chunk}}));
        seeder.send_chunk(to_fetcher, request->chunk);
      }
    }
    check();
  }
  void on_fetcher(const Event& event) {
    note_handover(event);
    if (std::holds_alternative<net::Opened>(event.what)) {
      to_seeder = event.connection;
      fetcher.attach(to_seeder, content.io);
    }
    if (event.connection == to_seeder) heard.push_back(event);
    check();
  }

  // One after another, a few at a time, as a swarm does it.
  void fetch_all() {
    fetcher.send(to_seeder, peer::Message(peer::Join{}));
    seeder.send(to_fetcher, peer::Message(peer::Join{}));
    run_until([this] {
      while (asked.size() < kChunks && asked.size() < verified() + 4) {
        asked.push_back(static_cast<ChunkIndex>(asked.size()));
        fetcher.send(to_seeder, peer::Message(peer::Request{asked.back()}));
      }
      return verified() == kChunks || count<Closed>() > 0;
    });
  }
  template <typename T>
  std::size_t count() const {
    return static_cast<std::size_t>(std::count_if(heard.begin(), heard.end(), [](const Event& e) {
      return std::holds_alternative<T>(e.what);
    }));
  }
  std::size_t verified() const { return count<ChunkVerified>(); }
  // The chunks that the seeder's messages named, in the order in which they came.
  std::vector<ChunkIndex> told() const {
    std::vector<ChunkIndex> chunks;
    for (const Event& event : heard)
      if (const auto* received = std::get_if<Received>(&event.what))
        if (const auto* have = std::get_if<peer::Have>(&std::get<peer::Message>(received->message)))
          chunks.push_back(have->chunks.front());
    return chunks;
  }
};

}  // namespace

TEST_CASE(
    "chunks and messages come whole and in order over parallel connections, whoever dialled") {
  for (const bool seeder_dials : {false, true}) {
    CAPTURE(seeder_dials);
    Swarm swarm(seeder_dials);
    swarm.fetch_all();
    CHECK(swarm.verified() == Swarm::kChunks);
    CHECK(swarm.count<ChunkCorrupt>() == 0);
    CHECK(swarm.told() == swarm.asked);
    CHECK(swarm.handed_over >= ParallelCount::kFirst);
    // What is said last comes before the end, on whichever parallel connection.
    swarm.seeder.send(swarm.to_fetcher, peer::Message(peer::Bye{peer::ByeReason::kStopping, ""}));
    swarm.seeder.close(swarm.to_fetcher);
    swarm.run_until([&] { return swarm.count<Closed>() > 0; });
    const auto& last = swarm.heard[swarm.heard.size() - 2];
    REQUIRE(std::holds_alternative<Received>(last.what));
    CHECK(std::holds_alternative<peer::Bye>(
        std::get<peer::Message>(std::get<Received>(last.what).message)));
  }
}

TEST_CASE("a fetcher may leave in the middle of what comes over parallel connections") {
  Swarm swarm(false);
  swarm.fetcher.send(swarm.to_seeder, peer::Message(peer::Join{}));
  swarm.seeder.send(swarm.to_fetcher, peer::Message(peer::Join{}));
  for (ChunkIndex chunk = 0; chunk < Swarm::kChunks; ++chunk)
    swarm.fetcher.send(swarm.to_seeder, peer::Message(peer::Request{chunk}));
  swarm.run_until([&] { return swarm.handed_over >= 4 && swarm.verified() >= 5; });
  swarm.fetcher.close(swarm.to_seeder);
  swarm.run_until([&] { return swarm.count<Closed>() > 0; });
}

TEST_CASE("a hello that nobody expects is closed, and harms nobody") {
  Swarm swarm(false);
  const ParallelKey stranger(Secret::random());
  Socket socket = Socket::dial(swarm.seeder.local());
  REQUIRE(socket.send(stranger.hello(0)));
  swarm.run_until([&] { return swarm.handed_over == 1; });
  swarm.fetch_all();
  CHECK(swarm.verified() == Swarm::kChunks);
}
