// Parts, on-demand readers and whole fetches that share one cache entry.
#include <catch2/catch.hpp>

#include "os/disk_space.h"
#include "tests/engine/hosts.h"

using namespace p2p;
using namespace p2p::engine;
using namespace p2p::engine::test;

namespace {

constexpr std::uint64_t kChunk = kMinChunkBytes, kFile = 4 * kChunk, kTotal = 8 * kFile;

// A seeded folder of eight files, and a host that has none of it.
struct Seeded {
  OnDisk seeder_disk, disk;
  Release release = disk.release("folder", kTotal, 8);
  Host seeder{seeder_disk};
  net::Loop& loop = seeder.loop();
  Link link = seeder.seed(release);
  std::optional<Host> host{std::in_place, disk, 0, &seeder};

  LocalEngine& engine() { return host->agent(); }
  Request part(const std::string& file) const {
    return {.source = link, .part = {{file}}, .reads = true};
  }
  static Request on_demand(const Link& source) {
    return {.source = source, .demand = Demand::kOnRead, .reads = true};
  }
  void run_until_unused() {
    host->run_until([&] { return !host->report_of(release)->in_use; });
  }
  // Reads these chunks one by one.
  void scan(const Tracked& reader, ChunkIndex first, ChunkIndex end) {
    reader.require_open(loop);
    for (ChunkIndex i = first; i < end; ++i) reader.check_read(loop, release, i * kChunk, kChunk);
  }
};

}  // namespace

TEST_CASE_METHOD(Seeded, "a part, a reader and a whole fetch download each chunk once") {
  const Tracked first(engine(), part("2"));
  CHECK(first.require_complete(loop).bytes_total == kFile);
  CHECK(host->received_bytes() == kFile);
  CHECK(host->report_of(release)->record.state == State::kPartial);

  const Tracked reader(engine(), on_demand(link));
  scan(reader, 20, 21);
  first.check_read(loop, release, 2 * kFile, kFile);
  CHECK(host->received_bytes() < 2 * kFile);

  Tracked(engine(), {link}).require_complete(loop);
  CHECK(host->received_bytes() == kTotal);
  CHECK(engine().report().size() == 1);
  reader.check_read(loop, release, 0, kTotal);
}

TEST_CASE_METHOD(Seeded, "a request for the manifest stores nothing") {
  const Tracked request(engine(), {.source = link, .demand = Demand::kManifest});
  request.require_complete(loop);
  CHECK(encode_manifest(*request.handle->manifest()) == release.encoded);
  host->run_until([&] { return engine().report().empty(); });
  CHECK(host->received_bytes() == 0);
  host.reset();
  CHECK_FALSE(fs::exists(disk.place_of(release)));
}

TEST_CASE_METHOD(Seeded, "a pattern that matches nothing fails only its own request") {
  const Tracked wrong(engine(), part("missing")), right(engine(), part("1"));
  CHECK(wrong.require_failure(loop).code == ErrorCode::kUsage);
  right.require_complete(loop);
}

TEST_CASE_METHOD(Seeded, "a read outside a complete part fails") {
  const Tracked request(engine(), part("1"));
  request.require_complete(loop);
  const StartedRead read(*request.handle->bytes(), 5 * kFile, 1);
  host->run_until([&] { return read.has_ended(); });
  CHECK(read.error().code == ErrorCode::kUsage);
}

TEST_CASE_METHOD(Seeded, "detached parts are fetched after a restart, and nothing else is") {
  REQUIRE(seeder.answer_to([&](auto done) { seeder.agent().remove(release.id(), done); }));
  seeder.want(release);  // it accepts the secret, and has no data
  for (const char* file : {"1", "6", "1"})
    Tracked(engine(), {.source = link, .part = {{file}}, .detach = true}).require_complete(loop);
  host.reset();
  seeder.seed(release);
  host.emplace(disk, 0, &seeder);
  CHECK(host->report_of(release)->record.detached_parts.size() == 2);
  run_until_unused();
  CHECK(host->report_of(release)->record.detached_parts.empty());
  CHECK(host->report_of(release)->record.state == State::kPartial);
  CHECK(host->received_bytes() == 2 * kFile);
  Tracked(engine(), part("[16]")).require_complete(loop);
  CHECK(host->received_bytes() == 2 * kFile);
}

TEST_CASE_METHOD(Seeded,
                 "the detached patterns of a content are limited to kMaxDetachedPatternBytes") {
  const auto detached = [&](char letter, std::size_t bytes) {
    return Request{.source = release.link(),
                   .part = {std::vector(bytes / 200, std::string(200, letter))},
                   .detach = true};
  };
  CHECK(Tracked(engine(), detached('a', kMaxDetachedPatternBytes)).require_failure(loop).code ==
        ErrorCode::kLimit);
  CHECK(engine().report().empty());
  Tracked(engine(), detached('b', kMaxDetachedPatternBytes * 3 / 4)).require_complete(loop);
  CHECK(Tracked(engine(), detached('c', kMaxDetachedPatternBytes / 4)).require_failure(loop).code ==
        ErrorCode::kLimit);
  host.emplace(disk, 0, &seeder);
  CHECK(host->report_of(release)->record.detached_parts.size() == 1);
}

