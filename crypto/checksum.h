// The checksums that origins state for their files: those of S3, and git's object id.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "base/bytes.h"

struct evp_md_ctx_st;

namespace p2p {

inline constexpr std::size_t kGitHashDigits = 40;

struct Checksum {
  // The numbers cross the agent's socket.
  enum class Kind : std::uint8_t {
    kNone,
    kSha256,
    kGitHash,
    kSha1,
    kMd5,
    kCrc32,
    kCrc32c,
    kCrc64Nvme
  };

  Kind kind = Kind::kNone;
  std::string value = {};  // binary; a CRC is big-endian
  // Above 0, the value is the checksum of the concatenated checksums of an upload's parts.
  std::uint32_t parts = 0;

  const char* name() const;
  bool has_valid_length() const;
  // False for a CRC, which detects damage but does not identify a file: all files that end in their
  // own CRC have the same one.
  bool is_hash() const { return kind != Kind::kNone && kind < Kind::kCrc32; }
  bool operator==(const Checksum&) const = default;
};

// The CRC of a whole file is computed in slices of this size.
inline constexpr std::uint64_t kCrcSliceBytes = std::uint64_t{16} * 1024 * 1024;

// Computes a checksum from slices that can be hashed independently: the parts of an upload, or
// slices for a CRC. Any other checksum has one slice.
class ChecksumHasher {
 public:
  struct Range {
    std::uint64_t first, end;
  };

  // `kind` is not kNone. `part_bytes` has the size of each part, if the checksum has parts.
  ChecksumHasher(Checksum::Kind kind, std::uint64_t file_bytes,
                 const std::vector<std::uint64_t>& part_bytes = {});

  // Takes the file's next bytes.
  void update(ByteView bytes);

  // In place of update(): split() divides a range of the file at the ends of the slices. Each slice
  // needs its bytes in order, but different slices may get theirs on different threads.
  std::vector<Range> split(Range range) const;
  void update_at(std::uint64_t offset, ByteView bytes);

  // Returns Checksum::value. It is the last call.
  std::string finish();

 private:
  struct Slice {
    std::uint64_t end = 0, crc = 0;
    std::unique_ptr<evp_md_ctx_st, void (*)(evp_md_ctx_st*)> context = {nullptr, nullptr};
  };

  std::size_t slice_at(std::uint64_t offset) const;
  void add(Slice& slice, ByteView bytes) const;
  std::string value_of(Slice& slice) const;

  Checksum::Kind kind_;
  bool is_composite_;
  std::vector<Slice> slices_;
  std::uint64_t position_ = 0;  // of update()
};

}  // namespace p2p
