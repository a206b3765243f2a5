#include "storage/scan/snapshot_space.h"

#include <sys/mman.h>

#include <algorithm>

#include "crypto/digest.h"
#include "os/disk_space.h"
#include "os/temp_folder.h"

namespace p2p {
namespace {

constexpr std::uint64_t kSnapshotBlockBytes = 256 * 1024;

// Calls `each(block, offset)`, and returns the hash of all blocks.
Result<Digest> read_in_blocks(const Fd& file, std::uint64_t bytes, const auto& each) {
  Hasher hasher;
  Bytes block;
  for (std::uint64_t at = 0; at < bytes; at += block.size()) {
    block.resize(std::min(kSnapshotBlockBytes, bytes - at));
    P2P_TRY(read_all(file.get(), block.data(), block.size(), static_cast<off_t>(at), {}));
    P2P_TRY(each(block, at));
    hasher.update(block);
  }
  return hasher.finish();
}

}  // namespace

SnapshotSpace::Area* SnapshotSpace::area_for(std::uint64_t bytes, Medium medium) {
  if (!memory_.file)
    memory_ = {std::make_shared<Fd>(memfd_create("p2p-snapshots", MFD_CLOEXEC)),
               kSnapshotMemoryBytes};
  if (memory_.fits(bytes)) return &memory_;
  if (medium == Medium::kMemory) return nullptr;

  if (!disk_.file) {
    const std::filesystem::path folder = TemporaryFolder::place();
    disk_ = {std::make_shared<Fd>(open(folder.c_str(), O_TMPFILE | O_RDWR | O_CLOEXEC, 0600)),
             disk_space_at(folder).value_or(DiskSpace()).free_bytes / 2};
  }
  return disk_.fits(bytes) ? &disk_ : nullptr;
}

Result<std::optional<FileSet::Substitute>> SnapshotSpace::add(const Fd& file, std::uint64_t bytes,
                                                              Medium medium) {
  std::optional<FileSet::Substitute> snapshot;
  Area* const area = area_for(bytes, medium);
  if (area == nullptr) return snapshot;

  const auto copied = read_in_blocks(file, bytes, [&](const Bytes& block, std::uint64_t at) {
    return write_all(area->file->get(), block.data(), block.size(),
                     static_cast<off_t>(area->used + at), {});
  });
  // The caller then reads the file in place, where a lasting read error shows again.
  if (!copied) return snapshot;

  // A write through a mapping need not change the file's times.
  const auto again =
      read_in_blocks(file, bytes, [](const Bytes&, std::uint64_t) { return Status(); });
  if (!again || *again != *copied) return corrupt_error("the file has changed");

  snapshot = {area->file, area->used};
  area->used += bytes;
  return snapshot;
}

void SnapshotSpace::take_back(const FileSet::Substitute& snapshot) {
  (snapshot.file == memory_.file ? memory_ : disk_).used = snapshot.offset;
}

}  // namespace p2p
