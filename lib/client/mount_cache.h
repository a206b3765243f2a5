// MountCache: the engine of a mount on a host without an agent.
//
// The cache folder has one store (engine/cache/catalog.h) for each source. The first mount of a
// source runs its engine, and serves the agent's protocol at the store's `socket`. Later mounts are
// its clients, and one of them takes over when it ends. A full disk evicts the stores that no mount
// uses.
#pragma once

#include <filesystem>
#include <functional>
#include <memory>

#include "agent/control.h"
#include "engine/local_engine.h"

namespace p2p::client {

class MountCache {
 public:
  // Adds this process's network to the configuration, and starts the engine.
  using StartEngine =
      std::function<Result<std::unique_ptr<engine::LocalEngine>>(engine::EngineConfig)>;

  // The source is a link or a URL.
  MountCache(net::Loop& loop, const std::filesystem::path& folder, const engine::Source& source,
             StartEngine start);

  // An engine::FindEngine. Null while another mount is starting or ending.
  Result<engine::Engine*> find_engine();
  // As Engine::stop().
  void stop(std::function<void()> done);

 private:
  Status try_to_host();
  std::filesystem::path socket() const;

  net::Loop& loop_;
  const std::filesystem::path store_;
  const StartEngine start_;
  Fd store_fd_;
  Time deadline_ = kNever;  // of the wait for another mount
  std::unique_ptr<engine::Engine> engine_;
  std::unique_ptr<agent::Control> control_;  // while this process hosts the engine
};

}  // namespace p2p::client
