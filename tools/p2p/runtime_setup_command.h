// p2p images setup: writes the configuration by which the container runtimes of this host ask the
// registry mirror of its agent first.
#pragma once

#include <string>
#include <vector>

#include "images/setup/runtime_setup.h"
#include "tools/p2p/commands.h"

namespace p2p::cli {

// Adds `setup` to `p2p images`. `registries`: those that the mirror serves by default.
void add_runtime_setup(
    CommandSpec& images, Run& run,
    const std::vector<std::string>& registries = images::setup::public_registries());

}  // namespace p2p::cli
