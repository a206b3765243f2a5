// Seed: an engine that serves one content in the foreground, as `p2p seed` does without an agent.
#pragma once

#include <memory>
#include <vector>

#include "engine/local_engine.h"
#include "node/swarm_session.h"
#include "storage/scan.h"

namespace p2p::engine {

struct SeedConfig {
  NetworkConfig network;
  std::filesystem::path path;
  TreeOptions tree;
  Scan scan;  // its manifest and files
  // The secret, and the addresses of an earlier link that this seeder joins. Without a secret, the
  // content is closed by the cluster key.
  Link link;
  OnFetcherGone on_fetcher_gone = nullptr;
};

class Seed {
 public:
  Seed(net::Loop& loop, SeedConfig config);

  // Listens, and returns the link with this host added. kUsage if that would be too long.
  Result<Link> start();
  // Says good-bye to everybody, and then stops the loop. A second call stops it at once.
  void stop();
  // The same as soon as nobody fetches. Trackers name this host no more.
  void stop_when_done();
  void set_cluster_keys(const Keyring& keys);

  LocalEngine& engine() { return engine_; }
  std::uint16_t port() const;
  std::vector<net::Fetcher> fetchers() const;
  std::uint64_t sent_bytes() const;

 private:
  void tick();

  net::Loop& loop_;
  SeedConfig config_;
  LocalEngine engine_;
  net::HostedSwarm* swarm_ = nullptr;
  net::Timer tick_timer_;
  bool has_warned_ = false, is_ending_ = false;
};

}  // namespace p2p::engine
