// The checks of `p2p doctor` that concern its SOURCE. All calls block.
#pragma once

#include <filesystem>
#include <optional>
#include <string>

#include "doctor/agent_checks.h"
#include "doctor/host_verdicts.h"
#include "doctor/network_probes.h"
#include "release/name_link.h"
#include "tools/p2p/engine_choice.h"

namespace p2p::cli {

// The inputs of the checks. They do not change while the checks run.
struct DoctorContext {
  NetworkOptions options;
  std::optional<client::Client> agent;  // if it can run the checks
  doctor::NetworkSetup network;         // for checks in this process
  std::filesystem::path folder;         // whose disk is checked without an agent

  // Runs a check of doctor/agent_checks.h.
  Result<doctor::CheckResult> ask(p2p::agent::DoctorRequest request) const;
  Result<doctor::Findings> findings_of(p2p::agent::DoctorRequest request) const;
  doctor::DiskFacts own_disk() const;
};

struct DoctorSource {
  doctor::Findings findings;
  std::string id;            // as the agent takes it; empty if the source is not resolved
  std::optional<Link> link;  // nothing: only the agent knows it, or it is not shared
  bool is_blob = false, is_stored = false;
  std::optional<std::uint64_t> bytes;
  doctor::Route route = doctor::Route::kNone;
};

// `source.text` is not "-". Fails only with kInterrupted.
Result<DoctorSource> resolve_for_doctor(const DoctorContext& context, const SourceOptions& source);
// Checks which peers have the source, and whether it fits on this host.
Result<doctor::Findings> check_source(const DoctorContext& context, const DoctorSource& source);
// For other commands: kUnreachable unless a peer has all of the content and sends a sample of it
// within the timeout.
Status check_fetchable(const Link& link, const NetworkOptions& options,
                       const std::optional<client::Client>& agent, Duration timeout);
// Checks the followers of a name.
Result<doctor::Findings> check_rollout(const DoctorContext& context, const NameLink& name);

}  // namespace p2p::cli
