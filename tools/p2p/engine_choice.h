// From a command's arguments to a request, and to the engine that takes it.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "client/call.h"
#include "client/dry_run.h"
#include "engine/network.h"
#include "net/state/key_file_watch.h"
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
// Only the last two of those.
void add_request_options(CommandSpec& command, SourceOptions& options);

using client::FoundManifest;
using client::Job;
using client::on_interrupt;

// Resolves the source into `request`, and chooses the engine. Blocks.
Result<Job> plan_job(const SourceOptions& source, engine::Request request,
                     const NetworkOptions& options, AgentUse use);

// Whether a rehash must not use the copies of the agent or of peers. If an object may lack a
// checksum, a copy is no evidence of the origin's bytes. Blocks.
bool needs_origin(const Job& job, const NetworkOptions& options);
// Leaves the job to this process, without peers.
void use_only_origin(Job& job, NetworkOptions& options);

// Follows changes of the key file. `keys` must be made before the file is read.
class WatchedEngine : public engine::LocalEngine {
 public:
  WatchedEngine(net::Loop& loop, engine::EngineConfig config,
                std::unique_ptr<net::KeyFileWatch> keys)
      : LocalEngine(loop, std::move(config)), keys_(std::move(keys)) {
    keys_->set_on_change([this](const Keyring& ring) { network().set_cluster_keys(ring); });
    keys_->set_on_problem([this](const std::string& why) { network().set_key_file_problem(why); });
  }

 private:
  const std::unique_ptr<net::KeyFileWatch> keys_;
};

// Sets the network of `config`.
Result<std::unique_ptr<engine::LocalEngine>> start_local_engine(
    net::Loop& loop, const NetworkOptions& options, const std::vector<HostPort>& members_of_link,
    engine::EngineConfig config = {});

// An engine that moves no data: it neither listens nor becomes a member.
Result<std::unique_ptr<engine::LocalEngine>> start_observer(net::Loop& loop,
                                                            const NetworkOptions& options,
                                                            const std::vector<HostPort>& members);

// The engine in this process, which starts at its first use.
class OwnEngine {
 public:
  OwnEngine(net::Loop& loop, const NetworkOptions& options) : loop_(loop), options_(options) {}

  engine::FindEngine finder(std::vector<HostPort> members);
  void stop(Duration drain, std::function<void()> done) {
    engine_ ? engine_->stop(drain, std::move(done)) : loop_.post(std::move(done));
  }

 private:
  net::Loop& loop_;
  const NetworkOptions& options_;
  std::unique_ptr<engine::LocalEngine> engine_;
};

// For client/dry_run.h. `options` must outlive the result.
client::StartEngine engine_starter(const NetworkOptions& options);
Result<FoundManifest> fetch_manifest(Job job, const NetworkOptions& options);

}  // namespace p2p::cli
