// ReleaseRepair: puts published files back into a kept release, and leaves the rest of it as it is.
// Verified data collects beside the release, which changes only in apply(). All methods block.
//
// Order of calls: a factory; take_from_folders(), then take_from() unless has_all_data(); apply()
// under the folder's lock; optionally undo().
#pragma once

#include <filesystem>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "content/byte_source.h"
#include "release/installed_files.h"
#include "storage/files/metadata.h"

namespace p2p::release {

class ReleaseRepair {
 public:
  using Pointer = std::shared_ptr<ReleaseRepair>;
  // For the files that are missing, although no hook has removed them.
  static Result<Pointer> of_missing(const ReleasesFolder& folder, const ContentId& id);
  // For ReleaseChanges::empty_files, which need no data.
  static Result<Pointer> of_empty(const ReleasesFolder& folder, const ContentId& id,
                                  const std::vector<std::size_t>& entries);
  ~ReleaseRepair();

  // Uses the files that other releases have at the same paths, wherever they prove to be the same.
  Status take_from_folders(const std::vector<std::filesystem::path>& releases);
  // `content` has the bytes of this release.
  Status take_from(ByteSource& content);
  bool has_all_data() const { return needed_.none(); }

  const std::shared_ptr<const Manifest>& manifest() const { return installed_.manifest; }
  // Such as "/srv/app/releases/ID/cache/a and 2 more files".
  std::string describe() const;

  // Files and folders get the permissions of an installation. A symlink in their way is replaced,
  // never followed. After a failure the release is as it was.
  Status apply(Restore restore);
  // A failure is only logged.
  void undo();

 private:
  // A change that apply() has made at a path of the release.
  struct Step {
    std::string path;
    std::filesystem::path link_target = {};  // of a removed symlink; empty for a created path
    uid_t link_owner = 0;
    gid_t link_group = 0;
  };

  ReleaseRepair(ReleasesFolder folder, const ContentId& id, InstalledFiles installed);
  static Result<Pointer> open(const ReleasesFolder& folder, const ContentId& id,
                              const std::function<bool(const ReleaseFile&)>& is_wanted);

  bool assemble(ChunkIndex chunk, int other_release, bool distrusts_changed, Bytes& bytes) const;
  Status stage(ChunkIndex chunk, ByteView verified);
  Result<Opened> open_staged(const ReleaseFile& file) const;
  Status place_all(Restore restore);
  Status remove_symlink(const std::string& path);
  Status place(const ReleaseFile& file, int parent, RestoreJob job);
  Status take_back(const Step& step) const;
  void record_stamps();

  const ReleasesFolder folder_;
  const ContentId id_;
  const std::filesystem::path root_ = folder_.path_of(id_);
  InstalledFiles installed_;
  std::vector<bool> wanted_;  // for each entry of the manifest
  Bitfield needed_;
  std::filesystem::path staging_;
  Fd root_fd_, staging_fd_;
  std::vector<Step> steps_;
};

}  // namespace p2p::release
