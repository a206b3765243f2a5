// The agent's op "doctor": checks that need its key, its environment or its engine.
//
//   check      takes                            result
//   about                                       version, config, settings
//   network    timeout, trackers                findings
//   swarm      timeout, trackers, link, blob;   findings; and bytes, if they are known
//              or id in place of the last two
//   http       timeout                          findings
//   route      timeout, server, only_by_proxy   failure; see probe_route()
//   disk       bytes and id, to judge a fit     findings
//   fetches    id                               findings
//
// `id` is what `p2p list` shows. For "disk" and "fetches" the agent need not have it.
#pragma once

#include <string>

#include "agent/client.h"
#include "agent/control.h"
#include "doctor/host_verdicts.h"
#include "engine/local_engine.h"

namespace p2p::doctor {

inline constexpr double kMaxTimeoutSeconds = 600;
// Further contents with a problem are left to `p2p list`.
inline constexpr std::size_t kMaxShownContents = 10;

struct AgentInfo {
  std::string version;
  std::string config_file;  // absolute; empty if there is none
  std::string mirror;       // ADDR:PORT; empty if there is none
  RestartSettings settings;
  std::string grants;  // the address of --grants; empty if there is none
  std::function<Status(const Link& grant)> check_grant = nullptr;
};

void serve_doctor(agent::Control& control, engine::LocalEngine& engine, AgentInfo info);

// Its clients. They block, and fail with Cause::kUnsupported if the agent is too old.
Result<nlohmann::json> run_check(const agent::Client& agent, const char* check,
                                 nlohmann::json arguments);
// Leaves `mirror` and `grants` empty.
Result<AgentInfo> agent_info(const agent::Client& agent);

}  // namespace p2p::doctor
