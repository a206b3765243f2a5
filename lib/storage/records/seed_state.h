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
#include "storage/records/hash_cache.h"
#include "storage/records/hash_record.h"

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

// The chunk hashes of an updated target, so that the next update need not read it again. They only
// save time, so failures are ignored.

std::optional<HashRecord> load_target_hashes(const std::filesystem::path& target,
                                             const Layout& layout);
void save_target_hashes(const std::filesystem::path& target, const Layout& layout,
                        const HashRecord& record);

// For a target that has just been given the content. A file counts if `verified` still holds
// for it. Moving it into place may have changed its ctime.
void save_placed_hashes(const std::filesystem::path& target, const Manifest& manifest,
                        std::vector<FileEvidence> verified, const std::vector<FileStamp>& now,
                        std::int64_t no_xattrs_before_ns);

}  // namespace p2p
