// Decides what must happen before a kept release becomes current again. It does no I/O.
#pragma once

#include <cstddef>
#include <filesystem>
#include <optional>
#include <vector>

namespace p2p::release {

// Describes how a release differs from the published one. Each path names one affected file, and
// numbers are those of the manifest's entries.
struct ReleaseChanges {
  // Files that no hook has removed. The other fields are then unknown.
  struct Missing {
    std::filesystem::path path;
    bool is_obstructed = false;  // something else is in its place
  };
  // Files that were written to, not by a hook, and are not known to be intact.
  struct Edited {
    std::filesystem::path path;
    bool is_certain = false;  // otherwise only the published bytes can tell
    std::vector<std::size_t> entries = {};
  };
  // Files that a hook has removed, or whose folder has become a symlink.
  struct Removed {
    std::filesystem::path path;
    bool are_all_empty = true;  // and so among `empty_files`
  };
  // Files that have become symlinks to a file that --then writes, perhaps from the published one.
  struct LinkedToOutput {
    std::filesystem::path path;
    std::vector<std::size_t> entries = {};
  };

  std::optional<Missing> missing = {};
  std::optional<Edited> edited = {};

  // The rest is set only for a release whose hooks were not recorded, as up to version 0.8.
  std::optional<Removed> removed = {};
  std::optional<std::filesystem::path> edited_by_hook = {};
  std::optional<LinkedToOutput> linked_to_output = {};
  // Empty files, like log/.keep, that a hook has removed or replaced.
  std::vector<std::size_t> empty_files = {};
};

struct ReleaseUse {
  enum class Action { kRollback, kRelease, kFollow };
  Action action = Action::kRelease;
  bool has_then = false, has_before = false, has_shared = false, overwrites = false;  // its flags
  // It was installed with --shared or --before, which a rollback need not repeat.
  bool was_prepared = false;
  bool is_current = false;
  bool has_tried_new_copy = false;
};

enum class Verdict {
  kUse,
  kRestoreEmptyFiles,  // and use it
  kPutBackMissing,     // and judge it again
  kPreferNewCopy,      // or judge it again if none can be fetched
  kNeedNewCopy,
  kRefuseEdit,
  kRefuseHook,
};

struct Judgement {
  Verdict verdict = Verdict::kUse;
  std::filesystem::path path = {};  // the file that decides it; empty for the first two verdicts
};

// The recorded changes of a hook need no verdict, since they are always put back for that hook.
Judgement judge_kept_release(const ReleaseChanges& changes, const ReleaseUse& use);

}  // namespace p2p::release
