// The flags of `publish` that shape a rollout.
#pragma once

#include <optional>
#include <string>

#include "release/publication.h"
#include "tools/p2p/commands.h"

namespace p2p::cli {

struct RolloutOptions {
  std::optional<std::string> canary, max_unavailable;
  double bake_seconds = 300;
};

void add_rollout_options(CommandSpec& command, RolloutOptions& options);
// Sets the canary stages and the limit of `change`.
Status plan_rollout(const RolloutOptions& options, ListChange& change);

}  // namespace p2p::cli
