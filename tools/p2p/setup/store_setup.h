// The steps by which `init`, `join` and `set-store` give the agent its store.
#pragma once

#include <string>

#include "tools/p2p/host_setup.h"
#include "tools/p2p/parser/service_config.h"

namespace p2p::cli {

// Checks the folder, and sets it in `agent`. It writes nothing, and ignores an empty `folder`.
Status choose_store(const HostSetup& setup, ServiceConfig& agent, const std::string& folder);

// Makes the configured store usable, after HostSetup::prepare() and before `agent` is written.
// Returns whether the service has changed, and so needs a restart.
Result<bool> prepare_store(const HostSetup& setup, const ServiceConfig& agent);

// The configured or default store, or while that is missing, the nearest folder above it.
std::filesystem::path place_of_store(const HostSetup& setup, const ServiceConfig& agent);

}  // namespace p2p::cli
