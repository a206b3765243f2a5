// Compares a job's target with its content, and writes nothing there. The manifest decides most
// files; a file that shares a changed chunk with its neighbours needs that chunk's bytes.
#pragma once

#include "client/blocking_request.h"
#include "storage/update/update_plan.h"

namespace p2p::client {

// Warns if an update would create a folder inside the one that -o names.
void warn_of_new_subfolder(const engine::Target& target, const Manifest& manifest);

// Unless it may download such chunks, their files may stay undecided. Blocks.
Result<std::shared_ptr<UpdatePlan>> plan_update(Job job, const StartEngine& start_engine,
                                                bool may_download = true);

}  // namespace p2p::client
