// The policy in the hosts.toml files of containerd and Docker.
#pragma once

#include <filesystem>
#include <string>

#include "base/result.h"
#include "images/setup/runtime_files.h"
#include "images/setup/runtime_setup.h"

namespace p2p::images::setup {

// Both describe a setting of the folder's hosts.toml, or return an empty string if it has none.

// A setting that the mirror would bypass for this registry.
Result<std::string> restriction_in(RuntimeFiles& files, const std::filesystem::path& folder,
                                   const std::string& registry, const MirrorSetup& setup);
// A setting that turns TLS or its verification off, other than for the mirror.
Result<std::string> tls_exception_in(RuntimeFiles& files, const std::filesystem::path& folder,
                                     const MirrorSetup& setup);

}  // namespace p2p::images::setup
