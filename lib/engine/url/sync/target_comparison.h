// The comparison phase: finds the objects that a URL's target has already, and whether this host
// can serve those too.
#pragma once

#include <functional>
#include <set>

#include "engine/url/sync/sync_scope.h"

namespace p2p::engine {

struct Comparison {
  Bitfield held;  // the objects that the target has
  // The cache has all of those too, or `held_files` has the others, and a whole version is worth
  // the pass over them.
  bool is_cached = false;
  std::shared_ptr<const FileSource> held_files = nullptr;
  std::vector<ChunkIndex> damaged = {};  // held objects whose files fail their checksums
  bool is_unchecked = false;             // the target's files were to be served, but cannot be
  // The disk is so full that the update may delete files before it downloads.
  bool may_delete_first = false;
  // The data of the entries that have held objects.
  std::set<std::filesystem::path> lenders = {};
  // The lenders go on serving the held objects, in place of a whole version.
  bool stores_changes = false;
};

enum class TargetRole {
  kCopy,      // of the store's data
  kOffered,   // it may become the only copy, if the update brings most of a large content
  kOnlyCopy,  // in any case
};

// Calls UrlSource::compare. `serves_target`: no entry has the blob, so if the target is to become
// its only copy, the files that no entry has are hashed. Fails as a full store does if the update
// is to skip the store again.
void compare_target(SyncScope& scope, const BlobSource& blob, ObjectList objects, TargetRole role,
                    bool serves_target, std::function<void(const Result<Comparison>&)> done);

}  // namespace p2p::engine
