// CopySources: scans and seeds the sources of a `p2p cp`, one job at a time.
#pragma once

#include <deque>

#include "copy/host/route.h"
#include "copy/live_source.h"

namespace p2p::copy {

// Must live until the loop has stopped.
class CopySources {
 public:
  struct Handlers {
    std::function<void(const nlohmann::json&)> send;
    std::function<void(const Error&)> on_failed;
  };
  struct Config {
    std::string address;  // for Seeding
    HashJob hashing;
  };

  CopySources(net::Loop& loop, CopyRoute& route, Config config, Handlers handlers)
      : loop_(loop), route_(route), config_(std::move(config)), handlers_(std::move(handlers)) {}

  // Jobs wait until start(), which follows that of the route.
  void add(SeedJob job);
  void start() { end_task(); }
  void on_message(const Rescan& rescan);
  void on_message(const Copies& copies);
  // Reports the sources that can no longer be served. Call it regularly.
  void check();

 private:
  using Offer = LiveSource::Offer;
  struct Source {
    SeedJob job;
    LiveSource live;
    Seeding seeding = {};
    std::unique_ptr<engine::SeedHandle> seed = nullptr;
    std::optional<engine::SeedRequest> through_agent = {};  // the request of `seed`, if so
    bool is_offered = false;                                // `seeding` is sent
    enum class State { kScanning, kServing, kStale } state = State::kScanning;
  };

  void enqueue(std::function<void()> task);
  void end_task();
  void scan(const SeedJob& job);
  void serve(Source& source, Result<Offer> offer);
  void seed(Source& source, engine::SeedRequest request);
  void on_seeded(Source& source, const Result<engine::Seeded>& seeded);
  void leave_agent();
  void fail_as_changed(const std::string& path) const;

  net::Loop& loop_;
  CopyRoute& route_;
  const Config config_;
  const Handlers handlers_;
  // One secret for all sources lets them share their connections.
  const Secret secret_ = Secret::random();
  SnapshotSpace snapshots_;
  std::deque<Source> sources_;
  std::deque<std::function<void()>> tasks_ = {
      nullptr};  // the first is running, or stands for start()
};

}  // namespace p2p::copy
