// Refuses an exclude that misses the files that it was evidently meant for. A refusal always names
// such a file. These functions block on the disk.
#pragma once

#include "copy/messages.h"

namespace p2p::copy {

// `source` is a real path, and `content` what the excludes have left of it. Errors: kUsage.
Status check_excludes_at_source(const SeedJob& job, const std::filesystem::path& source,
                                const Manifest& content);

// Accepts any job that deletes nothing. `home` is the login user's. Errors: kUsage.
Status check_excludes_at_target(const FetchJob& job, const std::filesystem::path& target,
                                const std::string& home);

}  // namespace p2p::copy
