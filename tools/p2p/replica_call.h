// How commands run the ops of replica/request_service.h: in the agent, or in this process.
#pragma once

#include <functional>
#include <memory>
#include <nlohmann/json.hpp>
#include <optional>
#include <string>

#include "agent/service.h"
#include "engine/local_engine.h"
#include "tools/p2p/network_options.h"
#include "tools/p2p/progress_line.h"

namespace p2p::cli {

struct CopiesOptions {
  std::string copies;  // a number or "all"; empty: not given
  double lifetime_seconds = 0, timeout_seconds = 0;
};
// The variables of these flags begin with P2P_ and the command's name, since P2P_COPIES or
// P2P_TIMEOUT may be meant for something else.
FlagSpec* add_copies_option(CommandSpec& command, CopiesOptions& options, std::string_view help);
void add_copies_time_options(CommandSpec& command, CopiesOptions& options);
// The op "replicate" without its data.
nlohmann::json copies_request(const CopiesOptions& options);

// Fails early where a request would: without a cluster key, a tracker or member, or with an old
// agent.
Status check_can_replicate(const NetworkOptions& options, const std::optional<agent::Client>& agent,
                           bool link_names_owners = false);

using OnReplicaEvent = std::function<void(const nlohmann::json&)>;

// One op in progress. Its handlers run on the loop, and `on_end` may destroy it.
class ReplicaCall {
 public:
  using OnEnd = std::function<void(const Result<nlohmann::json>&)>;

  ReplicaCall(engine::LocalEngine& engine, const nlohmann::json& request, OnReplicaEvent on_event,
              OnEnd on_end);
  ReplicaCall(net::Loop& loop, const agent::Client& agent, const nlohmann::json& request,
              OnReplicaEvent on_event, OnEnd on_end);

  // `on_end` follows, once a request that cannot be met any more is taken back.
  void interrupt();

 private:
  agent::Tell receiver(net::Loop& loop);

  const OnReplicaEvent on_event_;
  OnEnd on_end_;
  const bool is_change_;
  agent::Tell tell_;
  std::unique_ptr<agent::Session> session_;
  std::unique_ptr<agent::Connection> connection_;
  engine::Lifetime lifetime_;
};

// Blocks until the op is done, or until Ctrl-C. Without an agent, `members` are joined in addition
// to those of --join.
Result<nlohmann::json> call_replicas(nlohmann::json request, const NetworkOptions& options,
                                     const std::optional<agent::Client>& agent,
                                     const std::vector<HostPort>& members = {},
                                     const OnReplicaEvent& on_event = nullptr);

// Shows the events of the op "replicate": on stdout as JSON, or else on stderr.
class CopiesProgress {
 public:
  explicit CopiesProgress(bool json) : json_(json) {}
  void on_progress(const nlohmann::json& event);
  void on_done(const nlohmann::json& event);

 private:
  const bool json_;
  ProgressLine line_;
  Time next_log_ = net::Loop::now() + std::chrono::seconds(2);
};

}  // namespace p2p::cli
