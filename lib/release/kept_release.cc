#include "release/kept_release.h"

namespace p2p::release {

Judgement judge_kept_release(const ReleaseChanges& changes, const ReleaseUse& use) {
  using enum Verdict;
  using Action = ReleaseUse::Action;
  // A repair would change the files of a running application.
  const bool stays = use.action == Action::kStay;
  if (const auto& missing = changes.missing)
    return {stays || missing->is_obstructed ? kNeedNewCopy : kPutBackMissing, missing->path};
  // A new copy would lack what --before has made.
  if (stays || use.has_before) return {};

  // A follower has nobody to turn to, so it never refuses a copy that may work.
  const bool follows = use.action == Action::kFollow;
  if (follows && changes.rewritten) return {kPreferNewCopy, *changes.rewritten};
  // Shared paths always differ.
  if (use.has_shared) return {};
  if (follows && changes.edited_by_hook) return {kPreferNewCopy, *changes.edited_by_hook};

  // Without its input, --then can destroy data: `rm -r uploads/; ln -s ...` follows its own
  // symlink.
  const bool needs_input = use.has_then && !follows && !use.was_prepared;
  const auto& removed = changes.removed;
  if (use.action != Action::kRollback) {
    if (removed) return {needs_input ? kNeedNewCopy : kPreferNewCopy, removed->path};
    // `sed ... .env >out; ln -sf out .env` would empty its own output.
    if (use.has_then && changes.linked && changes.linked->is_to_output)
      return {kPreferNewCopy, changes.linked->path};
    return {};
  }

  if (!needs_input) return {};
  if (removed && !removed->are_all_empty) return {kNeedNewCopy, removed->path};
  return {changes.empty_files.empty() ? kUse : kRestoreEmptyFiles};
}

}  // namespace p2p::release
