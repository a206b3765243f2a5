// The steps that the scans of a fixed and of a changing tree share.
#pragma once

#include "storage/scan/scan.h"

namespace p2p {

// Chooses the chunk size and the cuts, and checks the limits. `given` names the source in errors.
Status prepare_for_hashing(Manifest& manifest, const std::string& given,
                           const ScanOptions& options);

// Fills in the hashes that `options` knows for files with these stamps. Returns the other chunks.
Bitfield take_known(Manifest& manifest, const ScanOptions& options,
                    const std::vector<FileStamp>& stamps,
                    const std::map<dev_t, std::filesystem::path>& devices);

// The next scan may rely on the files that were the same before and after, and had been so for a
// while at the first look.
HashRecord record_of(const Manifest& manifest, std::vector<FileStamp> before,
                     const std::vector<FileStamp>& after, std::int64_t first_look_ns,
                     const std::map<dev_t, std::filesystem::path>& devices);

// The chunks whose files look as they did for `known`, and yet have other hashes.
Bitfield contradicted_chunks(const HashRecord& known, const Manifest& hashed,
                             const std::vector<FileStamp>& stamps);

}  // namespace p2p
