// A Download without a Transfer, from an honest seeder into a cache.
#include "engine/download/download.h"

#include <future>

#include "content/blob.h"
#include "engine/access.h"
#include "engine/cache/cache.h"
#include "engine/cache/evictor.h"
#include "engine/contents.h"
#include "engine/network.h"
#include "engine/notes.h"
#include "engine/url/sync/check_notes.h"
#include "tests/content/memory_content.h"
#include "tests/engine/hosts.h"
#include "tests/node/honest_side.h"

using namespace p2p;
using namespace p2p::test;
using engine::Download;
using engine::test::run_until;
using Ending = Download::Outcome::Kind;

namespace {

constexpr std::uint64_t kChunk = kMinChunkBytes;
constexpr std::size_t kSize = 4'000'000;

// A store beside which an earlier download has left these versions.
struct StoreWithOlder : DownloadStore {
  StoreWithOlder(std::unique_ptr<DownloadStore> opened, OpenOldSources versions)
      : store(std::move(opened)), older(std::move(versions)) {}

  OpenOldSources earlier_version() const override { return older; }
  const Bitfield& resumed() const override { return store->resumed(); }
  const Bitfield& zeros() const override { return store->zeros(); }
  const std::filesystem::path& target() const override { return store->target(); }
  const MountPoint& mount() const override { return store->mount(); }
  Status checkpoint(const Bitfield& verified) override { return store->checkpoint(verified); }
  Status commit() override { return store->commit(); }
  Status discard() override { return store->discard(); }
  Status forget(const Bitfield& chunks) override { return store->forget(chunks); }
  Status write_chunk(ChunkIndex chunk, ByteView bytes) override {
    return store->write_chunk(chunk, bytes);
  }
  Status read(ChunkIndex chunk, std::uint32_t offset, MutableBytes out) const override {
    return store->read(chunk, offset, out);
  }

  std::unique_ptr<DownloadStore> store;
  OpenOldSources older;
};

// Opens its store only once the test says so.
struct GatedCache : engine::Cache {
  using Cache::Cache;
  engine::OpenStore opener(const engine::CacheEntry& entry, engine::Resume resume) const override {
    return [open = Cache::opener(entry, resume), wait = gate, left = older](auto manifest,
                                                                            auto options) {
      if (wait.valid()) wait.wait();
      auto store = open(manifest, options);
      if (store && left) *store = std::make_unique<StoreWithOlder>(std::move(*store), left);
      return store;
    };
  }
  std::shared_future<void> gate;
  OpenOldSources older;
};

// The parts of an engine that one download needs. It keeps serving while the loop runs.
struct OneDownload {
  OneDownload(net::Loop& its_loop, const Link& link, const std::filesystem::path& store)
      : loop(its_loop),
        network(loop, {.listen = any_port()}),
        cache(std::make_shared<GatedCache>(loop, engine::Catalog::open(store).value(), false)),
        context{.loop = loop, .network = network, .cache = cache},
        edit(link.content, {}, std::bind_front(&engine::Storage::save, cache)),
        consumers(
            entry, [] {}, [this] { loop.post(lifetime.guard([this] { download->update(); })); }),
        request{link} {
    context.check_notes = &check_notes;
    context.evictor = &evictor;
    REQUIRE(network.start(false).has_value());
    engine::EntryRecord record{.seeders = link.seeders};
    engine::set_access(record, link, network);
    edit.set_access(record);
  }
  // Offers a version that differs in one byte of chunk 1.
  std::shared_ptr<MemoryContent> offer_older(const Content& content) {
    auto older = std::make_shared<MemoryContent>(std::string(text_of(content.bytes)));
    older->text()[kChunk + kChunk / 2] ^= 1;
    request.older = [older] { return std::vector<OldSource>{{older->layout(), older}}; };
    return older;
  }
  void start(engine::Events events = {}) {
    const auto consumer = std::make_shared<engine::Consumer>(loop, request, std::move(events));
    consumer->notes = attempt;
    handle = consumer->make_handle();
    consumers.add(consumer);
    download.emplace(context, *cache, edit, consumers, nullptr, blob.get(), engine::Resume::kVerify,
                     nullptr, [this](const Download::Outcome& ended) {
                       CHECK_FALSE(outcome.has_value());
                       outcome = ended;
                     });
  }
  Ending run() {
    if (!download) start();
    run_until(loop, [this] { return outcome.has_value(); });
    UNSCOPED_INFO(outcome->error.message);
    return outcome->kind;
  }
  std::uint64_t fetched() const { return download->progress().bytes_fetched; }
  std::filesystem::path data() const { return cache->data_of(entry.record); }

