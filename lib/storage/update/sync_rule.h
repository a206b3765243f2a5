// Decides whether a listing that lacks objects may be applied to a target. It does no I/O.
#pragma once

namespace p2p {

struct SyncSituation {
  enum class Target {
    kPassedOn,     // the store, or the source of a `cp`: it stands for the whole prefix
    kOverwritten,  // it exists, and is replaced whole
    kOther,        // it is new, or is updated file by file
  };

  Target target = Target::kOther;
  bool has_missing = false;  // an object is listed, but not found
  bool has_data = true;      // the listing has more than folder markers
  bool allows_empty = false;
  bool would_delete_files = false;  // by --delete, if the listing has no data
  bool has_deleted = false;         // an earlier attempt has needed the space
};

enum class SyncVerdict {
  kCommit,
  kCommitWithoutDeletions,
  kRefuseIncomplete,
  kRefuseOverwrite,    // it could delete the only copy of a missing object
  kRefuseEmpty,        // of a whole target
  kRefuseEmptyUpdate,  // --allow-empty would allow it
};

// A prefix with only folder markers may be a drained inbox or a failed upload, so it empties a copy
// only with --allow-empty. A missing object may have replaced others, as in a compaction, so
// nothing is deleted or replaced whole while there is one.
constexpr SyncVerdict sync_verdict_for(const SyncSituation& now) {
  using enum SyncVerdict;
  using Target = SyncSituation::Target;
  if (!now.has_data && !now.allows_empty) {
    if (now.target != Target::kOther) return kRefuseEmpty;
    if (now.would_delete_files) return kRefuseEmptyUpdate;
  }

  if (!now.has_missing) return kCommit;
  if (now.target == Target::kPassedOn || now.has_deleted) return kRefuseIncomplete;
  return now.target == Target::kOverwritten ? kRefuseOverwrite : kCommitWithoutDeletions;
}

}  // namespace p2p
