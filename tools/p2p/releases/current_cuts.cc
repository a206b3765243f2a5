#include "tools/p2p/releases/current_cuts.h"

#include "crypto/digest.h"
#include "storage/scan/scan.h"
#include "tools/p2p/engine_choice.h"
#include "tools/p2p/progress_line.h"

namespace p2p::cli {
namespace {

// A smaller folder is hashed faster than a peer is found.
constexpr std::uint64_t kMinBytesForLookup = std::uint64_t{256} * 1024 * 1024;

// Null if it is not at hand. An agent has the manifests of the releases that it has published.
Result<std::shared_ptr<const Manifest>> find_manifest(const SeedOptions& options,
                                                      const Link& release, bool asks_peers,
                                                      const std::optional<client::Client>& agent) {
  if (!agent && !asks_peers) return {nullptr};
  engine::Request request{
      .source = release, .demand = engine::Demand::kManifest, .timeout = std::chrono::seconds(1)};
  if (!asks_peers) request.source = engine::StoredSource{release.content.hex()};

  // The seed that follows needs the ports.
  NetworkOptions network = options;
  network.listen.clear();
  const auto found = fetch_manifest({std::move(request), agent}, network);
  if (!found && found.error().code == ErrorCode::kInterrupted) return found.error();
  return found ? found->manifest : nullptr;
}

}  // namespace

Result<bool> matches_with_fixed_cuts(const SeedOptions& options, const Link& release,
                                     const std::optional<client::Client>& agent) {
  const std::string& path = options.paths.front();
  if (!options.tree_flags.chunking.empty()) return false;
  const auto walked = walk_paths({path}, {options.name, true, options.tree});
  if (!walked || walked->manifest.root == Manifest::Root::kFile) return false;

  const bool is_large = walked->manifest.layout().total_bytes >= kMinBytesForLookup;
  P2P_ASSIGN(const auto known, find_manifest(options, release, is_large, agent));
  if (known && (known->cuts || known->entries != walked->manifest.entries)) return false;

  ProgressLine line;
  P2P_ASSIGN(ScanOptions how, scan_options(line, options.chunk_size));
  how.name = options.name;
  how.tree = options.tree;
  how.tree.cuts_at_files = false;
  how.on_refused = nullptr;
  const auto scanned = scan_path(path, how);
  if (!scanned && scanned.error().code == ErrorCode::kInterrupted) return scanned.error();
  return scanned && content_id_of(encode_manifest(*scanned->manifest)) == release.content;
}

}  // namespace p2p::cli
