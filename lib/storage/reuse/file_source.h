// FileSource: files on this host that a download may reuse.
//
// The file list of an idle source is on disk. The functions here load the lists that have something
// to add to the earlier sources, and leave out the other unloaded sources. They block.
#pragma once

#include <filesystem>
#include <functional>
#include <memory>
#include <vector>

#include "content/manifest.h"
#include "content/object_list.h"
#include "storage/records/file_index.h"

namespace p2p {

// A complete entry of the store, or an earlier download.
struct FileSource {
  std::filesystem::path data;
  std::shared_ptr<const Manifest> manifest;
  std::shared_ptr<const FileIndex> index;  // by entry
  // How its files may be found: by the two kinds of keys, and by reading them.
  bool by_version = false, by_digest = false, by_bytes = false;
  bool is_partial = false;  // it lacks chunks, and has not passed its final check

  // If set, these stand in for `manifest` and `index`. They block, and return null on failure.
  std::function<std::shared_ptr<const Manifest>()> manifest_loader = nullptr;
  std::function<std::shared_ptr<const FileIndex>()> index_loader = nullptr;

  // If set, returns the evidence from when its files were last hashed, at `verified_at`. Blocks.
  std::function<std::vector<FileEvidence>()> evidence = nullptr;
  std::int64_t verified_at = 0;

  bool is_loaded() const { return !index_loader; }
  bool offers(const Digest& key) const {
    return key != Digest() && (FileId::is_of_version(key) ? by_version : by_digest);
  }
};

// For objects with these keys.
std::vector<FileSource> load_sources_by_key(std::vector<FileSource> sources,
                                            const std::vector<Digest>& keys);
// For the files of `wanted`. `ids` may be null.
std::vector<FileSource> load_sources_for(std::vector<FileSource> sources, const Manifest& wanted,
                                         const FileIds& ids);

}  // namespace p2p
