#include "storage/records/file_index.h"

#include <fcntl.h>
#include <sys/stat.h>

#include <algorithm>
#include <array>

#include "content/checked_record.h"
#include "crypto/digest.h"
#include "os/on_threads.h"

namespace p2p {
namespace {

constexpr RecordKind kIndexRecord{"file index", {'p', '2', 'p', 'f'}, 1, "other files"};
constexpr std::size_t kIndexedFileBytes = 16 + Digest::kSize;
constexpr std::size_t kMaxPartSizeGuesses = 3;
constexpr std::uint64_t kMebibyte = std::uint64_t{1024} * 1024;

std::vector<ChecksumHasher> hashers_for(const Checksum& checksum, std::uint64_t bytes) {
  std::vector<ChecksumHasher> hashers;
  const std::uint64_t parts = checksum.parts;
  if (parts <= 1) {
    hashers.emplace_back(checksum.kind, bytes, std::vector(parts, bytes));
    return hashers;
  }
  std::vector<std::uint64_t> guesses{8, 16, 5, 50, 64, 15, 10, 32, 100, 128, 256, 512};
  const std::uint64_t least = bytes / parts / kMebibyte;
  for (const std::uint64_t other : {least, least + 1, least + 2})
    if (other > 0 && std::ranges::count(guesses, other) == 0) guesses.push_back(other);
  for (const std::uint64_t mebibytes : guesses) {
    const std::uint64_t size = mebibytes * kMebibyte;
    if ((bytes + size - 1) / size != parts || hashers.size() == kMaxPartSizeGuesses) continue;
    std::vector sizes(parts - 1, size);
    sizes.push_back(bytes - size * (parts - 1));
    hashers.emplace_back(checksum.kind, bytes, sizes);
  }
  return hashers;
}

ReadAt reader_of(const Opened& file) {
  return [&file](std::uint64_t at, MutableBytes out) {
    return try_read_all(file.fd.get(), out.data(), out.size(), static_cast<off_t>(at)) == 0;
  };
}

// A gateway may keep an ETag when the data changes, so it says nothing about an earlier file.
// rclone gives its copy the mtime of the uploaded file, which leaves the time of its creation.
bool is_written_since(const Opened& file, std::int64_t time) {
  if (file.status.st_mtime >= time) return true;
  struct statx status {};
  return statx(file.fd.get(), "", AT_EMPTY_PATH, STATX_BTIME, &status) == 0 &&
         (status.stx_mask & STATX_BTIME) != 0 && status.stx_btime.tv_sec >= time;
}

}  // namespace

std::uint64_t stamp_hash(const FileStamp& stamp) {
  std::array<std::uint8_t, 32> fields{};
  put_u64(fields.data(), stamp.size_bytes);
  put_u64(&fields[8], static_cast<std::uint64_t>(stamp.mtime_ns));
  put_u64(&fields[16], static_cast<std::uint64_t>(stamp.ctime_ns));
  put_u64(&fields[24], stamp.inode);
  return get_u64(chunk_digest(fields).bytes.data()) | 1;
}

Bytes encode_file_index(const FileIndex& index, ByteView subject) {
  return wrap_record(kIndexRecord, subject, index.size() * kIndexedFileBytes,
                     [&](MutableBytes body) {
                       std::uint8_t* at = body.data();
                       for (const IndexedFile& file : index) {
                         put_u64(at, file.stamp.value_or(0));
                         put_u64(at + 8, file.bytes);
                         at = std::copy(file.key.bytes.begin(), file.key.bytes.end(), at + 16);
                       }
                     });
}

Result<FileIndex> decode_file_index(ByteView bytes, ByteView subject) {
  P2P_ASSIGN(ByteView body, unwrap_record(kIndexRecord, subject, bytes));
  if (body.size() % kIndexedFileBytes != 0) return malformed_record(kIndexRecord, "wrong length");
  FileIndex index(body.size() / kIndexedFileBytes);
  for (IndexedFile& file : index) {
    if (const std::uint64_t stamp = get_u64(body.data()); stamp != 0) file.stamp = stamp;
    file.bytes = get_u64(&body[8]);
    file.key = *Digest::from_bytes(body.subspan(16, Digest::kSize));
    body = body.subspan(kIndexedFileBytes);
  }
  return index;
}

bool hash_range(ChecksumHasher& hasher, ChecksumHasher::Range range, const ReadAt& read,
                const std::stop_token& stop) {
  const std::vector<ChecksumHasher::Range> slices = hasher.split(range);
  std::atomic<bool> is_read = true;
  for_each_index(0, slices.size(), [&](std::size_t i) {
    Bytes block;
    for (std::uint64_t at = slices[i].first; at < slices[i].end; at += block.size()) {
      block.resize(std::min(slices[i].end - at, kMebibyte));
      if (stop.stop_requested() || !read(at, block)) return is_read = false;
      hasher.update_at(at, block);
    }
    return true;
  });
  return is_read;
}

std::optional<std::string> checksum_of(const Opened& file, ChecksumHasher hasher,
                                       const std::stop_token& stop) {
  if (!file.fd || !hash_range(hasher, {0, stamp_of(file.status).size_bytes}, reader_of(file), stop))
    return std::nullopt;
  return hasher.finish();
}

bool has_checksum(const Opened& file, const FileId& id, const std::stop_token& stop) {
  return file.fd && id.checksum.is_hash() && is_written_since(file, id.modified) &&
         has_checksum(stamp_of(file.status).size_bytes, reader_of(file), id.checksum, stop);
}

bool has_checksum(std::uint64_t bytes, const ReadAt& read, const Checksum& checksum,
                  const std::stop_token& stop) {
  std::vector<ChecksumHasher> hashers = hashers_for(checksum, bytes);
  return std::ranges::any_of(hashers, [&](ChecksumHasher& each) {
    return hash_range(each, {0, bytes}, read, stop) && each.finish() == checksum.value;
  });
}

}  // namespace p2p
