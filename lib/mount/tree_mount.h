// TreeMount: a content as a read-only folder, by the kernel's FUSE and libfuse3. That is opened at
// run time: a host without it can do all else, and an error says what to install.
//
// Names, sizes, modes and links come from the manifest, and the kernel keeps them, and all that was
// read, for as long as it has memory: a content never changes. So only what was never read before
// reaches ByteSource.
#pragma once

#include <cstdint>
#include <filesystem>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "base/result.h"
#include "content/byte_source.h"
#include "content/manifest.h"

namespace p2p::mount {

struct MountOptions {
  // What `df` and `mount` show for the disk: letters, digits, '-' and ':'.
  std::string shown_name = "p2p";
  // Others than the user who mounts it may read it too.
  bool allow_others = false;
  // How much of an archive's metadata is shown. With kAll the kernel enforces its ACLs and, in a
  // mount of root, honours its setuid bits and capabilities.
  Restore restore = Restore::kUnprivileged;
  std::int64_t time = 0;         // of items without their own, in seconds since 1970
  std::vector<bool> shown = {};  // for each entry of the manifest; empty: all
  // The files' own times: for each entry of the manifest, or empty. 0 stands for none.
  std::vector<std::int64_t> times = {};
  // Whoever unmounted it, but not the destructor: called once, on another thread.
  std::function<void()> on_unmounted = nullptr;
  // The first of these that is there.
  std::vector<std::string> libraries = {"libfuse3.so.3", "libfuse3.so.4"};
  std::string device = "/dev/fuse";
};

class TreeMount {
 public:
  // Can this host mount anything? kUsage says what it lacks, and what to do.
  static Status check_host(const MountOptions& options);

  // `folder` is an empty folder (mount/mount_point.h). The folder is there when this returns.
  static Result<std::unique_ptr<TreeMount>> open(std::shared_ptr<const Manifest> manifest,
                                                 ByteSource& bytes,
                                                 const std::filesystem::path& folder,
                                                 MountOptions options);
  // Unmounts. Whoever has a file open, or is in the folder, holds up nothing: their reads fail.
  virtual ~TreeMount() = default;
};

}  // namespace p2p::mount
