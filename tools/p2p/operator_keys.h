// The keys that sign replica requests, and the list of a cluster's operators.
#pragma once

#include <string>
#include <vector>

#include "replica/messages.h"
#include "tools/p2p/network_options.h"

namespace p2p::cli {

// --operators, for the daemons that plan or keep replicas.
void add_operators_option(CommandSpec& command, std::vector<std::string>& ids);
// The values of that flag, which has checked them.
Result<replica::Operators> operators_of(const std::vector<std::string>& ids, bool has_cluster_key);

void add_operator_key_option(CommandSpec& command, NetworkOptions& options);

// The key `signer` of a request to the agent. It is that of a publisher, of --operator-key, of
// `p2p init`, or else this user's own. Empty if there is none, or if the agent is too old for it.
Result<std::string> signer_for(const NetworkOptions& options,
                               const std::optional<agent::Client>& agent);

}  // namespace p2p::cli
