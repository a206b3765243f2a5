#include "engine/large_content.h"

#include <unistd.h>

#include <algorithm>
#include <cstdlib>

#include "engine/access.h"

namespace p2p::engine {

std::uint64_t large_bytes() {
  static const char* const kOfTest = std::getenv("P2P_TEST_LARGE_BYTES");
  return kOfTest != nullptr ? std::strtoull(kOfTest, nullptr, 10) : kLargeBytes;
}

bool is_large(const Manifest& manifest) {
  const auto files = std::ranges::count_if(manifest.entries, &p2p::Entry::is_file);
  return static_cast<std::size_t>(files) > kLargeFiles ||
         manifest.layout().total_bytes > large_bytes();
}

bool can_read_at(const TargetOffer& offer, const Manifest& manifest) {
  const bool reads_all = geteuid() == 0 || geteuid() == offer.owner;
  return offer.is_reachable && (reads_all || (offer.is_open && !has_private_paths(manifest)));
}

}  // namespace p2p::engine
