// Random mixes of parts, readers and whole fetches, with restarts. Every request and read ends, the
// bytes are right, and the cache keeps its limit.
#include <algorithm>
#include <catch2/catch.hpp>
#include <list>
#include <thread>

#include "tests/engine/hosts.h"

using namespace p2p;
using namespace p2p::engine;
using namespace p2p::engine::test;

namespace {

constexpr int kSteps = 100;
constexpr unsigned kFiles = 6;
constexpr std::uint64_t kFileBytes = 2 * kMinChunkBytes + 1000;  // neighbours share a chunk
constexpr std::uint64_t kTotalBytes = kFiles * kFileBytes;

struct Client : Tracked {
  Client(Engine& engine, const Request& asked, const Release& its_release, std::uint64_t its_file)
      : Tracked(engine, asked), request(asked), release(its_release), file(its_file) {}
  bool is_settled() const {
    const bool is_ready =
        has_ended() || (is_open && request.demand == Demand::kOnRead && !is_interrupted);
    return is_ready &&
           std::ranges::all_of(reads, [](const auto& read) { return read.first.has_ended(); });
  }

  const Request request;
  const Release& release;
  const std::uint64_t file;  // that a part selects
  bool is_interrupted = false;
  std::vector<std::pair<StartedRead, std::string_view>> reads;  // with the expected bytes
};

class Workload {
 public:
  Workload(std::uint64_t seed, std::uint64_t max_bytes) : random_(seed), max_bytes_(max_bytes) {
    for (const char* name : {"red", "green", "blue", "black"})
      links_.push_back(
          seeder_->seed(releases_.emplace_back(disk_.release(name, kTotalBytes, kFiles))));
    host_.emplace(disk_, max_bytes_);
    seeder_thread_ = std::thread([this] { seeder_->loop().run(); });
  }
  ~Workload() { stop_seeder(); }

  void run() {
    for (int step = 0; step < kSteps; ++step) {
      CAPTURE(step);
      act();
      const Time until = net::Loop::now() + std::chrono::microseconds(random_.below(20'000));
      if (random_.chance(0.6)) host_->run_until([&] { return net::Loop::now() >= until; });
    }
    settle();
    while (!clients_.empty()) close(clients_.begin());
    host_->run_until(
        [&] { return std::ranges::none_of(host_->agent().report(), &ContentReport::in_use); });
    if (max_bytes_ > 0) return host_->check_limit(max_bytes_);
    // Nothing was evicted, so each completed or detached selection is there without a peer.
    stop_seeder();
    for (const Request& request : promised_)
      Tracked(host_->agent(), {.source = request.source, .part = request.part})
          .require_complete(host_->loop());
  }

 private:
  void act() {
    const std::uint64_t choice = random_.below(20);
    if (choice < 5 || clients_.empty()) return open();
    const auto client =
        std::next(clients_.begin(), static_cast<std::ptrdiff_t>(random_.below(clients_.size())));
    if (choice < 14) return read(*client);
    if (choice < 16) return close(client);
    if (choice < 18) return settle();
    if (choice < 19) {
      client->is_interrupted = true;
      return client->handle->interrupt();
    }
    while (!clients_.empty()) close(clients_.begin());
    host_.emplace(disk_, max_bytes_);
  }

  void open() {
    const std::size_t which = random_.below(releases_.size());
    const std::uint64_t file = random_.below(kFiles), kind = random_.below(12);
    Request request{.source = links_[which], .reads = true};
    if (kind < 5) request.part.only = {std::to_string(file)};
    request.detach = kind < 2;
    if (kind == 4) request.demand = Demand::kBackground;
    if (kind == 6) request.demand = Demand::kManifest;
    if (kind > 6) request.demand = Demand::kOnRead;
    clients_.emplace_back(host_->agent(), request, releases_[which], file);
  }

  void read(Client& client) {
    const bool is_part = !client.request.part.empty();
    const std::uint64_t bytes = 1 + random_.below(kMinChunkBytes);
    const std::uint64_t offset = (is_part ? client.file * kFileBytes : 0) +
                                 random_.below((is_part ? kFileBytes : kTotalBytes) - bytes + 1);
    if (!client.is_open || client.request.demand == Demand::kManifest) return;
    client.reads.emplace_back(StartedRead(*client.handle->bytes(), offset, bytes),
                              std::string_view(client.release.text).substr(offset, bytes));
  }

  void close(std::list<Client>::iterator client) {
    check(*client);
    const Demand demand = client->request.demand;
    if (client->done && demand != Demand::kManifest) promised_.push_back(client->request);
    client->handle.reset();
    client->is_interrupted = true;
    for (const auto& read : client->reads) (void)read.first.result();
    check(*client);
    clients_.erase(client);
  }

  void settle() {
    host_->run_until([&] { return std::ranges::all_of(clients_, &Client::is_settled); });
    if (max_bytes_ > 0) host_->check_limit(max_bytes_);
  }

  void check(const Client& client) const {
    const auto check_error = [&](const Error& why) {
      INFO(why.message);
      CHECK(((why.code == ErrorCode::kLimit && max_bytes_ > 0) ||
             (why.code == ErrorCode::kInterrupted && client.is_interrupted)));
    };
    if (client.failure) check_error(*client.failure);
    if (client.is_open && client.handle)
      CHECK(encode_manifest(*client.handle->manifest()) == client.release.encoded);
    for (const auto& [read, expected] : client.reads) {
      if (!read.has_ended()) continue;
      if (read.result())
        CHECK((read.text() == expected));
      else
        check_error(read.error());
    }
  }

  void stop_seeder() {
    if (!seeder_) return;
    seeder_->loop().post([this] { seeder_->loop().stop(); });
    seeder_thread_.join();
    seeder_.reset();
  }

  Random random_;
  const std::uint64_t max_bytes_;
  OnDisk seeder_disk_, disk_;
  std::vector<Release> releases_;
  std::vector<Link> links_;
  // Each has its own loop, so that a restart of the host also ends its disk jobs.
  std::optional<Host> seeder_{std::in_place, seeder_disk_}, host_;
  std::thread seeder_thread_;
  std::list<Client> clients_;
  std::vector<Request> promised_;
};

}  // namespace

// Each seed is a test case, so that they run in parallel.
TEMPLATE_TEST_CASE_SIG("random selections end with the right bytes, and survive restarts", "",
                       ((int seed), seed), 1, 2, 3, 4) {
  Workload(seed, 0).run();
}

TEMPLATE_TEST_CASE_SIG("random selections keep the limit of a small cache", "", ((int seed), seed),
                       1, 2, 3, 4, 5, 6) {
  Workload(seed, seed % 2 == 0 ? kTotalBytes / 2 : kTotalBytes * 3 / 2).run();
}
