// Names the differences between a content and a listing of a copy, apart from the files' bytes.
#pragma once

#include <string>
#include <vector>

#include "content/manifest.h"
#include "content/part.h"
#include "storage/files/metadata.h"

namespace p2p {

const char* kind_text(Entry::Kind kind);

// A line for each entry that is missing, surplus, or of another kind, size or target. If both are
// archives, also for each entry and folder with other metadata, as far as `restore` covers it. Only
// `part` of `expected` counts. What it marks as private must be marked in `found` too.
// An empty lost+found at the top belongs to the volume, and is
// ignored.
std::vector<std::string> list_differences(const Manifest& expected, const Part& part,
                                          const Manifest& found, Restore restore,
                                          const std::filesystem::path& root = {});

}  // namespace p2p
