// Finds out what a job would bring, and writes nothing at its target. Each call blocks on a loop of
// its own, and Ctrl-C ends it.
#pragma once

#include "client/job.h"
#include "engine/local_engine.h"
#include "storage/update/update_plan.h"

namespace p2p::client {

// Called only if the job has no agent, or bypasses it.
using StartEngine =
    std::function<Result<std::unique_ptr<engine::LocalEngine>>(net::Loop&, const Job&)>;

struct FoundManifest {
  std::shared_ptr<const Manifest> manifest;
  std::optional<SwarmId> swarm;
  ContentId content = {};
  engine::Route route = engine::Route::kStore;
};
Result<FoundManifest> fetch_manifest(Job job, const StartEngine& start_engine);

// Warns if an update would create a folder inside the one that -o names.
void warn_of_new_subfolder(const engine::Target& target, const Manifest& manifest);

// If it may download, it fetches the chunks that tell a changed file from its unchanged neighbours.
// Otherwise such files may stay undecided.
Result<std::shared_ptr<UpdatePlan>> plan_update(Job job, const StartEngine& start_engine,
                                                bool may_download = true);

}  // namespace p2p::client
