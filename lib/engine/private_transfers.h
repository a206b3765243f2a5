// PrivateTransfers: swarms that an agent runs for one command each, as for `p2p cp`. They share its
// port, limits and priorities.
//
// They have no entry in the engine or its store, and are announced only to their link's seeders. So
// no request, grant, HTTP client, tracker or member can find them. The command does all reading and
// writing, and a transfer ends with its handle.
#pragma once

#include <map>
#include <memory>
#include <vector>

#include "engine/local_engine.h"
#include "engine/remote_target.h"
#include "net/transport/events.h"

namespace p2p::engine {

// Each takes one of the socket's connections, and most of those are left for other commands.
inline constexpr std::size_t kMaxPrivateTransfers = 128;

struct PrivateRequest {
  Link link;  // with a secret; its trackers and members are ignored
  // A random number of the command. Its request replaces its earlier one for the same link.
  std::uint64_t owner = 0;
  std::uint64_t up_limit = 0;             // for all transfers with this secret together
  std::vector<HostPort> advertised = {};  // in place of the agent's own
};

class PrivateTransfer {
 public:
  virtual ~PrivateTransfer() = default;
  // As Handle::interrupt().
  virtual void interrupt() = 0;
};

class PrivateTransfers {
 public:
  using Opened = Result<std::unique_ptr<PrivateTransfer>>;

  // The engine must outlive this, and this all transfers.
  explicit PrivateTransfers(LocalEngine& engine) : engine_(engine) {}

  // Both fail with kLimit, or with Cause::kInUse if the engine is in that swarm already.
  //
  // Downloads into an only copy, and then serves it.
  Opened fetch(const PrivateRequest& request, std::shared_ptr<RemoteTarget> target, Events events);
  // Serves a complete content, and keeps its peer list. `on_banned` is that of SessionHandlers.
  Opened seed(const PrivateRequest& request, net::ContentIo content,
              std::function<void()> on_banned);

 private:
  class Swarm;
  class Fetch;
  class Offer;

  Status admit(const PrivateRequest& request);
  std::shared_ptr<net::Bandwidth> bandwidth_for(const Secret& secret) const;

  LocalEngine& engine_;
  std::map<SwarmId, Swarm*> swarms_;
};

}  // namespace p2p::engine
