// UpdatePlan: compares an existing target with a content, and finds what an update must change. It
// never writes to the target.
//
// make() hashes the target's files as if they were the content's. A chunk that matches is present.
// A manifest has no hashes of single files, so the files that share another chunk are undecided
// until decide() has compared them with that chunk's bytes. A new name of a hard link is read
// through a name that the target has.
#pragma once

#include <deque>
#include <filesystem>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "content/part.h"
#include "os/file_system.h"
#include "storage/download/store.h"
#include "storage/download/target_folders.h"
#include "storage/files/file_set.h"
#include "storage/records/place_records.h"
#include "storage/reuse/old_contents.h"
#include "storage/update/permissions.h"
#include "storage/update/surplus.h"

namespace p2p {

enum class Change : std::uint8_t { kNone, kUndecided, kAdd, kReplace, kMetadata, kDelete };

class UpdatePlan {
 public:
  struct Line {
    Change change;
    std::string path;    // that of a folder ends in '/'
    std::string detail;  // for kMetadata and kUndecided
  };

  // A target that does not exist lacks everything. kExists: the target is of the other kind, or
  // something that must stay is in the way.
  static Result<std::unique_ptr<UpdatePlan>> make(std::shared_ptr<const Manifest> manifest,
                                                  const std::filesystem::path& target,
                                                  const StoreOptions& options);

  const Part& part() const { return part_; }
  const Bitfield& present() const { return present_; }
  // Reads the present chunks, and notices if they change. Null if the target does not exist.
  std::unique_ptr<FileSet> take_files() { return std::move(files_); }
  // The chunks that decide() may read.
  Bitfield undecided_chunks() const;
  // `content` must have those chunks. Errors: of `content`; kExists as for make().
  // Files that count as equal are also compared with the chunks of `at_hand`; kCorrupt if one
  // differs.
  Status decide(const ChunkReader& content, const Bitfield& at_hand = {});
  // In place of decide(): gives an undecided file the result of a comparison by other means.
  void decide_file(std::size_t entry, bool is_equal);
  // Ends those decisions. Other files stay kUndecided. Errors: kExists as for make().
  Status end_decisions();

  // The files that the update may replace or leave behind, and those that share a `missing` chunk
  // with them, as a source of moved or shifted data. `with_kept` adds the other files that stay.
  // May be null.
  OpenOldSources older_version(const Bitfield& missing, bool with_kept = false) const;

  // The present chunks in files that are unchanged since the target's record. A store with that
  // version need not hash them again.
  std::optional<ProvenRanges> proven_ranges() const;

  // The entry must be a file or symlink; lines() has the changes of folders.
  Change change_of(std::size_t entry) const { return entries_[entry].change; }
  // See PathAccess.
  Audience limit_of(std::size_t entry) const { return entries_[entry].access.limit; }
  // The entry whose file this one is to be a hard link of; else the entry itself.
  std::size_t first_name(std::size_t entry) const { return first_names_[entry]; }
  // As make() found it; st_mode is 0 if there was nothing.
  const struct stat& found(std::size_t entry) const { return entries_[entry].status; }
  // For the bytes that it had then.
  FileEvidence evidence(std::size_t entry) const {
    return FileEvidence::of_settled_read(stamp_of(found(entry)), began_ns_);
  }
  // See is_look_recent().
  bool is_recent() const { return is_look_recent(entries_.size(), began_ns_, looked_ns_); }
  // For the HashRecord of the updated target.
  std::int64_t no_xattrs_before_ns() const { return no_xattrs_before_ns_; }
  // Without those that other file systems are mounted on.
  const std::vector<ContentFolder>& folders() const { return folders_; }
  const Surplus& surplus() const { return surplus_; }
  // Takes from the surplus what has become protected, or holds new files, since make(). Errors: as
  // there.
  Status review_surplus();
  // Whether decide() may still stop the update, for a private file that more users can read here.
  bool may_leak() const;
  // For Placement::deletes_before: the surplus is gone, and still counts as a change.
  void on_surplus_deleted();
  // Files that are to be replaced, and have no chunk that is present. The largest come first.
  std::vector<std::size_t> outdated_files() const;
  // Sorted by path.
  std::vector<Line> lines() const;
  UpdateCounts counts() const;
  // For the user. Empty unless make() has read nearly all of the target.
  const std::string& why_rehashed() const { return why_rehashed_; }
  // Warnings for the user, to be shown before the download.
  std::vector<std::string> notes() const;
  // The warning among them, if any, that the top folder stays more closed than its source.
  const std::optional<std::string>& closed_top_note() const { return closed_top_note_; }
  // Whether a fresh copy would lose an owner, a group, an ACL or a private mode that the target
  // has.
  bool has_own_permissions() const;
  // The archive's, without the access that a kept group or ACL must not gain.
  Metadata metadata_of(std::size_t entry) const;

