// The request, events and handle of Engine::seed().
#pragma once

#include <filesystem>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "content/excludes.h"
#include "content/link.h"
#include "content/manifest.h"
#include "engine/user.h"
#include "node/swarm/swarm_session.h"

namespace p2p {
struct Scan;
}

namespace p2p::engine {

// A peer that lacked chunks of a served content has all that it wants, or has left.
using OnFetcherGone = std::function<void(const ContentId&, const node::Fetcher&, bool complete)>;

struct SeedRequest {
  std::vector<std::filesystem::path> paths;  // several become one folder; absolute for an agent
  std::optional<Link> link = std::nullopt;   // to become one more seeder of this link
  std::vector<HostPort> trackers = {};       // for the link, in addition to the engine's
  std::optional<std::uint32_t> chunk_bytes = std::nullopt;
  std::string name = {};  // of the content; empty: that of the path
  TreeOptions tree = {};
  bool rehash = false;
  // The seeding ends with the handle. Otherwise it lasts until the content is removed.
  bool is_transient = false;
  // identity_of() the paths, or empty. An engine that sees other files there, as in a private /tmp,
  // fails with kIo.
  std::string identity = {};
  // Paths that are seeded already with the defaults of 0.8.0 keep their id while they are
  // unchanged.
  bool keeps_id = false;
  // Chunks are encoded against these older versions for peers that have one. Absolute for an agent.
  std::vector<std::filesystem::path> older = {};

  Requester user = {};  // set by the agent

  // Only a LocalEngine takes these. With any of them the paths are not walked.
  std::filesystem::path manifest = {};  // see LocalCopy
  std::shared_ptr<const Manifest> link_manifest = nullptr;
  std::shared_ptr<Scan> scan = nullptr;  // of the paths; served at once, and not transient
};

// Identifies the paths' inodes on this host. Empty if one cannot be examined. Blocks.
std::string identity_of(const std::vector<std::filesystem::path>& paths);

struct Seeded {
  Link link;
  bool in_store = false;  // the engine had the content already, and serves that copy
};

// Each may be null. They run on the loop, and may destroy the handle.
struct SeedEvents {
  std::function<void(std::uint64_t done_bytes, std::uint64_t total_bytes)> on_hashing = nullptr;
  std::function<void(const std::string& line)> on_refused = nullptr;  // see OnRefused
  std::function<void(const std::string&)> on_warning = nullptr;
  // Peers can fetch by the link. If it fails later, a transient seeding gets an error too.
  std::function<void(const Result<Seeded>&)> on_seeded = nullptr;
  // A peer that lacked chunks has all that it wants, or has left.
  std::function<void(const node::Fetcher&, bool complete)> on_fetcher_gone = nullptr;
};

inline constexpr std::size_t kMaxShownFetchers = 50;

struct Uploads {
  std::vector<node::Fetcher> fetchers;  // the furthest, up to kMaxShownFetchers
  std::uint64_t sent_bytes = 0;
  std::size_t more_fetchers = 0;

  std::size_t count() const { return fetchers.size() + more_fetchers; }
};

// An agent reports uploads and fetchers only for a transient seeding.
class SeedHandle {
 public:
  virtual ~SeedHandle() = default;
  virtual Uploads uploads() const = 0;
  // Trackers name this host no more, unless it is an agent.
  virtual void stop_announcing() {}
};

}  // namespace p2p::engine
