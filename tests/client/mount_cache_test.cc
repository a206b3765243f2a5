#include "client/mount_cache.h"

#include <catch2/catch.hpp>

#include "engine/attempts/driver.h"
#include "os/private_file.h"
#include "tests/engine/hosts.h"

using namespace p2p;
using namespace p2p::client;
using namespace p2p::engine::test;

namespace {

// The cache of a mount that has no peers.
struct Offline {
  OnDisk disk;
  Release release = disk.release("thing", kMiB);
  const fs::path folder = disk.store(), store = folder / release.id().hex();
  net::Loop loop;
  engine::Reclaim reclaim;
  MountCache cache{loop, folder, release.link(),
                   [this](auto config) { return start(std::move(config)); }};

  Result<std::unique_ptr<engine::LocalEngine>> start(engine::EngineConfig config) {
    reclaim = config.reclaim;
    config.network.listen = *Endpoint::parse("127.0.0.1:0");
    auto local = std::make_unique<engine::LocalEngine>(loop, std::move(config));
    P2P_TRY(local->start());
    return local;
  }
  // The manifest and the first chunk, where version 0.1.0 kept them.
  void put_old_layout() const {
    fs::create_directory(store);
    std::ofstream(store / "manifest", std::ios::binary) << text_of(release.encoded);
    const auto partial = Store::open(release.manifest, release.id(), store / "data", {});
    REQUIRE(partial.has_value());
    REQUIRE((*partial)->write_chunk(0, bytes_of(release.text).first(kMinChunkBytes)).has_value());
  }
  // Returns the path of its data, which has 1 MiB.
  fs::path put_store(const std::string& name, int hours_ago) const {
    fs::create_directories(folder / name / "contents");
    std::ofstream(folder / name / "lock").flush();
    fs::copy_file(release.source, folder / name / "contents/data");
    fs::last_write_time(folder / name,
                        fs::file_time_type::clock::now() - std::chrono::hours(hours_ago));
    return folder / name / "contents/data";
  }
};

}  // namespace

TEST_CASE_METHOD(Offline, "a mount cache of version 0.1.0 is migrated with its chunks") {
  put_old_layout();
  const bool crashed_between_renames = GENERATE(false, true);
  if (crashed_between_renames) {
    const fs::path entry = store / "contents" / release.id().hex();
    fs::create_directories(entry);
    fs::rename(store / "manifest", entry / "manifest");
  }
  const Tracked mount(*cache.find_engine().value(),
                      {.source = release.link(), .demand = engine::Demand::kOnRead, .reads = true});
  mount.require_open(loop);
  mount.check_read(loop, release, 0, kMinChunkBytes);
  CHECK_FALSE(fs::exists(store / "manifest"));
  CHECK_FALSE(fs::exists(store / ".data.p2p-partial"));
}

TEST_CASE_METHOD(Offline, "a mount cache that version 0.1.0 still uses is left alone") {
  put_old_layout();
  const auto in_use = Store::open(release.manifest, release.id(), store / "data", {});
  REQUIRE(in_use.has_value());
  CHECK(cache.find_engine().value() == nullptr);  // the loop does not wait
  std::optional<Error> failure;
  const engine::AttemptDriver handle(loop, {.own = [this] { return cache.find_engine(); }},
                                     {.source = release.link()},
                                     {.on_failed = [&](const Error& why) {
                                       failure = why;
                                       loop.stop();
                                     }});
  loop.run();
  CHECK(failure.value().code == ErrorCode::kExists);
  CHECK(failure.value().cause == Cause::kInUse);
  CHECK(fs::exists(store / "manifest"));
  CHECK(fs::exists(store / ".data.p2p-partial"));
}

TEST_CASE_METHOD(Offline,
                 "unused mount caches are evicted oldest first, and only if that frees enough") {
  const fs::path recent = put_store(std::string(64, 'a'), 1),
                 old = put_store(std::string(64, 'b'), 2);
  const fs::path mounted = put_store(std::string(64, 'c'), 3), foreign = put_store("photos", 4);
  fs::create_directory_symlink("photos", folder / std::string(64, 'd'));
  const auto lock = lock_file(folder / std::string(64, 'c') / "lock");
  REQUIRE(lock.has_value());
  REQUIRE(cache.find_engine().has_value());

  reclaim({5 * kMiB / 2});
  CHECK(fs::exists(old));
  reclaim({kMiB / 2});
  CHECK_FALSE(fs::exists(old));
  CHECK(fs::exists(recent));
  reclaim({kMiB / 2});
  CHECK_FALSE(fs::exists(recent));
  reclaim({1});
  CHECK(fs::exists(mounted));
  CHECK(fs::exists(foreign));
  CHECK(fs::exists(store / "contents"));
}
