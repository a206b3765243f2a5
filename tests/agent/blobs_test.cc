// Files that agents read from an HTTP server of the test, and share.
#include <atomic>
#include <deque>
#include <fstream>

#include "agent/store_blobs.h"
#include "content/blob.h"
#include "crypto/sha256.h"
#include "engine/http_body.h"
#include "engine/notes.h"
#include "tests/engine/hosts.h"
#include "tests/http/client.h"

using namespace p2p;
using namespace p2p::agent;
using namespace p2p::engine::test;
using engine::Activity;

namespace {

std::string random_text(std::size_t bytes, std::uint64_t seed) {
  std::string text(bytes, '\0');
  Random random(seed);
  for (char& byte : text) byte = static_cast<char>(random.next());
  return text;
}

// Serves one file, with ranges, and counts what it sends.
class Origin {
 public:
  explicit Origin(std::string text)
      : text_(std::move(text)),
        server_([this](const http::HttpRequest& request, http::HttpReply reply) {
          ++requests;
          const http::HttpRange range =
              http::parse_range(http::range_of(request, "\"tag\""), text_.size());
          http::HttpHeaders headers = {{"ETag", "\"tag\""}};
          if (range.kind != http::HttpRange::Kind::kPart) {
            sent += text_.size();
            return reply.send(200, "application/octet-stream", text_, headers);
          }
          sent += range.length;
          headers.emplace_back("Content-Range", http::content_range(range, text_.size()));
          reply.send(206, "application/octet-stream", text_.substr(range.first, range.length),
                     headers);
        }) {}
  std::string url() const { return "http://" + server_.at().to_string() + "/file"; }

  std::atomic<std::size_t> requests = 0, sent = 0;

 private:
  std::string text_;
  p2p::test::HttpFixture server_;
};

bool has_record(Host& host, StoreBlobs& blobs, const std::string& name) {
  std::optional<bool> is_found;
  blobs.look_up(name, [&](const auto& record) { is_found = record.has_value(); });
  host.run_until([&] { return is_found.has_value(); });
  return *is_found;
}

engine::BlobSource order_of(const std::string& text, const std::string& url) {
  engine::BlobSource order;
  order.digest = sha256_of(bytes_of(text));
  order.bytes = text.size();
  order.origin.url = url;
  order.name = "a file";
  return order;
}

struct Reader {
  std::string text;
  std::optional<Error> failed;
  std::atomic<bool> done = false;

  // Reads all of it, on a thread that may wait.
  void read(const std::shared_ptr<engine::Reader>& readable, std::size_t bytes) {
    thread = std::thread([this, readable, bytes] {
      const auto body = engine::http_body(readable, 0, bytes);
      Bytes block(100'000);
      for (;;) {
        std::atomic<bool> woken = false;
        const http::HttpPull pull = body->read(block, [&woken] { woken = true; });
        if (pull.what == http::HttpPull::What::kLater)
          while (!woken) std::this_thread::sleep_for(std::chrono::milliseconds(1));
        if (pull.what == http::HttpPull::What::kEnd || pull.what == http::HttpPull::What::kFailed)
          break;
        text.append(reinterpret_cast<const char*>(block.data()), pull.bytes);
      }
      done = true;
    });
  }
  ~Reader() {
    if (thread.joinable()) thread.join();
  }
  std::thread thread;
};

// Agents that find each other by a tracker.
class Cluster {
 public:
  explicit Cluster(std::size_t count) : disks_(count + 1), first_(disks_[0]) {
    net::TransportConfig transport;
    transport.accepted_psks = {open_tracker_key()};
    tracker_.emplace(first_.loop(), transport);
    REQUIRE(tracker_->transport().listen(*Endpoint::parse("127.0.0.1:0")).has_value());
    tracker_->answer_announces({});
    const std::vector<HostPort> trackers = {{"127.0.0.1", tracker_->transport().local().port}};
    for (std::size_t i = 1; i <= count; ++i) {
      hosts.emplace_back(disks_[i], 0, &first_, trackers);
      blobs.emplace_back(first_.loop(), hosts.back().agent());
    }
  }
  template <typename Test>
  void run_until(Test test) {
    first_.run_until(test);
  }

