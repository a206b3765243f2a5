// ReleasesFolder: the releases of one application on a host.
//
//   releases/ID     a complete release, named by its content id; releases/.ID.* belongs to it
//   current         a symlink to one of them, replaced atomically
//   .current.next   a spare symlink to the previous one, so that a rollback needs no space
//   shared/         data that outlives the releases; see release/shared_paths.h
//   history         the ids that were current, one per line, newest last
//   .records/       ID.manifest and ID.stamps verify a release, ID.paths has the changes of its
//                   hooks, and ID.shared its shared paths; see also ReleaseSeeder
//   .then-pending   exists while the command after a switch or repair has yet to succeed
//   .then-rollback  exists with it if that switch was a rollback
//   .lock           flock()ed during a change
//
// The history is written before the switch. After a crash it may therefore end in an id that never
// became current, and readers ignore all lines after the current one.
#pragma once

#include <cstdint>
#include <filesystem>
#include <optional>
#include <set>
#include <utility>
#include <vector>

#include "base/id.h"
#include "os/rooted.h"

namespace p2p::release {

inline constexpr std::uint64_t kMaxHistoryBytes = 1 << 24;

class ReleasesFolder {
 public:
  // `path` is absolute, and need not exist.
  explicit ReleasesFolder(std::filesystem::path path) : path_(std::move(path)) {}

  const std::filesystem::path& path() const { return path_; }
  std::filesystem::path path_of(const ContentId& id) const { return releases() / id.hex(); }
  std::filesystem::path records() const { return path_ / ".records"; }
  std::filesystem::path manifest_of(const ContentId& id) const {
    return records() / (id.hex() + ".manifest");
  }
  std::filesystem::path stamps_of(const ContentId& id) const {
    return records() / (id.hex() + ".stamps");
  }
  std::filesystem::path paths_of(const ContentId& id) const {
    return records() / (id.hex() + ".paths");
  }
  std::filesystem::path shared_list_of(const ContentId& id) const {
    return records() / (id.hex() + ".shared");
  }
  std::filesystem::path shared() const { return path_ / "shared"; }
  // A path that is deleted with the release.
  std::filesystem::path beside(const ContentId& id, const std::string& suffix) const {
    return releases() / ("." + id.hex() + "." + suffix);
  }
  // Hard links to all files of a release, made before a shared path replaces some of them.
  std::filesystem::path published_copy(const ContentId& id) const {
    return beside(id, "published");
  }
  // That copy if there is one, or else the release.
  std::filesystem::path served_path(const ContentId& id) const;
  // The files that --then has changed, as they were before; see release/hook_changes.h.
  std::filesystem::path originals(const ContentId& id) const { return beside(id, "originals"); }
  Fd open_originals(const ContentId& id) const;

  bool exists() const;
  // False if only some files of the release were fetched.
  bool has(const ContentId& id) const;
  // has(), or a part with records. Versions up to 0.8 saved none for a part.
  bool can_verify(const ContentId& id) const;
  // The target of `current`, even if its files are gone.
  std::optional<ContentId> current() const;
  // The releases before the current one that are still there, oldest first.
  Result<std::vector<ContentId>> previous() const;
  // previous(), then the current release if it is there.
  Result<std::vector<ContentId>> kept() const;
  bool is_command_pending() const;
  bool is_rollback_pending() const;
  // A time of the file system just before the last switch. Nothing if the folder was copied since,
  // so that the times of its entries tell no order.
  std::optional<std::int64_t> switch_time_ns() const;
  // The state of --before in the present folder of a release.
  enum class Before { kUnused, kPending, kStarted, kDone };
  Result<Before> before(const ContentId& id) const;

  // Creates the folder if needed. kExists if it is locked, or if `current` is not a symlink.
  // The methods below need the lock.
  Result<Fd> lock();

  // Makes `id` current, and cuts the history to `keep` releases, sparing those in `retain`.
  // Survives a power cut.
  Status switch_to(const ContentId& id, std::size_t keep, bool has_command,
                   const std::vector<ContentId>& retain = {});
  // Makes the last of previous() current, and drops the current release from the history.
  Status roll_back(bool has_command);
  // For a change to the files of the current release. A switch does this itself.
  Status mark_command_pending();
  Status mark_command_done();
  Status set_before(const ContentId& id, Before state);

  // The contents that have files in releases/ but are not kept.
  Result<std::set<ContentId>> obsolete() const;
  // Renames a damaged release, or a path in a release. It may hold files of its application. They
  // are deleted with the release.
  Result<std::filesystem::path> set_aside(const ContentId& id,
                                          const std::filesystem::path& inner = {});
  // Renames the files of a content, so that a half-deleted release is never taken for a whole one.
  // Returns the new paths, which may be deleted without the lock. A release that contains a mount
  // point is left intact, with an error.
  Result<std::vector<std::filesystem::path>> retire(const ContentId& id);

 private:
  std::filesystem::path releases() const { return path_ / "releases"; }
  Status mark(const char* name);
  Status commit(const std::vector<ContentId>& history, bool has_command, bool is_rollback);

  std::filesystem::path path_;
};

}  // namespace p2p::release
