// The SHA-1 object id of a file in git. Model hubs state it for files that have no SHA-256.
#pragma once

#include <cstdint>
#include <memory>
#include <string>

#include "base/bytes.h"

namespace p2p {

inline constexpr std::size_t kGitHashDigits = 40;

class GitHasher {
 public:
  explicit GitHasher(std::uint64_t file_bytes);
  void update(ByteView bytes);
  // In lower-case hexadecimal. It is the last call.
  std::string finish();

 private:
  std::unique_ptr<void, void (*)(void*)> context_;
};

}  // namespace p2p
