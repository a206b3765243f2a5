// In the user's state folder: the secret and port of each content that was seeded, so that the same
// content gives the same link again; and the hashes of what was scanned. Readable by the user
// alone.
#pragma once

#include <cstdint>

#include "base/id.h"
#include "base/result.h"
#include "crypto/keys.h"
#include "storage/hash_cache.h"

namespace p2p {

struct SeedState {
  Secret secret;
  std::uint16_t port = 0;  // 0: none yet
};

// What is remembered of the content, or a fresh secret. An unreadable state is an error: a new
// secret would silently make old links useless.
Result<SeedState> load_seed_state(const ContentId& content);
Status save_seed_state(const ContentId& content, const SeedState& state);

// The hashes of paths that were scanned before.
Result<HashCache> open_hash_cache();

}  // namespace p2p
