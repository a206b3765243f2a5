// Any user with access to an agent's socket can read its whole store, including private files.
#pragma once

#include "client/client.h"
#include "content/manifest.h"

namespace p2p::cli {

void warn_of_private_archive(const client::Client& agent, const Manifest& manifest);
// For a path that the agent scans itself. It looks only at the top.
void warn_of_private_archive(const client::Client& agent, const std::filesystem::path& path);

// Call it before the request. It warns without asking who may use the holders' agents, since the
// planners can choose other holders at any time.
void warn_of_private_replicas(const Manifest& manifest, const ContentId& content);

}  // namespace p2p::cli
