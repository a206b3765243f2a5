// Scans that hash only what has changed, by the hashes in the user's state folder.
#pragma once

#include "storage/scan/scan.h"

namespace p2p::engine {

enum class KeptHashes { kUse, kReplace, kIgnore };
using Scanner = std::function<decltype(scan_paths)>;
// `part`: the patterns that the scanner applies.
Result<Scan> scan_with_kept_hashes(const std::vector<std::filesystem::path>& paths, ScanOptions how,
                                   KeptHashes use, const Scanner& scanner = scan_paths,
                                   const PartPatterns& part = {});

}  // namespace p2p::engine
