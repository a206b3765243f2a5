// The chunk hashes of an updated target, in the user's state folder, so that the next update need
// not read it again. They only save time, so failures are ignored.
#pragma once

#include <filesystem>
#include <optional>

#include "storage/hash_record.h"

namespace p2p {

std::optional<HashRecord> load_target_hashes(const std::filesystem::path& target,
                                             const Layout& layout);
void save_target_hashes(const std::filesystem::path& target, const Layout& layout,
                        const HashRecord& record);

// For a target that has just been given the content. A file counts if it still looks as `verified`
// has it, where inode 0 stands for a file that must not count.
void save_placed_hashes(const std::filesystem::path& target, const Manifest& manifest,
                        const std::vector<FileStamp>& verified, std::vector<FileStamp> now);

}  // namespace p2p
