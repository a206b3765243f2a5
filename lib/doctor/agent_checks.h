// The agent's op "doctor": checks that need its key, its environment or its engine.
//
//   check      takes                            result
//   about                                       version, config, settings
//   network    timeout, trackers, link          findings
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

#include "agent/control.h"
#include "client/client.h"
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
  friend void json_fields(auto& f, AgentInfo& r) {
    f("version", r.version);
    f("config", r.config_file);
    P2P_KEYS(kOptional, settings);
  }
};

void serve_doctor(agent::Control& control, engine::LocalEngine& engine, AgentInfo info);

// The response to all checks but "about". Its empty `rows` end the query (agent/queries.h).
struct CheckResult {
  Findings findings = {};
  std::optional<std::uint64_t> bytes = {};
  std::string failure = {};
  std::vector<int> rows = {};
  friend void json_fields(auto& f, CheckResult& r) {
    P2P_KEYS(kOptional, findings, failure, rows);
    P2P_KEYS(kSparse, bytes);
  }
};

// Blocks. Leaves `mirror` and `grants` empty.
Result<AgentInfo> agent_info(const client::Client& agent);

}  // namespace p2p::doctor
