// Disks that hang, or cannot be read for a while: what lies elsewhere goes on, and nothing is lost.
#include <catch2/catch.hpp>
#include <future>

#include "net/transport/transport.h"
#include "storage/files/open_files.h"
#include "tests/net/content_io.h"
#include "tests/node/honest_side.h"

using namespace p2p;
using namespace p2p::net;

namespace {

// Zeros, from a file system of which no read and no write returns before the disk answers.
class Disk : public ChunkReader, public ChunkWriter {
 public:
  Disk(MountPoint mount, std::shared_future<void> answers)
      : mount_(std::move(mount)), answers_(std::move(answers)) {}
  Status read(ChunkIndex, std::uint32_t, MutableBytes out) const override {
    answers_.wait();
    std::fill(out.begin(), out.end(), std::uint8_t{0});
    return {};
  }
  Status write_chunk(ChunkIndex, ByteView) override {
    answers_.wait();
    return {};
  }
  const MountPoint& mount() const override { return mount_; }

 private:
  const MountPoint mount_;
  const std::shared_future<void> answers_;
};

// Two transports, and connections between them that have joined.
struct Line {
  explicit Line(std::size_t connections, unsigned lanes_each = 1) : lanes(lanes_each) {
    REQUIRE(server.listen(*Endpoint::parse("127.0.0.1:0")).has_value());
    for (std::size_t i = 0; i < connections; ++i) {
      at_client.push_back(client.dial(server.local(), psk));
      // One after another, so that both sides have them in the same order.
      run_until([&] { return at_server.size() == i + 1; });
    }
  }
  void run_until(const std::function<bool()>& done) {
    check = [this, &done] {
      if (done()) loop.stop();
    };
    if (!done()) loop.run();  // the ctest timeout is the limit
    check = [] {};
  }
  void on_client(const Event& event) {
    if (std::holds_alternative<net::Opened>(event.what))
      client.send(event.connection, peer::Message(peer::Join{}));
    verified += std::holds_alternative<ChunkVerified>(event.what);
    check();
  }
  void on_server(const Event& event) {
    if (std::holds_alternative<Received>(event.what)) at_server.push_back(event.connection);
    check();
  }
  void transfer(std::size_t connection, const std::shared_ptr<Disk>& from,
                const std::shared_ptr<Disk>& to) {
    server.attach(at_server[connection], test::chunks_of_zeros(1, kMinChunkBytes, from, false));
    client.attach(at_client[connection], test::chunks_of_zeros(1, kMinChunkBytes, to));
    client.send(at_client[connection], peer::Message(peer::Request{0}));
    server.send_chunk(at_server[connection], 0);
  }
  TransportConfig config(std::vector<Secret> psks) const {
    init_crypto();
    TransportConfig config;
    config.lanes = lanes;
    config.accepted_psks = std::move(psks);
    return config;
  }

  const unsigned lanes;
  Loop loop;
  Secret psk = Secret::random();
  std::function<void()> check = [] {};
  std::vector<ConnectionId> at_client, at_server;
  std::size_t verified = 0;
  Transport server{loop, config({psk}), [this](const Event& event) { on_server(event); }};
  Transport client{loop, config({}), [this](const Event& event) { on_client(event); }};
};

}  // namespace

TEST_CASE("a file system that hangs holds up no content on another, nor the end of the lane") {
  std::promise<void> never, at_once;
  at_once.set_value();
  const std::shared_future<void> hangs = never.get_future(), answers = at_once.get_future();
  {
    const auto dead = std::make_shared<Disk>("/dead", hangs);
    const auto fine = std::make_shared<Disk>("/fine", answers);
    Line line(3, GENERATE(0u, 1u));
    line.transfer(0, dead, fine);  // its reading hangs
    line.transfer(1, fine, dead);  // its writing hangs
    line.transfer(2, fine, fine);
    line.run_until([&] { return line.verified == 1; });
    CHECK(line.verified == 1);
  }
  never.set_value();
}

TEST_CASE("lanes wait for a disk that hangs side by side as they end") {
  std::promise<void> never;
  const auto dead = std::make_shared<Disk>("/dead", never.get_future().share());
  constexpr unsigned kLanes = 4;
  Time began;
  {
    Line line(kLanes, kLanes);
    for (std::size_t i = 0; i < kLanes; ++i) line.transfer(i, dead, dead);
    std::this_thread::sleep_for(std::chrono::milliseconds(200));  // until they read
    began = Loop::now();
  }
  CHECK(Loop::now() - began < 2 * kDiskEndTime);
  never.set_value();
}

TEST_CASE("what cannot be read now is read later, and the only seeder stays complete") {
  const test::Content content(300'000);
  set_open_file_budget(0);  // each read opens its file
  const test::Seeder seeder(content);
  std::filesystem::rename(content.source, content.folder / "elsewhere");
  test::Fetcher fetcher(test::Fetcher::config(content, content.link({seeder.where()})));
  std::this_thread::sleep_for(std::chrono::milliseconds(500));
  std::filesystem::rename(content.folder / "elsewhere", content.source);
  const Status outcome = fetcher.wait();
  set_open_file_budget(kDefaultOpenFiles);
  INFO((outcome ? "" : outcome.error().message));
  REQUIRE(outcome.has_value());
  CHECK(test::read_file(content.folder / "got") == content.bytes);
}

TEST_CASE("a fetch from a seeder whose file is gone times out, and names that seeder") {
  const test::Content content(300'000);
  set_open_file_budget(0);  // each read opens its file
  const test::Seeder seeder(content);
  std::filesystem::remove(content.source);
  auto config = test::Fetcher::config(content, content.link({seeder.where()}));
  config.timeout = std::chrono::seconds(2);
  config.stall_timeout = std::chrono::hours(1);
  const Status outcome = test::Fetcher(std::move(config)).wait();
  set_open_file_budget(kDefaultOpenFiles);
  REQUIRE_FALSE(outcome.has_value());
  INFO(outcome.error().message);
  CHECK(outcome.error().code == ErrorCode::kUnreachable);
  CHECK(outcome.error().message.find("cannot read its files. Check the log of") !=
        std::string::npos);
}
