// Runs one Job on a loop of its own, for callers that do one thing after another. Each call blocks,
// and Ctrl-C ends it.
#pragma once

#include "client/job.h"
#include "engine/local_engine.h"

namespace p2p::client {

// Called at most once for each request, and only if the job has no agent or bypasses it.
using StartEngine =
    std::function<Result<std::unique_ptr<engine::LocalEngine>>(net::Loop&, const Job&)>;

// Runs the loop until the job fails, or `on_open` calls `end`. For a blob that is read, `on_open`
// runs only once it is complete and verified.
Status run_request(
    net::Loop& loop, const Job& job, const StartEngine& start_engine,
    const std::function<void(engine::AttemptDriver&, const engine::OnDone& end)>& on_open);

struct FoundManifest {
  std::shared_ptr<const Manifest> manifest;
  std::optional<SwarmId> swarm;
  ContentId content = {};
  engine::Route route = engine::Route::kStore;
};
Result<FoundManifest> fetch_manifest(Job job, const StartEngine& start_engine);

// Calls `handler` at the first SIGINT or SIGTERM. The second ends the process at once, whatever
// hangs: the stores are sound after any death.
void on_interrupt(net::Loop& loop, std::function<void()> handler);

}  // namespace p2p::client
