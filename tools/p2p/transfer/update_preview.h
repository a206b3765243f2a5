// p2p fetch --update --dry-run: lists what an update would change.
#pragma once

#include "storage/update/plan_text.h"
#include "tools/p2p/engine_choice.h"

namespace p2p::cli {

// For a rehash of a bucket, whose objects may lack checksums: a copy of those is no evidence of the
// origin's bytes. So this leaves out the peers or, if the job has an agent, warns and returns
// false. The agent is still used, since only it may have a route to the origin. Blocks.
bool rehash_against_origin(const Job& job, NetworkOptions& options);

// Without --rehash, it downloads nothing from an object store or a hub.
Status preview_update(Job job, const NetworkOptions& options, bool as_json);

}  // namespace p2p::cli
