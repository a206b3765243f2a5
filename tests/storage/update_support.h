// Fetches and updates of samples, with the options of `fetch`.
#pragma once

#include <sys/stat.h>
#include <sys/xattr.h>

#include <string>
#include <vector>

#include "storage/update/update_plan.h"
#include "tests/storage/disk_support.h"

namespace p2p::test {

inline Sample archive_of(const fs::path& source) {
  ScanOptions options;
  options.tree.archive = true;
  const auto scan = scan_path(source, options);
  REQUIRE(scan.has_value());
  Sample sample = sample_of(source);
  sample.manifest = scan->manifest;
  sample.id = content_id_of(encode_manifest(*scan->manifest));
  return sample;
}

inline StoreOptions restoring(Restore restore = Restore::kUnprivileged) {
  StoreOptions options;
  options.placement.restore = restore;
  return options;
}

inline StoreOptions updating(bool deletes = false, Restore restore = Restore::kUnprivileged) {
  StoreOptions options = restoring(restore);
  options.placement.updates = true;
  options.placement.deletes = deletes;
  return options;
}

struct Placed {
  ChunkIndex fetched = 0;
  UpdateCounts counts;
};

// Uses no Catch macro, so it may run in a child.
inline Result<Placed> place(const Sample& sample, const fs::path& target,
                            const StoreOptions& options) {
  P2P_ASSIGN(const auto store, Store::open(sample.manifest, sample.id, target, options));
  Bitfield missing = store->part() != nullptr ? store->part()->chunks(*sample.manifest)
                                              : Bitfield(sample.count(), true);
  missing -= store->resumed();
  for (ChunkIndex i = missing.next_set(0); i < missing.size(); i = missing.next_set(i + 1))
    P2P_TRY(store->write_chunk(i, sample.chunks[i]));
  P2P_TRY(store->commit());
  return Placed{missing.count(), store->updated().value_or(UpdateCounts())};
}

inline Placed must_place(const Sample& sample, const fs::path& target,
                         const StoreOptions& options) {
  const auto placed = place(sample, target, options);
  INFO((placed ? "" : placed.error().message));
  REQUIRE(placed.has_value());
  return *placed;
}

inline struct stat status_of(const fs::path& path) {
  struct stat status {};
  lstat(path.c_str(), &status);
  return status;
}

inline constexpr const char* kAccessAclName = "system.posix_acl_access";
inline constexpr const char* kDefaultAclName = "system.posix_acl_default";

// The owner and the user with id 123 may read and write; the group and others may not.
inline bool set_acl(const fs::path& path, const char* name) {
  std::string acl("\2\0\0\0", 4);
  for (const auto& [tag, access] : {std::pair(1, 6), {2, 6}, {4, 0}, {16, 6}, {32, 0}})
    acl += {static_cast<char>(tag), 0, static_cast<char>(access), 0, 123, 0, 0, 0};
  return setxattr(path.c_str(), name, acl.data(), acl.size(), 0) == 0;
}

inline bool has_xattr(const fs::path& path, const char* name) {
  return getxattr(path.c_str(), name, nullptr, 0) >= 0;
}

// Everything that an update could change, without following a symlink.
inline Snapshot full_snapshot(const fs::path& root) {
  Snapshot all = snapshot(root);
  for (auto& [path, text] : all) {
    const struct stat status = status_of(root / path);
    for (const std::int64_t number :
         std::initializer_list<std::int64_t>{status.st_mode, status.st_uid, status.st_gid,
                                             status.st_mtim.tv_sec, status.st_mtim.tv_nsec})
      text += " " + std::to_string(number);
  }
  return all;
}

}  // namespace p2p::test
