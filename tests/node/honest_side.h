// The honest side of a test: a content, a seeder and fetches of it, each on a loop and thread of
// its own.
#pragma once

#include <catch2/catch.hpp>
#include <fstream>
#include <thread>

#include "base/random.h"
#include "crypto/digest.h"
#include "engine/local_engine.h"
#include "net/log.h"
#include "storage/scan/scan.h"
#include "tests/support/file_text.h"
#include "tests/support/temp_folder.h"

namespace p2p::test {

inline Endpoint any_port() { return *Endpoint::parse("127.0.0.1:0"); }

// A file of random bytes in chunks of 64 KiB, its manifest and secret.
struct Content {
  TempFolder folder;
  std::filesystem::path source = folder / "source.bin";
  Bytes bytes;
  std::shared_ptr<const Manifest> manifest;
  Bytes encoded;
  ContentId id;
  Secret secret;
  SwarmId swarm;

  explicit Content(std::size_t size) {
    init_crypto();
    net::set_log_level(std::getenv("P2P_VERBOSE") ? net::LogLevel::kDebug : net::LogLevel::kError);
    bytes.resize(size);
    Random random(size);
    for (std::size_t i = 0; i + 8 <= size; i += 8) put_u64(bytes.data() + i, random.next());
    std::ofstream(source, std::ios::binary).write(text_of(bytes).data(), static_cast<long>(size));
    scan();
  }

  void scan() {
    ScanOptions options;
    options.chunk_bytes = kMinChunkBytes;
    auto scanned = scan_path(source, options);
    REQUIRE(scanned.has_value());
    manifest = scanned->manifest;
    encoded = encode_manifest(*manifest);
    id = content_id_of(encoded);
    secret = Secret::random();
    swarm = swarm_id_of(id, secret);
  }

  ByteView chunk(ChunkIndex index) const {
    const Layout layout = manifest->layout();
    return ByteView(bytes).subspan(layout.offset_of(index), layout.length_of(index));
  }
  Link link(std::vector<Endpoint> seeders) const {
    Link made{id, {}, {}, secret};
    for (const Endpoint& seeder : seeders)
      made.seeders.push_back({seeder.address.to_string(), seeder.port});
    return made;
  }
};

class Seeder {
 public:
  explicit Seeder(const Content& content, Endpoint listen = any_port(),
                  net::ConnectionTimeouts timeouts = {},
                  std::optional<node::GossipConfig> gossip = {})
      : engine_(loop_, config(listen, timeouts, std::move(gossip))) {
    REQUIRE(engine_.start().has_value());
    engine::SeedRequest request{{content.source}, Link()};
    request.link->secret = content.secret;
    request.scan = std::make_shared<Scan>();
    request.scan->manifest = content.manifest;
    auto files = FileSet::open(content.manifest, content.source, FileSet::Mode::kRead);
    REQUIRE(files.has_value());
    request.scan->files = std::move(*files);
    Result<engine::Seeded> seeded = Error{};
    engine::SeedEvents events;
    events.on_seeded = [&](const Result<engine::Seeded>& outcome) {
      seeded = outcome;
      loop_.stop();
    };
    auto handle = engine_.seed(std::move(request), std::move(events));
    loop_.run();
    handle.reset();
    REQUIRE(seeded.has_value());
    members_ = seeded->link.members;
    where_ = Endpoint{listen.address, seeded->link.seeders.front().port};
    thread_ = std::thread([this] { loop_.run(); });
  }
  ~Seeder() {
    loop_.post([this] { engine_.stop(Duration::zero(), [this] { loop_.stop(); }); });
    thread_.join();
  }
  const Endpoint& where() const { return where_; }
  // Of a member: where others join.
  const std::vector<HostPort>& members() const { return members_; }

 private:
  static engine::EngineConfig config(const Endpoint& listen,
                                     const net::ConnectionTimeouts& timeouts,
                                     std::optional<node::GossipConfig> gossip) {
    engine::EngineConfig config;
    if (gossip) config.network.cluster_keys = gossip->keys;
    config.network.gossip = std::move(gossip);
    config.network.answers_announces = true;
    config.network.listen = listen;
    config.network.timeouts = timeouts;
    return config;
  }

  net::Loop loop_;
  engine::LocalEngine engine_;
  Endpoint where_;
  std::vector<HostPort> members_;
  std::thread thread_;
};

struct FetchConfig : engine::Request, engine::NetworkConfig {
  bool lingers = false;  // until it is interrupted
};

// One request to an engine without a cache, as a command makes it.
class DirectFetch {
 public:
  DirectFetch(net::Loop& loop, FetchConfig config, engine::Events events)
      : loop_(loop), config_(std::move(config)), events_(std::move(events)) {}

  Status run() {
    engine::LocalEngine engine(loop_, {config_});
    P2P_TRY(engine.start());
    std::optional<Status> outcome;
    const auto stop = [&] { engine.stop(Duration::zero(), [this] { loop_.stop(); }); };
    engine::Events events = events_;
    events.on_complete = [&](const engine::FetchProgress& done) {
      outcome = Status();
      if (events_.on_complete) events_.on_complete(done);
      if (!config_.lingers) stop();
    };
    events.on_failed = [&](const Error& why) {
      if (!outcome) outcome = why;
      stop();
    };
    handle_ = engine.open(config_, std::move(events));
    loop_.run();
    handle_.reset();
    return outcome.value();
  }
  void interrupt() {
    if (handle_) handle_->interrupt();
  }

 private:
  net::Loop& loop_;
  const FetchConfig config_;
  const engine::Events events_;
  std::unique_ptr<engine::Handle> handle_;
};

// A fetch of a content into its folder, from wherever the link says.
class Fetcher {
 public:
  static FetchConfig config(const Content& content, const Link& link) {
    FetchConfig config;
    config.source = link;
    config.target = {.output = content.folder / "got", .overwrite = true};
    config.listen = any_port();
    return config;
  }
  explicit Fetcher(FetchConfig config, engine::Events events = {})
      : fetch_(loop_, std::move(config), std::move(events)),
        thread_([this] { outcome_ = fetch_.run(); }) {}
  ~Fetcher() {
    if (!thread_.joinable()) return;
    interrupt();
    thread_.join();
  }
  void interrupt() {
    loop_.post([this] { fetch_.interrupt(); });
  }
  // Its end.
  Status wait() {
    thread_.join();
    return outcome_;
  }

 private:
  net::Loop loop_;
  DirectFetch fetch_;
  Status outcome_;
  std::thread thread_;
};

inline Bytes read_file(const std::filesystem::path& path) {
  const std::string text = p2p::test::file_text(path);
  return {text.begin(), text.end()};
}

// Does an honest peer still get all of it?
inline void check_fetch(const Content& content, const Link& link) {
  Fetcher fetcher(Fetcher::config(content, link));
  const Status outcome = fetcher.wait();
  INFO((outcome ? "" : outcome.error().message));
  REQUIRE(outcome.has_value());
  CHECK(read_file(content.folder / "got") == content.bytes);
}

}  // namespace p2p::test
