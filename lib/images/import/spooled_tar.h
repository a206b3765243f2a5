// SpooledTar: the regular files of a tar archive, copied one after another into a single file. An
// entry's path is only a key, and never reaches the file system.
#pragma once

#include <filesystem>
#include <functional>
#include <map>
#include <memory>
#include <string>

#include "crypto/sha256.h"
#include "os/rooted.h"

namespace p2p::images {

// `docker save` writes four entries for each layer.
inline constexpr std::size_t kMaxTarEntries = 20'000;
inline constexpr std::size_t kMaxTarPathBytes = 1024;
// For all files together, and for each layer once it is decompressed.
inline constexpr std::uint64_t kMaxTarBytes = std::uint64_t{4} << 40;

struct SpooledFile {
  Sha256 digest;
  std::uint64_t offset = 0, bytes = 0;
};

class SpooledTar {
 public:
  // Returns the number of bytes that it has put into the buffer, and 0 at the end.
  using Input = std::function<Result<std::size_t>(MutableBytes)>;
  static Input input_of(ByteView bytes);

  // The archive may be compressed by gzip, bzip2, xz or zstd. The spool is an unnamed file in
  // `folder`. Reads the input to its end, so that the writer of a pipe succeeds.
  static Result<SpooledTar> read(const Input& input, const std::filesystem::path& folder,
                                 std::uint64_t max_bytes = kMaxTarBytes);

  // Both return null if there is no such file.
  const SpooledFile* find(const std::string& path) const;
  const SpooledFile* find(const Sha256& digest) const;

  // At most the first `max_bytes`.
  Result<std::string> text_of(const SpooledFile& file, std::size_t max_bytes) const;
  Result<Sha256> decompressed_digest(const SpooledFile& file) const;
  Result<SpooledFile> add(const Input& data);

  const std::shared_ptr<const Fd>& spool() const { return spool_; }

 private:
  SpooledTar() = default;

  std::filesystem::path folder_;
  std::shared_ptr<const Fd> spool_;
  std::uint64_t bytes_ = 0, max_bytes_ = 0;
  std::map<std::string, Sha256> paths_;
  std::map<Sha256, SpooledFile> files_;
};

}  // namespace p2p::images