  const Placement& placement() const { return placement_; }
  const Manifest& manifest() const { return *manifest_; }
  const std::filesystem::path& target() const { return target_; }
  // The target, or the folder of a single file, and the path of an entry beneath it.
  const Fd& root() const { return root_; }
  const std::filesystem::path& shown_root() const { return shown_root_; }
  const std::string& path_of(std::size_t entry) const;

 private:
  struct Found {
    struct stat status {};
    std::string difference;  // in its metadata
    Change change = Change::kNone;
    bool has_acl = false;  // only set if groups are kept
    bool has_xattrs = false;
    PathAccess access = {};
  };

  UpdatePlan() = default;
  Status open_root(const std::filesystem::path& target);
  Status look_at_entries(const HashRecord* known);
  Status look_at_entry(FolderCursor& cursor, std::size_t entry, const FilesWithoutXattrs& plain);
  Status look_at_folders();
  Status plan_access();
  std::optional<PathAccess> plan_access(std::string_view path, Audience mark,
                                        std::optional<Audience> existing,
                                        const std::map<std::string_view, FolderAccess>& folders);
  Status plan_metadata(ContentFolder& folder, int fd, const struct stat& status,
                       const std::string& shown);
  Permissions permissions_of(std::size_t entry) const;
  Status hash_files(const PlaceRecords* records, const HashRecord* known, const HashJob& job);
  std::string explain_rehash(const HashRecord* known, bool has_records) const;
  bool has_bytes_in(ChunkIndex chunk, const HardLinks& links) const;
  double present_share(std::size_t entry) const;
  HardLinks find_stand_ins() const;
  Status hash_other_names(const HashJob& job);
  void choose_first_names();
  std::vector<std::string> unused_pattern_notes() const;
  void mark_missing_chunks();
  bool has_bytes(std::size_t entry, std::uint64_t offset, ByteView bytes) const;
  bool opens(std::size_t entry) const;
  // A single file is the top of its target, and so gains no permissions.
  bool is_top_file() const { return !name_.empty(); }
  void settle_links();
  const Manifest& whole_source() const;
  Result<Surplus> search_surplus() const;
  Status check_obstacles() const;
  bool is_mounted_over(std::string_view path) const;
  template <typename Each>
  void for_files_in(ChunkIndex chunk, Each each) const;

  std::shared_ptr<const Manifest> manifest_;
  Layout layout_;
  Placement placement_;
  PermissionRules rules_;
  FileSystem file_system_;
  PartPatterns patterns_;
  bool restores_ = false;  // the archive's metadata counts
  std::filesystem::path target_, shown_root_;
  std::string name_;  // of a single file
  std::string why_rehashed_;
  Fd root_;
  std::int64_t began_ns_ = 0, looked_ns_ = 0, no_xattrs_before_ns_ = 0;  // since 1970
  std::vector<std::filesystem::path> mounts_;                            // relative to root_
  Part part_;
  std::vector<Found> entries_;
  std::vector<std::uint64_t> starts_;     // of each entry within the content
  std::vector<std::size_t> first_names_;  // see choose_first_names()
  HardLinks links_;                       // to the first chosen names
  std::vector<ContentFolder> folders_;
  std::deque<Metadata> kept_;          // of the folders that exist
  std::vector<std::string> withheld_;  // folders whose group gets less than in the archive
  std::vector<std::string> narrowed_;  // new paths that fewer users can read than their folder
  bool has_own_folder_ = false;        // see has_own_permissions()
  std::optional<std::string> closed_top_note_;
  std::vector<Line> other_lines_;  // of folders, and of the surplus that is gone
  Surplus surplus_;
  Bitfield hashed_, present_;
  ProvenRanges unchanged_;  // since the record, whether present or not
  std::unique_ptr<FileSet> files_;
};

}  // namespace p2p
