// Verifies and stores the signed records of a name. A host stores the newest record that it has
// seen, so that an older one cannot be replayed after a restart.
#pragma once

#include <cstdint>
#include <filesystem>
#include <optional>

#include "release/name_link.h"
#include "release/release_list.h"

namespace p2p::release {

struct VerifiedRecord {
  SignedRecord record;
  ReleaseList releases;
};

// Nothing unless it is a readable record of this name, signed by its publisher.
std::optional<VerifiedRecord> verify_record(ByteView encoded, const NameLink& link);

struct StoredRecord {
  bool exists = false;
  bool is_of_other_name = false;
  std::optional<VerifiedRecord> verified = std::nullopt;  // nothing if it is corrupt
};
// Fails if the file is unreadable, and must not be replaced.
Result<StoredRecord> load_record(const std::filesystem::path& file, const NameLink& link);
// A failure is only logged: the owners still have the record.
void save_record(const std::filesystem::path& file, const SignedRecord& record);

// Logs a warning if the publisher has not confirmed the list for 30 days.
void warn_if_stale(const NameLink& link, const ReleaseList& releases);
std::int64_t unix_time();
std::int64_t unix_time_ms();

}  // namespace p2p::release
