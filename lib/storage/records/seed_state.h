// The files in the user's state folder: the secret and port of each content that was seeded, so
// that the same content gives the same link again; and the hashes of what was scanned or updated.
// Readable by the user alone.
#pragma once

#include <cstdint>
#include <filesystem>
#include <optional>

#include "base/id.h"
#include "base/result.h"
#include "crypto/keys.h"
#include "storage/records/place_records.h"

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

// The records of a target's files, so that the next update need not read them again. Nothing if
// there is no state folder or no target. `chunk_bytes` is 0 for the index of a copy of a URL.
std::optional<PlaceRecords> open_target_records(const std::filesystem::path& target,
                                                std::uint32_t chunk_bytes,
                                                const std::string& selection = "");

}  // namespace p2p