 private:
  std::deque<OnDisk> disks_;
  Host first_;
  std::optional<node::Node> tracker_;

 public:
  std::deque<Host> hosts;
  std::deque<StoreBlobs> blobs;
};

}  // namespace

TEST_CASE("a blob is read from its origin, kept, and served after a restart without it") {
  const OnDisk disk;
  const std::string text = random_text(3 * kMiB + 17, 1);
  engine::BlobSource order;
  {
    Origin origin(text);
    order = order_of(text, origin.url());
    Host host(disk);
    StoreBlobs blobs(host.loop(), host.agent());
    Reader reader;
    blobs.open(order, [&](const Result<std::shared_ptr<engine::Reader>>& readable) {
      REQUIRE(readable.has_value());
      reader.read(*readable, text.size());
    });
    host.run_until([&] { return reader.done.load(); });
    CHECK(reader.text == text);
    CHECK(origin.sent == text.size());
    host.run_until([&] { return host.agent().counters().fetched == 1; });
    host.run_until([&] { return host.agent().report()[0].record.state == State::kComplete; });
  }
  Host host(disk);
  StoreBlobs blobs(host.loop(), host.agent());
  std::optional<std::uint64_t> found;
  host.run_until([&] { return host.agent().report()[0].activity == Activity::kServing; });
  blobs.find(order.digest, BlobKind::kOpen,
             [&](std::optional<std::uint64_t> bytes) { found = bytes; });
  host.run_until([&] { return found.has_value(); });
  CHECK(found == text.size());
  order.origin = {};
  Reader reader;
  blobs.open(order, [&](const Result<std::shared_ptr<engine::Reader>>& readable) {
    REQUIRE(readable.has_value());
    reader.read(*readable, text.size());
  });
  host.run_until([&] { return reader.done.load(); });
  CHECK(reader.text == text);
}

TEST_CASE("of several hosts one reads the blob, and those who come later need no origin") {
  const std::string text = random_text(5 * kMiB, 2);
  std::optional<Origin> origin(text);
  engine::BlobSource order = order_of(text, origin->url());
  Cluster cluster(3);
  auto& hosts = cluster.hosts;
  auto& blobs = cluster.blobs;
  std::deque<Reader> readers(3);
  const auto want = [&](std::size_t i) {
    blobs[i].open(order, [&, i](const Result<std::shared_ptr<engine::Reader>>& readable) {
      REQUIRE(readable.has_value());
      readers[i].read(*readable, text.size());
    });
  };
  want(0);
  want(1);
  cluster.run_until([&] { return readers[0].done && readers[1].done; });
  CHECK(readers[0].text == text);
  CHECK(readers[1].text == text);
  CHECK(origin->sent <= text.size() + 2 * kMinChunkBytes);
  cluster.run_until([&] {
    return hosts[0].agent().counters().fetched == 1 && hosts[1].agent().counters().fetched == 1;
  });
  origin.reset();
  std::optional<std::uint64_t> found;
  blobs[2].find(order.digest, BlobKind::kOpen,
                [&](std::optional<std::uint64_t> bytes) { found = bytes.value_or(0); });
  cluster.run_until([&] { return found.has_value(); });
  CHECK(found == text.size());
  order.origin = {};
  want(2);
  cluster.run_until([&] { return readers[2].done.load(); });
  CHECK(readers[2].text == text);

  std::optional<NameRecord> record;
  blobs[0].remember("example/app:1", {order.digest, order.bytes, 1000});
  blobs[2].look_up("example/app:1", [&](const std::optional<NameRecord>& answer) {
    REQUIRE(answer.has_value());
    record = answer;
  });
  cluster.run_until([&] { return record.has_value(); });
  CHECK(record->digest == order.digest);
}

TEST_CASE("who reads another file from its origin keeps nobody from the right one") {
  const std::string text = random_text(5 * kMiB, 4);
  Origin lying(random_text(5 * kMiB, 5)), honest(text);
  Cluster cluster(3);
  // The first begins to read, and vouches for what it gets.
  cluster.blobs[0].open(order_of(text, lying.url()), [](const auto&) {});
  cluster.run_until([&] { return lying.requests > 0; });
  const auto has_it = [&](std::size_t i) {
    const auto all = cluster.hosts[i].agent().report();
    return !all.empty() && all[0].record.state == State::kComplete;
  };
  for (std::size_t i : {1, 2})
    cluster.blobs[i].open(order_of(text, honest.url()), [](const auto&) {});
  cluster.run_until([&] { return has_it(1) && has_it(2); });
  for (std::size_t i : {1, 2}) {
    Reader reader;
    cluster.blobs[i].open(order_of(text, honest.url()), [&](const auto& readable) {
      REQUIRE(readable.has_value());
      reader.read(*readable, text.size());
    });
    cluster.run_until([&] { return reader.done.load(); });
    CHECK(reader.text == text);
  }
}

TEST_CASE("what is not the file that was wanted is not kept") {
  const OnDisk disk;
  const std::string text = random_text(kMiB, 3);
  Origin origin(text);
  engine::BlobSource order = order_of(text, origin.url());
  order.digest.bytes[0] ^= 1;
  Host host(disk);
  StoreBlobs blobs(host.loop(), host.agent());
  blobs.open(order, [](const Result<std::shared_ptr<engine::Reader>>&) {});
  host.run_until([&] { return host.agent().counters().failed == 1; });
  CHECK(host.agent().report().empty());
  host.run_until([&] { return fs::is_empty(disk.store() / "contents"); });
}

TEST_CASE("private records do not displace a public tag") {
  const OnDisk disk;
  Host host(disk);
  StoreBlobs blobs(host.loop(), host.agent(), {"r.test"});
  const Sha256 digest = sha256_of(bytes_of("manifest"));
  const auto layer = [](std::size_t i) {
    return kPrivateNamePrefix + ("r.test/" + std::to_string(i));
  };
  blobs.remember("r.test/public:v1", {digest, 1, 1});
  for (std::size_t i = 0; i < engine::kMaxNotes; ++i)
    blobs.remember(layer(i), {digest, 1, static_cast<std::int64_t>(2 + i)});
  CHECK(has_record(host, blobs, "r.test/public:v1"));
  CHECK(!has_record(host, blobs, layer(0)));
  CHECK(has_record(host, blobs, layer(1)));
}

TEST_CASE("the records of private replicas have their own limit, also after a restart") {
  const OnDisk disk;
  Host host(disk);
  const Sha256 digest = sha256_of(bytes_of("layer"));
  const auto layer = [](std::size_t i) {
    return kPrivateNamePrefix + ("r.test/" + std::to_string(i));
  };
  constexpr std::size_t kSaved = engine::kMaxNotes + engine::kMaxReplicaNotes - 2;
  std::ofstream file(host.agent().store_folder() / "names");
  for (std::size_t i = 0; i < kSaved; ++i)
    file << R"({"private":")" << layer(i) << R"(","sha256":")" << digest.hex()
         << R"(","bytes":1,"told":)" << 1 + i << "}\n";
  file.close();
  StoreBlobs blobs(host.loop(), host.agent(), {"r.test"});
  const auto mark = host.agent().keep(blob_id(digest, BlobKind::kClosed), "operator");
  blobs.remember("r.test/public:v1", {digest, 1, 1});
  blobs.remember_replica(layer(kSaved), {digest, 1, kSaved}, BlobKind::kClosed);
  CHECK(has_record(host, blobs, layer(0)));
  for (const std::size_t i : {1, 2})
    blobs.remember_replica(layer(kSaved + i), {digest, 1, kSaved}, BlobKind::kClosed);
  CHECK(!has_record(host, blobs, layer(1)));
  CHECK(has_record(host, blobs, layer(2)));
  CHECK(has_record(host, blobs, "r.test/public:v1"));
}
