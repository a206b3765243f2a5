#include "release/kept_release.h"

namespace p2p::release {
namespace {

using Action = ReleaseUse::Action;

Judgement judge_missing(const ReleaseChanges::Missing& missing, const ReleaseUse& use) {
  using enum Verdict;
  // A follower changes no file of a running application unasked.
  if (use.is_current && use.action == Action::kFollow) return {kNeedNewCopy, missing.path};
  if (!missing.is_obstructed) return {kPutBackMissing, missing.path};
  if (!use.is_current) return {kNeedNewCopy, missing.path};
  return {use.overwrites ? kPutBackMissing : kRefuseEdit, missing.path};
}

// For a release that is not current. Nothing tells which hook has made its changes.
Judgement judge_unrecorded_hooks(const ReleaseChanges& changes, const ReleaseUse& use) {
  using enum Verdict;
  // A new copy would lack what --before has made, and shared paths always differ.
  if (use.has_before || use.has_shared) return {};
  // A follower has nobody to turn to, so it never refuses a copy that may work.
  const bool follows = use.action == Action::kFollow;
  if (follows && changes.edited_by_hook) return {kPreferNewCopy, *changes.edited_by_hook};

  // Without its input, --then can destroy data: `rm -r uploads/; ln -s ...` follows its own
  // symlink.
  const bool needs_input = use.has_then && !follows && !use.was_prepared;
  const auto& removed = changes.removed;
  if (use.action != Action::kRollback) {
    if (removed) return {needs_input ? kNeedNewCopy : kPreferNewCopy, removed->path};
    if (use.has_then && changes.linked_to_output)
      return {kPreferNewCopy, changes.linked_to_output->path};
    return {};
  }

  if (!needs_input) return {};
  if (removed && !removed->are_all_empty) return {kNeedNewCopy, removed->path};
  return {changes.empty_files.empty() ? kUse : kRestoreEmptyFiles};
}

}  // namespace

Judgement judge_kept_release(const ReleaseChanges& changes, const ReleaseUse& use) {
  using enum Verdict;
  if (changes.missing) return judge_missing(*changes.missing, use);
  const auto& edited = changes.edited;
  if (use.action == Action::kRelease && !use.overwrites && edited && edited->is_certain)
    return {kRefuseEdit, edited->path};
  if (use.is_current) return {};

  const bool replaces_edits = use.action == Action::kFollow && !use.has_before;
  Judgement judgement = edited && replaces_edits ? Judgement{kPreferNewCopy, edited->path}
                                                 : judge_unrecorded_hooks(changes, use);
  if (judgement.verdict == kPreferNewCopy && use.has_tried_new_copy) judgement = {};

  // `sed ... .env >out; ln -sf out .env` would empty its own output.
  if (judgement.verdict <= kRestoreEmptyFiles && use.has_then && changes.linked_to_output)
    return {kRefuseHook, changes.linked_to_output->path};
  return judgement;
}

}  // namespace p2p::release
