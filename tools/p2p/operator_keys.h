// The keys that sign replica requests, and the list of a cluster's operators.
#pragma once

#include <string>
#include <vector>

#include "agent/requests.h"
#include "replica/messages.h"
#include "tools/p2p/network_options.h"

namespace p2p::cli {

// --operators, for the daemons that plan or keep replicas.
void add_operators_option(CommandSpec& command, std::vector<std::string>& ids);
// The values of that flag, which has checked them.
Result<replica::Operators> operators_of(const std::vector<std::string>& ids, bool has_cluster_key);

void add_operator_key_option(CommandSpec& command, NetworkOptions& options);

// Sets the keys that sign the order: those of a publisher, of --operator-key, of `p2p init`, or
// else this user's own. It stays unsigned if there is none.
Status set_signers(agent::ReplicateRequest& order, const NetworkOptions& options);

}  // namespace p2p::cli
