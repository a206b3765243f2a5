// PathRecord: the published paths of a release as p2p has last seen them, and which --then command
// has changed which of them. All of this blocks.
//
// FOLDER/.records/ID.paths is a checked record "p2pk" whose body is listed in path_record.cc.
#pragma once

#include <cstdint>
#include <filesystem>
#include <optional>
#include <string>
#include <vector>

#include "content/manifest.h"
#include "release/releases_folder.h"
#include "storage/files/file_evidence.h"

namespace p2p::release {

// The numbers stand in the record.
enum class PathKind : std::uint8_t { kAbsent, kFile, kFolder, kSymlink, kOther };

struct PathState {
  // A path behind a symlink is absent. It has no metadata.
  static Result<PathState> look(Looker& release, const std::filesystem::path& root,
                                const std::string& path);
  // Ignores metadata, and the entries of a folder.
  bool is_same(const PathState& other) const;

  PathKind kind = PathKind::kAbsent;
  FileStamp stamp = {};
  std::string target = {};  // of a symlink
  Metadata metadata = {};
};

// The published paths of a release. Folders come first, and each before those below it.
struct ReleaseTree {
  struct Path {
    std::string name;  // relative to `root`
    PathKind kind;
  };

  static Result<ReleaseTree> open(const ReleasesFolder& folder, const ContentId& id,
                                  const Manifest& manifest);
  std::size_t index_of(std::size_t entry) const { return first_entry + entry; }
  std::filesystem::path shown(std::size_t index) const { return root / paths[index].name; }
  // Returns the state of each path, with its metadata.
  Result<std::vector<PathState>> states() const;

  std::filesystem::path root;  // the release, or the folder above a single file
  Fd fd = {};
  std::vector<Path> paths = {};
  std::size_t first_entry = 0;
};

struct PathRecord {
  struct Path {
    // Takes `now` as the last state.
    void see(PathState now, PathKind published);

    PathState last;
    // The latest metadata that it had while it was of its published kind.
    std::optional<Metadata> access;
    // Whether `original`, or else `last`, is a file with the published bytes.
    bool is_published = false;
    // The commands that have changed it, and its state before the first of them did.
    std::vector<Digest> hooks;
    PathState original;
    FileStamp output;  // as such a command has left it; empty if unknown
  };

  // Nothing if it was not saved, or is damaged.
  static Result<std::optional<PathRecord>> load(const ReleasesFolder& folder, const ContentId& id,
                                                const ReleaseTree& tree);
  static Result<PathRecord> take(const ReleaseTree& tree);
  Status save(const ReleasesFolder& folder, const ContentId& id) const;

  // False if a hook may have run without a record, as under an earlier version.
  bool knows_all_hooks = false;
  // Set from before a hook starts until its changes are recorded. It is all zeros for a hook whose
  // changes are never put back.
  std::optional<Digest> running = {};
  std::vector<Path> paths = {};  // parallel to ReleaseTree::paths
};

// The record has no command's text, which may contain a secret.
Digest hook_id(const std::string& command);

}  // namespace p2p::release
