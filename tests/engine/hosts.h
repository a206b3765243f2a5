// An agent on a loop, with a store that was prepared on the disk.
#pragma once

#include <catch2/catch.hpp>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <optional>
#include <string>
#include <thread>

#include "base/random.h"
#include "base/units.h"
#include "crypto/digest.h"
#include "engine/local_engine.h"
#include "engine/network.h"
#include "engine/seed/seeder.h"
#include "net/log.h"
#include "storage/scan/scan.h"
#include "tests/engine/reads.h"
#include "tests/support/temp_folder.h"

namespace p2p::engine::test {

namespace fs = std::filesystem;
using State = EntryRecord::State;
using p2p::test::TempFolder;

// A file of random bytes, and what an agent remembers of it. Nobody seeds it.
// With `files`, a folder of that many equal parts, named "0" to "9".
struct Release {
  Release(const fs::path& folder, const std::string& name, std::uint64_t bytes, unsigned files = 0)
      : source(folder / name), text(bytes, '\0') {
    net::set_log_level(std::getenv("P2P_VERBOSE") ? net::LogLevel::kDebug : net::LogLevel::kError);
    Random random(bytes + name.back());
    for (char& byte : text) byte = static_cast<char>(random.next());
    if (files == 0)
      std::ofstream(source, std::ios::binary) << text;
    else
      fs::create_directory(source);
    for (unsigned i = 0; i < files; ++i)
      std::ofstream(source / std::to_string(i), std::ios::binary)
          << text.substr(i * (bytes / files), bytes / files);
    ScanOptions options;
    options.chunk_bytes = kMinChunkBytes;
    auto scan = scan_path(source, options);
    REQUIRE(scan.has_value());
    manifest = scan->manifest;
    encoded = encode_manifest(*manifest);
    record.content = content_id_of(encoded);
    record.psk = Secret::random();
    record.name = name;
    record.bytes = bytes;
  }
  const ContentId& id() const { return record.content; }
  Link link() const { return {id(), {}, {}, record.psk, {}}; }

  fs::path source;
  std::string text;
  std::shared_ptr<const Manifest> manifest;
  Bytes encoded;
  EntryRecord record;
};

// The store's folder, while no agent has it.
class OnDisk {
 public:
  OnDisk() { fs::create_directory(store()); }
  Release release(const std::string& name, std::uint64_t bytes, unsigned files = 0) const {
    return Release(folder_.path(), name, bytes, files);
  }
  void put(Release& release, State state, bool with_data = true) const {
    auto catalog = Catalog::open(store());
    REQUIRE(catalog.has_value());
    release.record.state = state;
    REQUIRE(catalog->save(release.record).has_value());
    REQUIRE(catalog->save_manifest(release.id(), release.encoded).has_value());
    if (!with_data) return;
    fs::copy_file(release.source, place_of(release) / "data");
    if (state == State::kComplete)
      REQUIRE(catalog->seal(release.record, release.manifest).has_value());
  }
  // Of a content that nobody wants now: who asks for it knows at once how large it is.
  void put_manifest(Release& release) const { put(release, State::kPartial, false); }
  // As if its data had been found to be damaged.
  void put_damaged(const Release& release) const {
    fs::copy_file(release.source, place_of(release) / "damaged");
  }
  bool has_damaged(const Release& release) const {
    return fs::exists(place_of(release) / "damaged");
  }
  fs::path place_of(const Release& release) const {
    return store() / "contents" / release.id().hex();
  }
  fs::path store() const { return folder_ / "store"; }

 private:
  TempFolder folder_;
};

// `done` is polled on the loop. The deadline only ends a test that hangs.
inline void run_until(net::Loop& loop, const std::function<bool()>& done) {
  const Time deadline = net::Loop::now() + std::chrono::seconds(60);
  bool is_done = false;
  net::Timer timer(loop, [&] {
    is_done = done();
    if (is_done || net::Loop::now() > deadline) return loop.stop();
    timer.arm(net::Loop::now() + std::chrono::milliseconds(1));
  });
  timer.arm(net::Loop::now());
  loop.run();
  REQUIRE(is_done);
}

inline EngineConfig agent_config(const fs::path& store, std::uint64_t max_bytes = 0,
                                 std::vector<HostPort> trackers = {}) {
  EngineConfig config;
  config.network.listen = *Endpoint::parse("127.0.0.1:0");
  config.network.trackers = std::move(trackers);
  config.network.trusts_peers = true;
  config.cache = store;
  config.limits.max_bytes = max_bytes;
  config.is_daemon = true;
  return config;
}

// A handle that records its events and checks their order.
struct Tracked {
  Tracked() = default;
  Tracked(Engine& engine, Request request) : handle(engine.open(std::move(request), events())) {}
  Tracked(const Tracked&) = delete;

