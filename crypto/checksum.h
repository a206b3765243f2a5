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

class ChecksumHasher {
 public:
  // `kind` is not kNone. `part_bytes` has the size of each part, if the checksum has parts.
  ChecksumHasher(Checksum::Kind kind, std::uint64_t file_bytes,
                 std::vector<std::uint64_t> part_bytes = {});

  void update(ByteView bytes);
  // Returns Checksum::value. It is the last call.
  std::string finish();

 private:
  void begin();
  void add(ByteView bytes);
  std::string end();

  Checksum::Kind kind_;
  std::unique_ptr<evp_md_ctx_st, void (*)(evp_md_ctx_st*)> context_;
  std::uint64_t crc_ = 0;
  std::vector<std::uint64_t> left_;  // by part
  std::size_t part_ = 0;
  std::string of_parts_;
};

}  // namespace p2p
