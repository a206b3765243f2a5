// HashCache: hash records in a folder of the user's own, one file for each key.
// It only ever saves time: what is missing, harmed or not ours is as if it were not there.
#pragma once

#include <chrono>
#include <cstdint>
#include <filesystem>
#include <optional>

#include "base/id.h"
#include "base/result.h"
#include "storage/records/file_index.h"
#include "storage/records/hash_record.h"

namespace p2p {

class Suspects;

struct HashCacheLimits {
  // Past either, the records that were used longest ago go.
  std::uint64_t bytes = std::uint64_t{256} << 20;
  std::size_t records = 20'000;
  // A content of millions of files has several records, which must not evict each other. So the
  // most recent ones stay even beyond `bytes`.
  std::size_t recent_records = 4;
  // Nor must the records of hundreds of hosts with one home, so those in use have their own
  // limit.
  std::chrono::hours in_use_time = std::chrono::days(35);
  std::uint64_t in_use_bytes = std::uint64_t{8} << 30;
  std::uint64_t record_bytes = kMaxManifestBytes;  // a larger one is not kept
};

class HashCache {
 public:
  // The folder is made when something is first kept; its parent must exist by then.
  explicit HashCache(std::filesystem::path folder, HashCacheLimits limits = {});

  const std::filesystem::path& folder() const { return folder_; }

  enum class Kind { kHashes, kIndex };
  struct Listed {
    Digest key;
    std::uint64_t bytes = 0;
  };
  // Those whose keys begin so, the last used first.
  std::vector<Listed> list(ByteView prefix, Kind kind) const;

  // What a record is of: the path, with its symlinks resolved, and the chunk size that was asked
  // for (0: none).
  static Result<Digest> key_of(const std::filesystem::path& path, std::uint32_t chunk_bytes);

  std::optional<HashRecord> load(const Digest& key) const;
  // Whole or not at all, whoever else keeps one at the same time; then makes room. Readable by the
  // user alone.
  Status save(const Digest& key, const HashRecord& record) const;
  // It was of use: it goes later than others.
  void touch(const Digest& key) const;
  void remove(const Digest& key) const;

  // Encoded manifests share the folder and its limits. A damaged one is not returned.
  std::optional<Bytes> load_manifest(const ContentId& content) const;
  Status save_manifest(const ContentId& content, ByteView encoded) const;

  // So does the note that the copy at a path is of this content. `place` is from key_of().
  std::optional<ContentId> load_copied(const Digest& place) const;
  Status save_copied(const Digest& place, const ContentId& content) const;

  // So do the indexes of copies of URLs. A missing one is empty.
  FileIndex load_index(const Digest& key) const;
  void save_index(const Digest& key, const FileIndex& index) const;

  // No record or index vouches for these files any more. Reads the whole cache.
  void distrust(const Suspects& suspects) const;

 private:
  std::optional<Bytes> read(const std::filesystem::path& path) const;
  Status write(const std::filesystem::path& path, ByteView bytes) const;
  std::filesystem::path file_of(const Digest& key, Kind kind = Kind::kHashes) const;
  void make_room() const;

  std::filesystem::path folder_;
  HashCacheLimits limits_;
};

}  // namespace p2p
