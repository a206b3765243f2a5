#include "storage/records/hash_cache.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <vector>

#include "absl/strings/escaping.h"
#include "absl/strings/str_cat.h"
#include "base/hex_id.h"
#include "crypto/digest.h"
#include "os/atomic_file.h"
#include "os/private_file.h"
#include "os/rooted.h"
#include "storage/files/folders.h"
#include "storage/records/suspects.h"

namespace p2p {
namespace {

namespace fs = std::filesystem;

struct Kept {
  fs::path path;
  std::uint64_t bytes;
  fs::file_time_type used;
};

const char* extension_of(HashCache::Kind kind) {
  return kind == HashCache::Kind::kHashes ? ".hashes" : ".index";
}

// The last used first. Examines only the files whose names begin with `prefix`.
std::vector<Kept> all_in(const fs::path& folder, const std::string& prefix = "") {
  std::vector<Kept> all;
  std::error_code failure;
  for (fs::directory_iterator at(folder, failure), end; !failure && at != end;
       at.increment(failure)) {
    if (!at->path().filename().native().starts_with(prefix)) continue;
    // One that goes meanwhile needs no room.
    std::error_code gone;
    if (!fs::is_regular_file(at->symlink_status(gone))) continue;
    const std::uint64_t bytes = at->file_size(gone);
    const fs::file_time_type used = gone ? fs::file_time_type() : at->last_write_time(gone);
    if (!gone) all.push_back({at->path(), bytes, used});
  }
  std::ranges::sort(all, std::greater(), &Kept::used);
  return all;
}

}  // namespace

HashCache::HashCache(fs::path folder, HashCacheLimits limits)
    : folder_(std::move(folder)), limits_(limits) {}

Result<Digest> HashCache::key_of(const fs::path& path, std::uint32_t chunk_bytes) {
  P2P_ASSIGN(const fs::path real, real_path(path));
  return chunk_digest(bytes_of(absl::StrCat(chunk_bytes, " ", real.string())));
}

fs::path HashCache::file_of(const Digest& key, Kind kind) const {
  return folder_ / (key.hex() + extension_of(kind));
}

std::vector<HashCache::Listed> HashCache::list(ByteView prefix, Kind kind) const {
  std::vector<Listed> listed;
  for (const Kept& each : all_in(folder_, absl::BytesToHexString(std::string(text_of(prefix)))))
    if (const auto key = id_of_hex<Digest>(each.path.stem().string());
        key && each.path.extension() == extension_of(kind))
      listed.push_back({*key, each.bytes});
  return listed;
}

std::optional<Bytes> HashCache::read(const fs::path& path) const {
  const Fd file(::open(path.c_str(), O_RDONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK));
  struct stat status {};
  if (!file || fstat(file.get(), &status) != 0) return std::nullopt;
  if (!S_ISREG(status.st_mode) || status.st_uid != geteuid() ||
      static_cast<std::uint64_t>(status.st_size) > limits_.record_bytes)
    return std::nullopt;
  Bytes bytes(static_cast<std::size_t>(status.st_size));
  if (!read_all(file.get(), bytes.data(), bytes.size(), 0, path)) return std::nullopt;
  return bytes;
}

std::optional<HashRecord> HashCache::load(const Digest& key) const {
  const auto bytes = read(file_of(key));
  if (!bytes) return std::nullopt;
  auto record = decode_hash_record(*bytes, key);
  return record ? std::optional(*std::move(record)) : std::nullopt;
}

Status HashCache::save(const Digest& key, const HashRecord& record) const {
  return write(file_of(key), encode_hash_record(record, key));
}

std::optional<Bytes> HashCache::load_manifest(const ContentId& content) const {
  const fs::path path = folder_ / (content.hex() + ".manifest");
  auto bytes = read(path);
  if (!bytes || content_id_of(*bytes) != content) return std::nullopt;
  utimensat(AT_FDCWD, path.c_str(), nullptr, AT_SYMLINK_NOFOLLOW);
  return bytes;
}

Status HashCache::save_manifest(const ContentId& content, ByteView encoded) const {
  return write(folder_ / (content.hex() + ".manifest"), encoded);
}

std::optional<ContentId> HashCache::load_copied(const Digest& place) const {
  const auto bytes = read(folder_ / (place.hex() + ".copy"));
  return bytes ? id_of_hex<ContentId>(std::string(text_of(*bytes))) : std::nullopt;
}

Status HashCache::save_copied(const Digest& place, const ContentId& content) const {
  return write(folder_ / (place.hex() + ".copy"), bytes_of(content.hex()));
}

FileIndex HashCache::load_index(const Digest& key) const {
  const auto bytes = read(file_of(key, Kind::kIndex));
  return bytes ? decode_file_index(*bytes, key.view()).value_or({}) : FileIndex();
}

void HashCache::save_index(const Digest& key, const FileIndex& index) const {
  (void)write(file_of(key, Kind::kIndex), encode_file_index(index, key.view()));
}

void HashCache::distrust(const Suspects& suspects) const {
  for (const Kept& each : all_in(folder_)) {
    const auto key = id_of_hex<Digest>(each.path.stem().string());
    const fs::path kind = each.path.extension();
    if (!key || (kind != ".hashes" && kind != ".index")) continue;
    const Bytes bytes = read(each.path).value_or(Bytes());
    Bytes corrected;
    if (auto record = decode_hash_record(bytes, *key)) {
      if (!suspects.mark_in(*record)) continue;
      corrected = encode_hash_record(*record, *key);
    } else if (auto index = decode_file_index(bytes, key->view())) {
      if (!suspects.erase_from(*index)) continue;
      corrected = encode_file_index(*index, key->view());
    }
    // A record that cannot be read or corrected now must not be believed later.
    if (corrected.empty() || !write_file_atomically(each.path, text_of(corrected)))
      unlink(each.path.c_str());
  }
}

Status HashCache::write(const fs::path& path, ByteView bytes) const {
  if (bytes.size() > limits_.record_bytes) return {};
  P2P_TRY(make_folder(folder_, 0700));
  // Making room examines every file, which hundreds of hosts need not do each night.
  std::error_code is_new;
  const bool needs_room = fs::file_size(path, is_new) < bytes.size() / 2 || is_new;
  // Not synced: the checksum reveals a file that a crash has damaged.
  Status written = write_file_atomically(path, text_of(bytes), {.sync = false});
  if (needs_room) make_room();
  return written;
}

void HashCache::touch(const Digest& key) const {
  utimensat(AT_FDCWD, file_of(key).c_str(), nullptr, AT_SYMLINK_NOFOLLOW);
}

void HashCache::remove(const Digest& key) const { unlink(file_of(key).c_str()); }

// What crashed writers left counts as well, and goes the same way. Hosts share their manifests.
void HashCache::make_room() const {
  const std::vector<Kept> all = all_in(folder_);
  const auto unused_before = fs::file_time_type::clock::now() - limits_.in_use_time;
  std::uint64_t in_use_bytes = 0, other_bytes = 0;
  for (std::size_t i = 0; i < all.size(); ++i) {
    const bool is_in_use = all[i].used > unused_before && all[i].path.extension() != ".manifest";
    const bool is_over = is_in_use ? (in_use_bytes += all[i].bytes) > limits_.in_use_bytes
                                   : (other_bytes += all[i].bytes) > limits_.bytes;
    if (i >= limits_.records || (is_over && i >= limits_.recent_records))
      unlink(all[i].path.c_str());
  }
}

}  // namespace p2p
