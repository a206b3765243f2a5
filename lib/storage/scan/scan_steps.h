// The steps that the scans of a fixed and of a changing tree share.
#pragma once

#include "storage/scan/scan.h"

namespace p2p {

// Chooses the chunk size and the cuts, and checks the limits. `given` names the source in errors.
Status prepare_for_hashing(Manifest& manifest, const std::string& given,
                           const ScanOptions& options);

Looks looks_on(const ChangeTimes& devices, std::vector<FileEvidence> files);

// Fills in the hashes that `options` knows for these files. Returns the other chunks.
Bitfield take_known(Manifest& manifest, const ScanOptions& options, const Looks& looks);

// The next scan may rely on the files that were settled at the first look. The caller withdraws
// those that were touched during the hashing.
HashRecord record_of(const Manifest& manifest, Looks looks, std::int64_t first_look_ns);

// The chunks whose files look as they did for `known`, and yet have other hashes.
Bitfield contradicted_chunks(const HashRecord& known, const Manifest& hashed,
                             const std::vector<FileEvidence>& files);

}  // namespace p2p
