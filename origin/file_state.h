// FileState: the version of a file at its origin.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

namespace p2p::origin {

// What the origin says of a file. What is empty is not known, and filled in by the answers: by the
// first one before any byte of it is passed on. What is known is what later answers are held
// against; the time only where there is no ETag. A server of HTTP/1.0 that says no length can be
// cut off unseen: then `bytes` is as far as it came.
struct FileState {
  std::optional<std::uint64_t> bytes;
  std::string etag;  // a strong one
  std::string last_modified;
  // No digest checks the bytes afterwards, so two responses are joined only if they are shown to be
  // the same file: by a strong validator, or else by reading it again from byte 0 and comparing.
  bool lacks_digest = false;
};

}  // namespace p2p::origin