  net::Loop& loop;
  engine::Network network;
  std::shared_ptr<GatedCache> cache;
  engine::Context context;
  engine::Contents contents{context};
  engine::Evictor evictor{loop, contents, *cache, {}, nullptr};
  engine::Notes notes{context, contents};
  engine::CheckNotes check_notes{context, contents, notes};
  engine::EntryEditor edit;
  const engine::CacheEntry& entry = edit.entry();
  engine::Consumers consumers;
  engine::Request request;
  engine::AttemptNotes attempt;
  std::unique_ptr<engine::BlobFetch> blob;
  std::unique_ptr<engine::Handle> handle;
  std::optional<Download::Outcome> outcome;
  std::optional<Download> download;
  net::Lifetime lifetime;
};

// The content with three more bytes in front, a few changed, and some left out.
std::string older_text(const Content& content) {
  std::string text = "odd" + std::string(text_of(content.bytes));
  for (std::size_t at : {100'000u, 1'500'000u, 1'500'900u, 3'100'000u}) text[at] ^= 1;
  text.erase(2'000'000, 5'001);
  return text;
}

struct OptionalOutcome {
  engine::FetchProgress progress;
  std::uint64_t outline_bytes = 0;
};

// As an agent fetches beside the older versions that it has guessed.
OptionalOutcome fetched_beside(const Content& content, const Seeder& seeder,
                               const std::vector<std::shared_ptr<MemoryContent>>& olders) {
  const TempFolder folder;
  net::Loop loop;
  OneDownload host(loop, content.link({seeder.where()}), folder / "store");
  host.cache->older = [olders] {
    std::vector<OldSource> sources;
    sources.reserve(olders.size());
    for (const auto& older : olders) sources.push_back({older->layout(), older});
    return sources;
  };
  REQUIRE(host.run() == Ending::kComplete);
  CHECK(read_file(host.data()) == content.bytes);
  return {host.download->progress(), host.download->swarm().session().core().outline_bytes()};
}

}  // namespace

TEST_CASE("a download that was refused is not given up while its store is opened") {
  const Content content(1024 * 1024);
  const Seeder honest(content);
  Link link = content.link({honest.where()});
  link.secret = Secret::random();
  net::Loop loop;
  OneDownload host(loop, link, content.folder / "store");
  std::promise<void> may_open;
  host.cache->gate = may_open.get_future().share();
  host.edit.set_manifest(content.manifest, false);
  int ticks_since_refusal = 0;
  host.start({.on_progress = [&](const engine::FetchProgress&) {
    ticks_since_refusal += std::ranges::any_of(host.download->swarm().announcers(),
                                               &node::AnnounceClient::any_refused);
  }});
  run_until(loop, [&] {
    return ticks_since_refusal >= 2 || !host.consumers.any(&engine::Consumer::is_waiting);
  });
  CHECK(host.consumers.any(&engine::Consumer::is_waiting));
  may_open.set_value();
  CHECK(host.run() == Ending::kCancelled);
  CHECK(host.outcome->error.code == ErrorCode::kRefused);
}

TEST_CASE("selections add up in one partial folder, are served, and commit when complete") {
  const Content content(16 * kChunk);
  const Seeder seeder(content);
  for (const ChunkIndex end : {0u, 4u, 8u}) {
    net::Loop loop;
    OneDownload host(loop, content.link({seeder.where()}), content.folder / "store");
    host.attempt.chunk_ranges = {{end == 8 ? 3 : 0, end}};
    REQUIRE(host.run() == Ending::kPart);
    CHECK(host.fetched() == (end == 0 ? 0 : 4 * kChunk));
    CHECK_FALSE(std::filesystem::exists(host.data()));
    if (end < 8) continue;

    OneDownload peer(loop, content.link({host.network.node().transport().local()}),
                     content.folder / "other");
    peer.attempt.chunk_ranges = {{0, 8}};
    REQUIRE(peer.run() == Ending::kPart);
    CHECK(peer.fetched() == 8 * kChunk);
  }
  net::Loop loop;
  OneDownload host(loop, content.link({seeder.where()}), content.folder / "store");
  host.attempt.chunk_ranges = {{8, 16}};
  REQUIRE(host.run() == Ending::kComplete);
  CHECK(host.fetched() == 8 * kChunk);
  CHECK(read_file(host.data()) == content.bytes);
}

TEST_CASE("a selection reuses an older version") {
  const Content content(16 * kChunk);
  const Seeder seeder(content);
  net::Loop loop;
  OneDownload host(loop, content.link({seeder.where()}), content.folder / "store");
  host.attempt.chunk_ranges = {{0, 4}};
  host.offer_older(content);
  REQUIRE(host.run() == Ending::kPart);
  CHECK(host.fetched() < kChunk);
  CHECK(host.download->swarm().session().core().swarm().have().count() == 4);
}

TEST_CASE("a chunk is fetched whole if its older version becomes unreadable") {
  const Content content(16 * kChunk);
  const Seeder seeder(content);
  net::Loop loop;
  OneDownload host(loop, content.link({seeder.where()}), content.folder / "store");
  host.start({.on_open = [older = host.offer_older(content)] { older->fail(); }});
  REQUIRE(host.run() == Ending::kComplete);
  CHECK(host.fetched() > kChunk);
  CHECK(host.fetched() < 2 * kChunk);
  CHECK(read_file(host.data()) == content.bytes);
}

TEST_CASE("a resumed blob is checked against its SHA-256, and discarded on a mismatch") {
  const Content content(kChunk);
  const bool is_stale = GENERATE(false, true);
  net::Loop loop;
  OneDownload host(loop, content.link({}), content.folder / "store");
  const auto manifest = std::make_shared<const Manifest>(blob_manifest(kChunk));
  {
    const Bytes stored = is_stale ? Bytes(kChunk, 1) : content.bytes;
    const auto proofs = std::make_shared<ChunkProofs>(content.id, 1);
    const auto store =
        host.cache->opener(host.entry, engine::Resume::kNothing)(manifest, {.proofs = proofs});
    proofs->vouch(0, chunk_digest(stored));
    REQUIRE((store && (*store)->write_chunk(0, stored)));
  }
  const Sha256 digest = sha256_of(content.bytes);
  const origin::Listing listing{.objects = {{"", {kChunk}, digest}}};
  engine::Left blob{host.entry.record};
  blob.record.kind = engine::StoredBlob{digest};
  host.edit.load(blob, false, 0);
  host.blob = std::make_unique<engine::BlobFetch>(
      host.context, engine::BlobConfig{std::make_shared<const origin::Listing>(listing), manifest},
      host.entry);
  CHECK(host.run() == (is_stale ? Ending::kFailed : Ending::kComplete));
  CHECK(host.outcome->has_resumed);
  CHECK(host.blob->is_mismatch() == is_stale);
  CHECK(std::filesystem::exists(host.data()) == !is_stale);
  CHECK_FALSE(std::filesystem::exists(host.data().parent_path() / ".data.p2p-partial"));
}

TEST_CASE("of several optional older versions one that cannot be read costs not the others") {
  const Content content(kSize);
  const Seeder seeder(content);
  const auto broken = std::make_shared<MemoryContent>(older_text(content));
  broken->fail();
  const auto sound = std::make_shared<MemoryContent>(older_text(content));
  const OptionalOutcome outcome = fetched_beside(content, seeder, {broken, sound});
  CHECK(outcome.progress.bytes_fetched < 40'000);
  CHECK(fetched_beside(content, seeder, {broken}).progress.bytes_fetched == kSize);
}

TEST_CASE("an optional older version that shares nothing is not looked at any closer") {
  const Content content(kSize), other(kSize + 8);
  const Seeder seeder(content);
  const auto outcome = fetched_beside(
      content, seeder, {std::make_shared<MemoryContent>(std::string(text_of(other.bytes)))});
  CHECK(outcome.progress.bytes_fetched == kSize);
  CHECK(outcome.outline_bytes > 0);
  CHECK(outcome.outline_bytes < kSize / 1000);  // the segment index, and no details
}

TEST_CASE("an optional older version that was shifted and edited is used to the last segment") {
  const Content content(kSize);
  const Seeder seeder(content);
  const auto outcome =
      fetched_beside(content, seeder, {std::make_shared<MemoryContent>(older_text(content))});
  CHECK(outcome.progress.bytes_fetched < 40'000);
}
