// Decides whether a listing without data may be applied to a target. It does no I/O.
#pragma once

namespace p2p {

struct SyncSituation {
  enum class Target {
    kPassedOn,     // the store, or the source of a `cp`: it stands for the whole prefix
    kOverwritten,  // it exists, and is replaced whole
    kOther,        // it is new, or is updated file by file
  };

  Target target = Target::kOther;
  bool has_data = true;  // the listing has more than folder markers
  bool allows_empty = false;
  bool would_delete_files = false;  // by --delete, if the listing has no data
};

enum class SyncVerdict {
  kCommit,
  kRefuseEmpty,        // of a whole target
  kRefuseEmptyUpdate,  // --allow-empty would allow it
};

// A prefix with only folder markers may be a drained inbox or a failed upload, so it empties a copy
// only with --allow-empty.
constexpr SyncVerdict sync_verdict_for(const SyncSituation& now) {
  using enum SyncVerdict;
  using Target = SyncSituation::Target;
  if (!now.has_data && !now.allows_empty) {
    if (now.target != Target::kOther) return kRefuseEmpty;
    if (now.would_delete_files) return kRefuseEmptyUpdate;
  }

  return kCommit;
}

}  // namespace p2p
