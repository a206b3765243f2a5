// From the sources that a user has typed to the jobs that seed them. These functions block on the
// disk.
#pragma once

#include "copy/host_list.h"
#include "copy/messages.h"

namespace p2p::copy {

// A staged source is the download of a link or URL. Its path is not known yet, and so empty.
enum class SourcePlace { kLocal, kRemote, kStaged };

// Refuses a port, what only a shell would expand, and a path for each host.
Status check_remote_path(const RemotePath& remote);
// Returns the source's host, which is empty for this one, and its path.
Result<std::pair<std::string, std::string>> locate_source(const std::string& text, bool may_dangle);

Result<SeedJob> plan_single(SeedJob job, const std::string& path, SourcePlace place,
                            const FetchJob& fetch);
// The patterns of a job are relative to its source. `common` has those that the user has typed.
Result<std::vector<SeedJob>> plan_several(const SeedJob& common,
                                          const std::vector<std::string>& paths, SourcePlace place,
                                          const FetchJob& fetch);

}  // namespace p2p::copy
