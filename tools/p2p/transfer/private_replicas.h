// Any user of a cluster's agents can read its replicas, including private files.
#pragma once

#include "base/id.h"
#include "content/manifest.h"

namespace p2p::cli {

// Call it before the request. It warns without asking who may use the holders' agents, since the
// planners can choose other holders at any time.
void warn_of_private_replicas(const Manifest& manifest, const ContentId& content,
                              bool is_restricted = false);
// The same for a URL.
void warn_of_replicated_login(const std::string& name, const ContentId& content);

}  // namespace p2p::cli
