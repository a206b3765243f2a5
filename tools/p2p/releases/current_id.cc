#include "tools/p2p/releases/current_id.h"

#include "content/group_marks.h"
#include "content/private_entries.h"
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

// The manifest that 0.9.0 would publish for the same files.
Manifest as_published_before(Manifest manifest) {
  manifest.excludes.clear();
  set_all_marks(manifest, Audience::kOwner);
  return manifest;
}

bool has_same_paths(const Manifest& a, const Manifest& b) {
  return a.entries == b.entries && a.private_folders == b.private_folders &&
         a.excludes == b.excludes;
}

}  // namespace

Status keep_current_id(SeedOptions& options, const Manifest& walked, const Link& release,
                       const std::optional<client::Client>& agent) {
  const TreeOptions given = options.tree;
  const Manifest before = as_published_before(walked);
  const bool differs_from_before = !has_same_paths(before, walked);
  const bool may_be_fixed =
      options.tree_flags.chunking.empty() && walked.root == Manifest::Root::kFolder;
  if (!differs_from_before && !may_be_fixed) return {};

  const bool is_large = walked.layout().total_bytes >= kMinBytesForLookup;
  P2P_ASSIGN(const auto known, find_manifest(options, release, is_large, agent));
  const auto may_match = [&](const Manifest& paths, bool cuts) {
    return !known || (has_same_paths(*known, paths) &&
                      (known->cuts.has_value() == cuts || known->root == Manifest::Root::kFile));
  };

  ProgressLine line;
  P2P_ASSIGN(ScanOptions how, scan_options(line, options.chunk_size));
  how.name = options.name;
  how.on_refused = nullptr;
  for (const bool cuts : {true, false}) {
    const bool has_other_cuts = cuts != given.cuts_at_files;
    const bool may_be_before = differs_from_before && may_match(before, cuts);
    if (has_other_cuts ? !may_be_fixed || !(may_be_before || may_match(walked, cuts))
                       : !may_be_before)
      continue;

    how.tree = given;
    how.tree.cuts_at_files = cuts;
    const auto scanned = scan_path(options.paths.front(), how);
    if (!scanned && scanned.error().code == ErrorCode::kInterrupted) return scanned.error();
    if (!scanned) continue;
    const auto has_id = [&](const Manifest& each) {
      return content_id_of(encode_manifest(each)) == release.content;
    };
    const bool is_as_now = has_id(*scanned->manifest);
    if (!is_as_now && !has_id(as_published_before(*scanned->manifest))) continue;

    options.tree = how.tree;
    options.tree.records_excludes &= is_as_now;
    // No option leaves the marks for a group out, but a scan for a link's id does.
    if (!is_as_now && !encode_group_marks(walked).empty()) options.link = release.to_string();
    break;
  }
  return {};
}

}  // namespace p2p::cli
