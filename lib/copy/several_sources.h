// `p2p cp` copies each of several sources by itself, but their excludes begin with a source's name,
// as in rsync(1). This translates them for one source. No I/O.
#pragma once

#include <filesystem>
#include <optional>
#include <string>
#include <vector>

#include "content/exclude_check.h"

namespace p2p::copy {

// The last component, even of a symlink such as "current". Empty for "." and "..".
std::string typed_name(const std::filesystem::path& source);

// Returns the patterns as they apply within the folder `name`. If it was typed with a final slash,
// paths also begin inside it.
Result<std::vector<std::string>> patterns_within(const std::vector<std::string>& patterns,
                                                 const std::string& name, bool has_slash);

// The patterns that begin at a root, a home or the destination, and not with a source's name.
std::vector<std::string> stray_patterns(const std::vector<std::string>& patterns,
                                        const std::vector<std::string>& sources,
                                        const std::string& destination);
// Returns the likely meaning of such a pattern within one source, if it has one.
std::optional<DoubtfulExclude> stray_meaning(const std::string& pattern, const std::string& source,
                                             bool deletes);

}  // namespace p2p::copy
