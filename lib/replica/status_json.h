// The state of requests as `p2p replicas --json` and the tracker's page show it. It has no secrets.
#pragma once

#include "agent/replica_responses.h"
#include "replica/messages.h"

namespace p2p::replica {

agent::RequestRow row_of(const Tally& tally);
// Also says how to renew an imported tag that none of the planner's operators has signed.
agent::RequestRow row_of(const Tally& tally, const Overview& overview);
agent::ListedRequest::Holder row_of(const Location& location);
agent::ListedAgent row_of(const HostRow& row);

}  // namespace p2p::replica
