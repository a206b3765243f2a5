// ReleaseRepair: puts published paths back into a kept release, and leaves the rest of it as it is.
// The data collects beside the release, which changes only in apply(). All methods block.
//
// Order of calls: plan(); take_from_folders(), then take_from() unless has_all_data();
// check_edits(); apply() under the folder's lock; optionally undo().
#pragma once

#include <algorithm>
#include <filesystem>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "content/byte_source.h"
#include "release/installed_files.h"
#include "release/path_record.h"
#include "storage/download/target_folders.h"

namespace p2p::release {

// Names the paths to put back. Numbers are those of the manifest's entries.
struct RepairOrder {
  bool missing = false;                  // all that are missing, although no hook has removed them
  std::vector<std::size_t> edited = {};  // they may turn out to be intact
  bool overwrites = false;               // edited files, and what obstructs a missing one, go aside
  std::vector<std::size_t> empty_files = {};  // see ReleaseChanges
  std::string then = {};                      // all that this command has changed
  // Paths within the first are never put back. Those within the second always are.
  std::vector<std::filesystem::path> shared = {}, unshared = {};

  bool is_empty() const {
    return !missing && edited.empty() && empty_files.empty() && then.empty() && unshared.empty();
  }
};

// kCorrupt, with the advice to pass --overwrite.
Error edit_error(const ContentId& id, const std::string& files);

class ReleaseRepair {
 public:
  using Pointer = std::shared_ptr<ReleaseRepair>;
  // Null if there is nothing to put back.
  static Result<Pointer> plan(const ReleasesFolder& folder, const ContentId& id, RepairOrder order);
  ~ReleaseRepair();

  // Uses the files that other releases have at the same paths, wherever they prove to be the same.
  Status take_from_folders(const std::vector<std::filesystem::path>& releases);
  // `content` has the bytes of this release.
  Status take_from(ByteSource& content);
  bool has_all_data() const { return needed_.none(); }
  // The error for the files that still lack data, since it could not be fetched.
  Error lack_error(const Error& why) const;
  // Fails if a file really was edited, unless the order overwrites it.
  Status check_edits();

  const std::shared_ptr<const Manifest>& manifest() const { return installed_.manifest; }
  // After check_edits(): false if all paths have turned out to be intact.
  bool has_changes() const {
    return std::ranges::any_of(
        tasks_, [](const auto& each) { return each.second.reason != Reason::kIntact; });
  }
  bool is_only_for_hook() const {
    return std::ranges::all_of(tasks_, [](const auto& each) { return each.second.is_for_hook(); });
  }

  // A path gets the metadata that the PathRecord has, or else that of an installation. A symlink in
  // its way is never followed. A replaced file is moved aside, unless the hook has written it.
  // After a failure the release is as it was.
  Status apply(Restore restore);
  // Takes back what was restored for --then, which does not run after all. A failure is only
  // logged.
  void undo() { take_back(true); }

 private:
  // In rising order of precedence in messages.
  enum class Reason { kIntact, kMissing, kUnshared, kEmptied, kEdited, kHook };
  struct Task {
    Reason reason;
    PathState wanted;
    bool is_original = false;  // `wanted` is from the PathRecord; else it has only kind and target
    bool needs_chunks = false;

    bool is_for_hook() const { return reason == Reason::kHook || reason == Reason::kEmptied; }
  };
  // A change that apply() has made at a path.
  struct Step {
    std::size_t index;
    std::filesystem::path displaced = {};
    bool is_placed = false, is_kept_aside = false;
  };

  ReleaseRepair(ReleasesFolder folder, const ContentId& id, RepairOrder order,
                InstalledFiles installed, ReleaseTree tree, std::optional<PathRecord> record);

  void add_task(std::size_t index, Reason reason);
  Status choose_published_paths();
  Status choose_changes_of_hook();
  Status add_parents();
  Status copy_original(std::size_t index, const Fd& saved, const Fd& staged) const;
  Status stage_originals();
  std::string describe(Reason reason, bool only_lacking = false) const;
  const ReleaseFile& file_at(std::size_t index) const;
  const Task* task_of(const ReleaseFile& file) const;

  Fd open_source(const ReleaseFile& file, int other_release, bool trusts_changed) const;
  Status stage_published(ChunkIndex chunk, Bytes& verified);
  Status stage(ChunkIndex chunk, ByteView verified);
  Result<Opened> open_staged(std::size_t index, int flags) const;
  bool is_staged_same(std::size_t index) const;

  std::optional<Metadata> metadata_of(std::size_t index, RestoreJob& job) const;
  Status place_all(Restore restore);
  Status stage_metadata(std::size_t index, int parent, Audience limit, RestoreJob job);
  Status displace(Step& step, int parent, const PathState& now);
  Status place(std::size_t index, int parent, Audience mark, RestoreJob job);
  void record_result();
  void take_back(bool only_for_hook);

  const ReleasesFolder folder_;
  const ContentId id_;
  const RepairOrder order_;
  InstalledFiles installed_;
  const Layout layout_ = manifest()->layout();
  const ReleaseTree tree_;
  std::optional<PathRecord> record_;
  const Fd originals_ = folder_.open_originals(id_);
  const Fd published_copy_ = open_folder(folder_.published_copy(id_));
  std::map<std::size_t, Task> tasks_;  // by the index in `tree_`
  Bitfield needed_{layout_.chunk_count()};
  std::filesystem::path staging_, aside_;
  Fd staging_fd_;
  std::vector<Step> steps_;
};

}  // namespace p2p::release