  Events events() {
    return {.on_open =
                [this] {
                  CHECK_FALSE((is_open || has_ended()));
                  is_open = true;
                },
            .on_complete =
                [this](const engine::FetchProgress& progress) {
                  CHECK_FALSE(has_ended());
                  done = progress;
                },
            .on_failed =
                [this](const Error& why) {
                  CHECK_FALSE(failure.has_value());
                  failure = why;
                }};
  }
  bool has_ended() const { return done || failure; }
  void require_open(net::Loop& loop) const {
    run_until(loop, [this] { return is_open || failure; });
    if (failure) FAIL(failure->message);
  }
  engine::FetchProgress require_complete(net::Loop& loop) const {
    run_until(loop, [this] { return has_ended(); });
    if (failure) FAIL(failure->message);
    return *done;
  }
  Error require_failure(net::Loop& loop) const {
    run_until(loop, [this] { return has_ended(); });
    REQUIRE(failure.has_value());
    return *failure;
  }
  void check_read(net::Loop& loop, const Release& release, std::uint64_t offset,
                  std::size_t bytes) const {
    const StartedRead read(*handle->bytes(), offset, bytes);
    run_until(loop, [&] { return read.has_ended(); });
    CAPTURE(offset, bytes);
    CHECK((read.text() == release.text.substr(offset, bytes)));
  }

  bool is_open = false;
  std::optional<engine::FetchProgress> done;
  std::optional<Error> failure;
  std::unique_ptr<Handle> handle;
};

class Host {
 public:
  // Beside another, it runs on the loop of that.
  explicit Host(const OnDisk& disk, std::uint64_t max_bytes = 0, Host* beside = nullptr,
                std::vector<HostPort> trackers = {})
      : loop_(beside ? beside->loop_ : own_loop_.emplace()),
        agent_(loop_, agent_config(disk.store(), max_bytes, std::move(trackers))) {
    // A disk thread of the host before this one may hold the store's lock for a moment longer.
    Status started = agent_.start();
    for (int i = 0; i < 500 && !started && started.error().code == ErrorCode::kExists; ++i) {
      std::this_thread::sleep_for(std::chrono::milliseconds(10));
      started = agent_.start();
    }
    REQUIRE(started.has_value());
  }
  ~Host() {
    if (agent_.stopping()) return;  // a test has stopped it
    agent_.stop(Duration::zero(), [this] { loop_.stop(); });
    loop_.run();
  }
  LocalEngine& agent() { return agent_; }
  net::Loop& loop() { return loop_; }
  // For ever, whoever has it.
  void want(const Release& release) { agent_.open({.source = release.link(), .detach = true}, {}); }
  // Returns the link that names this host.
  Link seed(const Release& release) {
    std::optional<Result<Link>> link;
    agent_.seeder().seed({{release.source}, release.link(), {}, kMinChunkBytes},
                         [&](Result<Link> made) { link = std::move(made); });
    run_until([&] { return link.has_value(); });
    REQUIRE(link->has_value());
    return **link;
  }
  std::uint64_t received_bytes() const { return agent_.network().node().payload().received; }
  // Chunks that were in flight when an entry lost its reserved space exceed the limit until it is
  // next enforced.
  void check_limit(std::uint64_t max_bytes) {
    CHECK(stored_bytes() <= 2 * max_bytes);
    run_until([&] {
      if (stored_bytes() > max_bytes) agent_.set_limits({max_bytes});
      return stored_bytes() <= max_bytes;
    });
  }
  std::uint64_t stored_bytes() const { return agent_.stored_bytes(); }
  void run_until_is(const Release& release, Activity activity) {
    run_until([&] {
      const auto report = report_of(release);
      return report && report->activity == activity;
    });
  }
  void run_until_reserved(const Release& release) {
    run_until([&] {
      const auto entry = agent_.report(release.id());
      return entry && entry->counted_bytes > 0;
    });
  }
  // It was looked at, and nobody fetches it from here.
  void run_until_served(const Release& release) {
    run_until([&] {
      const auto report = report_of(release);
      return report && report->activity == Activity::kServing && !report->in_use;
    });
  }
  // What the agent answers, once it does.
  Status answer_to(const std::function<void(OnDone)>& ask) {
    std::optional<Status> answer;
    ask([&](const Status& done) { answer = done; });
    CHECK_FALSE(answer.has_value());  // never within the call
    run_until([&] { return answer.has_value(); });
    return *answer;
  }
  std::optional<ContentReport> report_of(const Release& release) const {
    for (ContentReport& report : agent_.report())
      if (report.record.content == release.id()) return std::move(report);
    return std::nullopt;
  }
  void run_until(const std::function<bool()>& done) { test::run_until(loop_, done); }

 private:
  std::optional<net::Loop> own_loop_;
  net::Loop& loop_;
  LocalEngine agent_;
};

}  // namespace p2p::engine::test
