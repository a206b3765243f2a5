// What becomes of a download, as its owner sees it.
#include "node/download.h"

#include <future>

#include "content/blob.h"
#include "tests/content/memory_content.h"
#include "tests/node/honest_side.h"

using namespace p2p;
using namespace p2p::test;

TEST_CASE("a download that was refused is not given up while its store is opened") {
  const Content content(1024 * 1024);
  const Seeder honest(content);
  net::Loop loop;
  net::TransportConfig transport;
  transport.keys = KeyPair::random();
  net::Node node(loop, std::move(transport));
  REQUIRE(node.transport().listen(any_port()).has_value());
  std::promise<void> may_open;
  net::DownloadConfig config;
  config.link = content.link({honest.where()});
  config.psk = Secret::random();
  config.tracker_psk = open_tracker_key();
  config.output = content.folder / "got";
  config.prepare = [opening = may_open.get_future().share()] {
    opening.wait();
    return Status();
  };
  net::DownloadHandlers handlers;
  std::unique_ptr<net::Download> download;
  std::optional<Error> verdict;
  int looked_at = 0;
  handlers.on_tick = [&] {
    const auto& announcers = download->swarm().announcers();
    const bool refused = std::any_of(announcers.begin(), announcers.end(),
                                     [](const auto& each) { return each.any_refused(); });
    if (!refused || ++looked_at < 2) return;
    verdict = download->verdict(Duration::zero(), Time{}, net::Loop::now(), true);
    may_open.set_value();
    download->cancel({ErrorCode::kInterrupted, "seen"});
  };
  bool ended = false;
  handlers.on_end = [&](const Status&) {
    CHECK_FALSE(std::exchange(ended, true));
    loop.stop();
  };
  download = std::make_unique<net::Download>(node, std::move(config), std::move(handlers));
  download->start(content.encoded);
  loop.run();
  CHECK(looked_at == 2);
  CHECK_FALSE(verdict.has_value());
}

namespace {

// A node with one download, which keeps serving while the loop runs.
struct Host {
  net::Node node;
  net::DownloadConfig config;
  net::DownloadHandlers handlers;
  std::optional<net::Download> download;

  Host(net::Loop& loop, const Content& content, std::vector<Endpoint> peers)
      : node(loop, net::transport_config({})) {
    REQUIRE(node.transport().listen(any_port()).has_value());
    config.link = content.link(std::move(peers));
    config.psk = content.secret;
    config.tracker_psk = open_tracker_key();
    config.output = content.folder / "got";
  }
  void select(ChunkIndex first, ChunkIndex end) {
    config.select = [first, end](const Manifest& manifest) {
      Bitfield chunks(manifest.layout().chunk_count());
      for (ChunkIndex i = first; i < end; ++i) chunks.set(i);
      return chunks;
    };
  }
  // Offers a version that differs in one byte of chunk 1.
  std::shared_ptr<MemoryContent> offer_older(const Content& content) {
    auto older = std::make_shared<MemoryContent>(std::string(text_of(content.bytes)));
    older->text()[kMinChunkBytes + kMinChunkBytes / 2] ^= 1;
    config.older = [older] {
      return Result(
          std::make_unique<OldContents>(std::vector<OldSource>{{older->layout(), older}}));
    };
    return older;
  }
  Status run() {
    Status outcome;
    handlers.on_end = [&](const Status& status) {
      outcome = status;
      node.loop().stop();
    };
    download.emplace(node, config, handlers);
    download->start();
    node.loop().run();
    return outcome;
  }
  std::uint64_t fetched() const { return download->progress().bytes_fetched; }
};

constexpr std::uint64_t kChunk = kMinChunkBytes;

}  // namespace

TEST_CASE("selections add up in one partial folder, are served, and commit when complete") {
  const Content content(16 * kChunk);
  const Seeder seeder(content);
  for (const ChunkIndex end : {0u, 4u, 8u}) {
    net::Loop loop;
    Host host(loop, content, {seeder.where()});
    host.select(end == 8 ? 3 : 0, end);
    REQUIRE(host.run().has_value());
    CHECK(host.fetched() == (end == 0 ? 0 : 4 * kChunk));
    CHECK(host.download->leaves_partial());
    CHECK_FALSE(std::filesystem::exists(content.folder / "got"));
    if (end < 8) continue;

    Host peer(loop, content, {host.node.transport().local()});
    peer.config.output = content.folder / "other";
    peer.select(0, 8);
    REQUIRE(peer.run().has_value());
    CHECK(peer.fetched() == 8 * kChunk);
  }
  net::Loop loop;
  Host host(loop, content, {seeder.where()});
  host.select(8, 16);
  REQUIRE(host.run().has_value());
  CHECK(host.fetched() == 8 * kChunk);
  CHECK_FALSE(host.download->leaves_partial());
  CHECK(read_file(content.folder / "got") == content.bytes);
}

TEST_CASE("a selection reuses an older version") {
  const Content content(16 * kChunk);
  const Seeder seeder(content);
  net::Loop loop;
  Host host(loop, content, {seeder.where()});
  host.select(0, 4);
  host.offer_older(content);
  REQUIRE(host.run().has_value());
  CHECK(host.fetched() < kChunk);
  CHECK(host.download->swarm().session().swarm().have().count() == 4);
}

TEST_CASE("a chunk is fetched whole if its older version becomes unreadable") {
  const Content content(16 * kChunk);
  const Seeder seeder(content);
  net::Loop loop;
  Host host(loop, content, {seeder.where()});
  host.handlers.on_open = [older = host.offer_older(content)](const auto&, const Bitfield&) {
    older->fail();
  };
  REQUIRE(host.run().has_value());
  CHECK(host.fetched() > kChunk);
  CHECK(host.fetched() < 2 * kChunk);
  CHECK(read_file(content.folder / "got") == content.bytes);
}

TEST_CASE("a resumed blob is checked against its SHA-256, and discarded on a mismatch") {
  const Content content(kChunk);
  const bool is_stale = GENERATE(false, true);
  {
    const Bytes stored = is_stale ? Bytes(kChunk, 1) : content.bytes;
    const auto proofs = std::make_shared<ChunkProofs>(content.id, 1);
    const auto store = Store::open(std::make_shared<const Manifest>(blob_manifest(kChunk)),
                                   content.id, content.folder / "got", {.proofs = proofs});
    proofs->vouch(0, chunk_digest(stored));
    REQUIRE((store && (*store)->write_chunk(0, stored)));
  }
  Sha256Hasher hasher;
  hasher.update(content.bytes);
  net::Loop loop;
  Host host(loop, content, {});
  const origin::Listing listing{.objects = {{"", {kChunk}, hasher.finish()}}};
  host.config.blob = {std::make_shared<const origin::Listing>(listing),
                      std::make_shared<const Manifest>(blob_manifest(kChunk))};
  CHECK(host.run().has_value() == !is_stale);
  CHECK(host.download->may_have_resumed_bad_data() == is_stale);
  CHECK(std::filesystem::exists(content.folder / "got") == !is_stale);
  CHECK_FALSE(std::filesystem::exists(content.folder / ".got.p2p-partial"));
}
