// Any user with access to an agent's socket can read its whole store, including private files.
#pragma once

#include "client/client.h"
#include "content/manifest.h"

namespace p2p::cli {

void warn_of_private_archive(const client::Client& agent, const Manifest& manifest);
// For a path that the agent scans itself. It looks only at the top.
void warn_of_private_archive(const client::Client& agent, const std::filesystem::path& path);

}  // namespace p2p::cli
