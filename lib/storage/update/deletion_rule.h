// Decides whether a copy may lose the paths that its source lacks. No I/O. storage/update/surplus.h
// finds those paths, without the ones that the excludes protect.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "storage/download/place.h"

namespace p2p {

// EMR marks a folder by such an object. It is copied as a file, but is no sign of data.
inline bool is_emr_marker(std::string_view path) { return path.ends_with("_$folder$"); }

// A source without files may be a disk that is not mounted, a failed build or a drained inbox.
bool has_files(const Manifest& source);
// kUsage for such a source, unless the user allows it. `effect` is what that would do.
Status check_has_files(const Manifest& source, bool allows_empty, const std::string& effect);

// `surplus` is as Surplus::all, and `gone` paths are deleted already. kUsage for a source without
// files; kLimit for more deletions than the user allows.
Status check_deletions(const Manifest& source, const std::vector<std::string>& surplus,
                       std::size_t gone, const Placement& placement, const std::string& target);

}  // namespace p2p
