// Brings files that the agent cannot read into its store. This process seeds them on loopback, and
// the agent fetches them, so the command needs no cluster key.
#pragma once

#include <memory>

#include "client/client.h"
#include "engine/engine.h"

namespace p2p::cli {

// `request` needs its `scan`. Runs the loop until the agent serves the content, under its cluster
// key unless the request's link has a secret. The handle protects the content from eviction.
Result<std::unique_ptr<engine::Handle>> import_into_store(net::Loop& loop,
                                                          const client::Client& agent,
                                                          engine::SeedRequest request);

// Records that `seed` has pinned `content` as a copy of `paths`. Returns the short ids of their
// other versions that the operator still pins. A name would not do, since other paths may have it
// too.
Result<std::vector<std::string>> record_pinned_version(const client::Client& agent,
                                                       const std::vector<std::string>& paths,
                                                       const ContentId& content);

}  // namespace p2p::cli
