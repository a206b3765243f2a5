// From a command's arguments to a request, and to the engine that takes it.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "agent/job.h"
#include "engine/local_engine.h"
#include "tools/p2p/network_options.h"

namespace p2p::cli {

// The arguments that name a content.
struct SourceOptions {
  std::string
      text;  // a link, the link of a name, a URL, a name or id of `p2p list`, or "-" for stdin
  std::string sha256;
  std::uint64_t release = 0;  // of a name; 0: the last good one
  std::vector<std::string> headers = {};
  bool is_anonymous = false;
};
// --sha256, --release, --header and --no-sign-request. The variables of the first two begin with
// `variable_prefix`.
void add_source_options(CommandSpec& command, SourceOptions& options,
                        const std::string& variable_prefix);

using agent::Job;

// Resolves the source into `request`, and chooses the engine. Blocks.
Result<Job> plan_job(const SourceOptions& source, engine::Request request,
                     const NetworkOptions& options, AgentUse use);

// An engine in this process follows changes of the key file.
Result<std::unique_ptr<engine::Engine>> make_engine(net::Loop& loop, const NetworkOptions& options,
                                                    const std::optional<agent::Client>& agent,
                                                    const std::vector<HostPort>& members_of_link);
// Sets the network of `config`.
Result<std::unique_ptr<engine::LocalEngine>> start_local_engine(
    net::Loop& loop, const NetworkOptions& options, const std::vector<HostPort>& members_of_link,
    engine::EngineConfig config = {});

// An engine that moves no data: it neither listens nor becomes a member.
Result<std::unique_ptr<engine::LocalEngine>> start_observer(net::Loop& loop,
                                                            const NetworkOptions& options,
                                                            const std::vector<HostPort>& members);

struct FoundManifest {
  std::shared_ptr<const Manifest> manifest;
  std::optional<SwarmId> swarm;
  ContentId content = {};
};
// Blocks until it is found, or until Ctrl-C.
Result<FoundManifest> fetch_manifest(Job job, const NetworkOptions& options);

// Opens a request, and runs the loop until it fails or `on_open` calls `end`. Stops the engine.
// With `awaits_check`, `on_open` runs only once the content is complete and verified.
using EndRequest = std::function<void(const Status&)>;
Status run_request(net::Loop& loop, engine::Engine& engine, engine::Request request,
                   const std::function<void(engine::Handle&, const EndRequest& end)>& on_open,
                   bool awaits_check = false);

// Calls `handler` at the first SIGINT or SIGTERM. The second ends the process at once, whatever
// hangs: the stores are sound after any death.
void on_interrupt(net::Loop& loop, std::function<void()> handler);

}  // namespace p2p::cli
