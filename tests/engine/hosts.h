// An agent on a loop, with a store that was prepared on the disk.
#pragma once

#include <catch2/catch.hpp>
#include <filesystem>
#include <fstream>
#include <optional>
#include <string>

#include "base/random.h"
#include "crypto/digest.h"
#include "engine/local_engine.h"
#include "net/log.h"
#include "storage/scan.h"
#include "tests/support/temp_folder.h"

namespace p2p::engine::test {

namespace fs = std::filesystem;
using State = Holding::State;
using p2p::test::TempFolder;

inline constexpr std::uint64_t kMiB = 1024 * 1024;

// A file of random bytes, and what an agent remembers of it. Nobody seeds it.
struct Release {
  Release(const fs::path& folder, const std::string& name, std::uint64_t bytes)
      : source(folder / name) {
    net::set_log_level(net::LogLevel::kError);
    std::string text(bytes, '\0');
    Random random(bytes + name.back());
    for (char& byte : text) byte = static_cast<char>(random.next());
    std::ofstream(source, std::ios::binary) << text;
    ScanOptions options;
    options.chunk_bytes = kMinChunkBytes;
    auto scan = scan_path(source, options);
    REQUIRE(scan.has_value());
    manifest = scan->manifest;
    encoded = encode_manifest(*manifest);
    holding.content = content_id_of(encoded);
    holding.psk = Secret::random();
    holding.name = name;
    holding.bytes = bytes;
  }
  const ContentId& id() const { return holding.content; }
  Link link() const { return {id(), {}, {}, holding.psk, {}}; }

  fs::path source;
  std::shared_ptr<const Manifest> manifest;
  Bytes encoded;
  Holding holding;
};

// The store's folder, while no agent has it.
class OnDisk {
 public:
  OnDisk() { fs::create_directory(store()); }
  Release release(const std::string& name, std::uint64_t bytes) const {
    return Release(folder_.path(), name, bytes);
  }
  void put(Release& release, State state, bool with_data = true) const {
    auto catalog = Catalog::open(store());
    REQUIRE(catalog.has_value());
    release.holding.state = state;
    REQUIRE(catalog->save(release.holding).has_value());
    REQUIRE(catalog->save_manifest(release.id(), release.encoded).has_value());
    if (!with_data) return;
    fs::copy_file(release.source, place_of(release) / "data");
    if (state == State::kComplete)
      REQUIRE(catalog->seal(release.holding, release.manifest).has_value());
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

class Host {
 public:
  // Beside another, it runs on the loop of that.
  explicit Host(const OnDisk& disk, std::uint64_t max_bytes = 0, Host* beside = nullptr,
                std::vector<HostPort> trackers = {})
      : loop_(beside ? beside->loop_ : own_loop_.emplace()),
        agent_(loop_, config(disk, max_bytes, std::move(trackers))) {
    REQUIRE(agent_.start().has_value());
  }
  ~Host() {
    if (agent_.stopping()) return;  // a test has stopped it
    agent_.stop([this] { loop_.stop(); });
    loop_.run();
  }
  engine::LocalEngine& agent() { return agent_; }
  net::Loop& loop() { return loop_; }
  // For ever, whoever has it.
  void want(const Release& release) {
    agent_.fetch({release.link(), false, true},
                 {nullptr, [](const Ready&) {}, [](const Error&) {}});
  }
  void run_until_is(const Release& release, Activity activity) {
    run_until([&] {
      const auto report = report_of(release);
      return report && report->activity == activity;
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
  Status answer_to(const std::function<void(Agent::OnDone)>& ask) {
    std::optional<Status> answer;
    ask([&](const Status& done) { answer = done; });
    CHECK_FALSE(answer.has_value());  // never within the call
    run_until([&] { return answer.has_value(); });
    return *answer;
  }
  std::optional<ContentReport> report_of(const Release& release) const {
    for (ContentReport& report : agent_.report())
      if (report.holding.content == release.id()) return std::move(report);
    return std::nullopt;
  }
  void run_until(const std::function<bool()>& done) {
    const Time deadline = net::Loop::now() + std::chrono::seconds(60);
    bool is_done = false;
    net::Timer timer(loop_, [&] {
      is_done = done();
      if (is_done || net::Loop::now() > deadline) return loop_.stop();
      timer.arm(net::Loop::now() + std::chrono::milliseconds(1));
    });
    timer.arm(net::Loop::now());
    loop_.run();
    REQUIRE(is_done);
  }

 private:
  static AgentConfig config(const OnDisk& disk, std::uint64_t max_bytes,
                            std::vector<HostPort> trackers) {
    AgentConfig config;
    config.trackers = std::move(trackers);
    config.store = disk.store();
    config.listen = *Endpoint::parse("127.0.0.1:0");
    config.policy.max_bytes = max_bytes;
    return config;
  }

  std::optional<net::Loop> own_loop_;
  net::Loop& loop_;
  Agent agent_;
};

}  // namespace p2p::engine::test
