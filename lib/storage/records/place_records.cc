#include "storage/records/place_records.h"

#include <fcntl.h>
#include <linux/magic.h>
#include <sys/stat.h>
#include <sys/vfs.h>

#include <algorithm>

#include "absl/strings/str_cat.h"
#include "content/part.h"
#include "crypto/digest.h"
#include "os/file_system.h"
#include "os/host_name.h"
#include "os/mounts.h"
#include "storage/files/folders.h"

namespace p2p {
namespace {

namespace fs = std::filesystem;

constexpr std::size_t kPlaceBytes = 20, kHostBytes = 4, kSelectionBytes = 8;
static_assert(kPlaceBytes + kHostBytes + kSelectionBytes == Digest::kSize);

// Other types derive their id from the device number, which a reboot may change.
std::string lasting_file_system_id(const fs::path& folder) {
  struct statfs status {};
  if (statfs(folder.c_str(), &status) != 0) return "";
  if (status.f_type != EXT4_SUPER_MAGIC && status.f_type != TMPFS_MAGIC) return "";
  return absl::StrCat(status.f_fsid.__val[0], " ", status.f_fsid.__val[1]);
}

std::string identity_of(const fs::path& folder) {
  struct statx status {};
  if (statx(AT_FDCWD, folder.c_str(), 0, STATX_INO | STATX_BTIME, &status) != 0) return "";
  if ((status.stx_mask & STATX_BTIME) == 0) status.stx_btime = {};
  return absl::StrCat(status.stx_ino, " ", status.stx_btime.tv_sec, " ", status.stx_btime.tv_nsec,
                      " ", lasting_file_system_id(folder));
}

Digest place_key(const Digest& path_key, const Place& place, const std::string& selection) {
  Digest key = chunk_digest(bytes_of(path_key.hex() + place.folder));
  std::copy_n(chunk_digest(bytes_of(place.host)).bytes.begin(), kHostBytes,
              &key.bytes[kPlaceBytes]);
  std::copy_n(chunk_digest(bytes_of(selection)).bytes.begin(), kSelectionBytes,
              &key.bytes[kPlaceBytes + kHostBytes]);
  return key;
}

Bitfield without_hash(Bitfield chunks, const std::vector<Digest>& hashes) {
  for (ChunkIndex i = chunks.next_set(0); i < chunks.size(); i = chunks.next_set(i + 1))
    if (hashes[i] != Digest()) chunks.reset(i);
  return chunks;
}

}  // namespace

Place Place::of(const fs::path& path, const fs::path& cache) {
  const fs::path real = real_path(path).value_or(path);
  const FileSystem disk = FileSystem::at(real);
  if (disk.is_unknown() || disk.has_lower_layers) return {"", host_name()};

  const bool may_be_cloned = disk.is_local() && !FileSystem::at(cache.parent_path()).is_local();
  return {identity_of(is_mount_point(AT_FDCWD, real) ? real : real.parent_path()),
          may_be_cloned ? host_name() : ""};
}

PlaceRecords::PlaceRecords(HashCache cache, const Digest& path_key, const Place& place,
                           const std::string& selection)
    : cache_(std::move(cache)), path_key_(path_key), key_(place_key(path_key, place, selection)) {}

std::vector<HashCache::Listed> PlaceRecords::candidates(HashCache::Kind kind) const {
  std::vector<HashCache::Listed> all =
      cache_.list(key_.view().first(kPlaceBytes + kHostBytes), kind);
  std::stable_partition(all.begin(), all.end(), [&](const auto& each) { return each.key == key_; });
  if (!all.empty() && all.front().key == key_) return all;

  // A container may have come back with another host name.
  if (all.empty()) {
    all = cache_.list(key_.view().first(kPlaceBytes), kind);
    all.resize(std::min(all.size(), kMaxSelections));
  }
  for (const HashCache::Listed& released : cache_.list(path_key_.view(), kind))
    all.push_back(released);
  return all;
}

std::optional<HashRecord> PlaceRecords::load() {
  for (unread_ = candidates(HashCache::Kind::kHashes); !unread_.empty();) {
    const Digest key = unread_.front().key;
    unread_.erase(unread_.begin());
    if (auto record = cache_.load(key)) {
      cache_.touch(key);
      return record;
    }
  }
  return std::nullopt;
}

void PlaceRecords::fill_in(std::vector<Digest>& hashes, const Bitfield& wanted,
                           const Layout& layout, const Looks& looks) const {
  std::uint64_t read_bytes = 0;
  for (const HashCache::Listed& other : unread_) {
    const Bitfield missing = without_hash(wanted, hashes);
    if ((read_bytes + other.bytes) * kHashedBytesPerRecordByte > bytes_of_chunks(layout, missing))
      continue;
    read_bytes += other.bytes;
    const auto record = cache_.load(other.key);
    if (!record) continue;

    const std::vector<Digest> known = recorded_hashes(*record, layout, looks);
    for (ChunkIndex i = missing.next_set(0); i < missing.size(); i = missing.next_set(i + 1))
      hashes[i] = known[i];
    if (without_hash(missing, hashes) != missing) cache_.touch(other.key);
  }
}

Status PlaceRecords::save(const HashRecord& record) const {
  if (std::ranges::all_of(record.files, &FileEvidence::is_none)) return {};
  P2P_TRY(cache_.save(key_, record));
  const auto all =
      cache_.list(key_.view().first(kPlaceBytes + kHostBytes), HashCache::Kind::kHashes);
  for (std::size_t i = kMaxSelections; i < all.size(); ++i) cache_.remove(all[i].key);
  return {};
}

void PlaceRecords::remove_contradicted(const HashRecord& rehashed) const {
  const auto agree = [](const Digest& one, const Digest& other) {
    return one == other || one == Digest() || other == Digest();
  };
  std::vector<HashCache::Listed> all =
      cache_.list(key_.view().first(kPlaceBytes + kHostBytes), HashCache::Kind::kHashes);
  all.push_back({path_key_});

  const Looks looks{rehashed.files};
  for (const HashCache::Listed& other : all)
    if (const auto record = cache_.load(other.key);
        record && !std::ranges::equal(recorded_hashes(*record, rehashed.layout(), looks),
                                      rehashed.chunk_hashes, agree))
      cache_.remove(other.key);
}

FileIndex PlaceRecords::load_index() const {
  const auto all = candidates(HashCache::Kind::kIndex);
  return all.empty() ? FileIndex() : cache_.load_index(all.front().key);
}

}  // namespace p2p