TEST_CASE_METHOD(Seeded, "an on-demand reader of more than the cache holds evicts chunks") {
  engine().set_limits({2 * kFile});
  const Tracked reader(engine(), on_demand(link));
  for (ChunkIndex i = 0; i < 64; ++i) {
    scan(reader, i % 32, i % 32 + 1);
    CHECK(host->stored_bytes() <= 2 * kFile);
  }
  CHECK(host->received_bytes() > kTotal);
  CHECK(disk_bytes_of(disk.place_of(release)) < 3 * kFile);
}

TEST_CASE_METHOD(Seeded, "the chunks of an open part are not evicted") {
  engine().set_limits({2 * kFile});
  const Tracked held(engine(), part("0"));
  held.require_complete(loop);
  const Tracked reader(engine(), on_demand(link));
  scan(reader, 8, 24);
  REQUIRE(seeder.answer_to([&](auto done) { seeder.agent().remove(release.id(), done); }));
  held.check_read(loop, release, 0, kFile);
}

TEST_CASE_METHOD(Seeded, "a request that does not fit fails alone beside a reader") {
  engine().set_limits({2 * kFile});
  const Tracked reader(engine(), on_demand(link));
  scan(reader, 0, 1);
  CHECK(Tracked(engine(), {link}).require_failure(loop).code == ErrorCode::kLimit);
  CHECK(Tracked(engine(), part("[345]")).require_failure(loop).code == ErrorCode::kLimit);
  CHECK(host->report_of(release)->bytes_verified >= kChunk);  // nothing was evicted for them
  scan(reader, 30, 31);
  CHECK_FALSE(reader.has_ended());
  CHECK(host->report_of(release)->record.state == State::kPartial);
}

TEST_CASE_METHOD(Seeded, "a fetch takes its room from the chunks of an on-demand reader") {
  engine().set_limits({2 * kFile});
  const Tracked reader(engine(), on_demand(link));
  scan(reader, 0, 8);
  SECTION("of another content") {
    Tracked(engine(), {seeder.seed(disk.release("other", kFile))}).require_complete(loop);
  }
  SECTION("of the same content") { Tracked(engine(), part("7")).require_complete(loop); }
  CHECK(host->stored_bytes() <= 2 * kFile);
  scan(reader, 0, 1);
}

TEST_CASE_METHOD(Seeded, "two on-demand readers share a small cache") {
  engine().set_limits({2 * kFile});
  const Release other = disk.release("else", kTotal);
  const Tracked first(engine(), on_demand(link)), second(engine(), on_demand(seeder.seed(other)));
  first.require_open(loop);
  second.require_open(loop);
  for (std::uint64_t offset = 0; offset < kTotal / 2; offset += kChunk) {
    const StartedRead read(*first.handle->bytes(), offset, kChunk);
    second.check_read(loop, other, offset, kChunk);
    host->run_until([&] { return read.has_ended(); });
    CHECK((read.text() == release.text.substr(offset, kChunk)));
    host->check_limit(2 * kFile);
  }
}

TEST_CASE_METHOD(Seeded, "a running fetch uses the seeder of a newer link") {
  const Tracked first(engine(), {.source = release.link(), .timeout = Duration::zero()});
  host->run_until_is(release, Activity::kFetching);
  const Tracked second(engine(), {link});
  first.require_complete(loop);
  second.require_complete(loop);
  CHECK(host->received_bytes() == kTotal);
}

TEST_CASE_METHOD(Seeded,
                 "an interrupted request ends although a newer link restarts its download") {
  const Tracked first(engine(), {release.link()});
  host->run_until_is(release, Activity::kFetching);
  first.handle->interrupt();
  Tracked(engine(), {link}).require_complete(loop);
  CHECK(first.require_failure(loop).code == ErrorCode::kInterrupted);
}

TEST_CASE_METHOD(Seeded,
                 "a released reader no longer holds its content, also after a read has waited") {
  std::shared_ptr<Reader> reader;
  engine().read(on_demand(link), [&](const auto& opened, const auto&) { reader = opened.value(); });
  host->run_until([&] { return reader != nullptr; });
  const StartedRead read(*reader, kFile, 10);
  host->run_until([&] { return read.has_ended(); });
  CHECK(read.text() == release.text.substr(kFile, 10));
  reader.reset();
  run_until_unused();
}
