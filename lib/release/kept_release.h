// Decides what must happen before a kept release becomes current again. It does no I/O.
#pragma once

#include <cstddef>
#include <filesystem>
#include <optional>
#include <vector>

namespace p2p::release {

// Describes how a release differs from the published one. Each path names one affected file.
struct ReleaseChanges {
  // Files that no hook has removed. The other fields are then unknown.
  struct Missing {
    std::filesystem::path path;
    bool is_obstructed = false;  // something else is in its place
  };
  // Files that a hook has removed, or whose folder has become a symlink.
  struct Removed {
    std::filesystem::path path;
    bool are_all_empty = true;  // and so among `empty_files`
  };
  // Files that have become symlinks to files.
  struct Linked {
    std::filesystem::path path;
    bool is_to_output = false;  // --then writes the link's target, perhaps from this very file
  };

  std::optional<Missing> missing = {};
  std::optional<Removed> removed = {};
  std::optional<std::filesystem::path> rewritten = {};  // not by a hook
  std::optional<std::filesystem::path> edited_by_hook = {};
  std::optional<Linked> linked = {};
  // The manifest's entries that are empty, like log/.keep, and that a hook has removed or replaced.
  std::vector<std::size_t> empty_files = {};
};

struct ReleaseUse {
  enum class Action {
    kStay,  // it is current already
    kRollback,
    kRelease,
    kFollow,
  };
  Action action = Action::kRelease;
  bool has_then = false, has_before = false, has_shared = false;  // the command's flags
  // It was installed with --shared or --before, which a rollback need not repeat.
  bool was_prepared = false;
};

enum class Verdict {
  kUse,
  kRestoreEmptyFiles,  // and use it
  kPutBackMissing,     // and judge it again
  kPreferNewCopy,      // but use it if none can be fetched
  kNeedNewCopy,
};

struct Judgement {
  Verdict verdict = Verdict::kUse;
  std::filesystem::path path = {};  // the file that decides it; empty for the first two verdicts
};

Judgement judge_kept_release(const ReleaseChanges& changes, const ReleaseUse& use);

}  // namespace p2p::release
