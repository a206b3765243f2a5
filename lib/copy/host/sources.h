// CopySources: scans and seeds the sources of a `p2p cp`, one job at a time.
#pragma once

#include <deque>

#include "copy/live_source.h"
#include "engine/local_engine.h"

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

  CopySources(net::Loop& loop, engine::LocalEngine& engine, Config config, Handlers handlers)
      : loop_(loop), engine_(engine), config_(std::move(config)), handlers_(std::move(handlers)) {}

  void add(SeedJob job);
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
    enum class State { kScanning, kServing, kStale } state = State::kScanning;
  };

  void enqueue(std::function<void()> task);
  void end_task();
  void scan(const SeedJob& job);
  void serve(Source& source, Result<Offer> offer);
  void fail_as_changed(const std::string& path) const;

  net::Loop& loop_;
  engine::LocalEngine& engine_;
  const Config config_;
  const Handlers handlers_;
  // One secret for all sources lets them share their connections.
  const Secret secret_ = Secret::random();
  SnapshotSpace snapshots_;
  std::deque<Source> sources_;
  std::deque<std::function<void()>> tasks_;  // the first is running
};

}  // namespace p2p::copy
