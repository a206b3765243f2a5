// The chunk hashes of a target, kept for its next update. They only save time, so failures are
// ignored.
#pragma once

#include <optional>

#include "content/part.h"
#include "storage/download/place.h"
#include "storage/records/place_records.h"

namespace p2p {

// A smaller target is hashed faster than its record is read.
inline constexpr std::uint64_t kMinRecordedBytes = std::uint64_t{1024} * 1024;

// For a run that puts this part of the content at the target.
std::optional<PlaceRecords> open_target_hashes(const std::filesystem::path& target,
                                               const Manifest& manifest, const PartPatterns& part,
                                               const Placement& placement);

// The record of a target that has just been given the content. A file counts if `verified` still
// holds for it. Moving it into place may have changed its ctime.
HashRecord record_of_placed(const Manifest& manifest, std::vector<FileEvidence> verified,
                            const std::vector<FileStamp>& now, std::int64_t no_xattrs_before_ns);

}  // namespace p2p
