// A large content is written once: to the target of its fetch, from where the agent serves it.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <string>

#include "base/units.h"
#include "content/manifest.h"

namespace p2p::engine {

// A content is large if it exceeds one of these.
inline constexpr std::uint64_t kLargeBytes = 1024 * kMiB;
inline constexpr std::size_t kLargeFiles = 10'000;

// kLargeBytes, unless a test sets P2P_TEST_LARGE_BYTES.
std::uint64_t large_bytes();
bool is_large(const Manifest& manifest);

// A command's target that may take the place of the store, if the content turns out to be large.
struct TargetOffer {
  std::string folder;    // the target, or the nearest folder above it; absolute
  std::string identity;  // identity_of() that folder, as the command sees it
  uid_t owner = 0;       // of the new files
  bool is_open = false;  // the umask lets other users read them
  // The target could be a clone of the store's copy, if the command can open that.
  bool may_clone = false;

  bool is_reachable = false;  // set by the agent: it sees that folder, and may enter it
};

// Whether this process will be able to read the content at the target.
bool can_read_at(const TargetOffer& offer, const Manifest& manifest);

}  // namespace p2p::engine
