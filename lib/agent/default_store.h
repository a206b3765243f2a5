// The store of an agent that is given none, in a state folder that several hosts may share.
#pragma once

#include "base/result.h"
#include "os/rooted.h"

namespace p2p::agent {

// Exists only if another host has the usual store. It then has this host's store and socket.
std::filesystem::path host_folder(const std::filesystem::path& state);

// The agent must keep `claim` open while it runs.
Result<std::filesystem::path> claim_default_store(Fd& claim);

}  // namespace p2p::agent
