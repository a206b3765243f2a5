// Chooses the hosts that should have the copies of a request, from what a planner knows.
#pragma once

#include <vector>

#include "replica/ledger.h"

namespace p2p::replica {

struct Targets {
  std::vector<Candidate> hosts;  // fewer than wanted if there are too few
  bool is_improvable = false;    // by more hosts or more space
};

// Existing copies stay unless a move spreads them over more zones. New ones go to hosts that have
// the data for another owner, and to hosts whose disk keeps its reserve, if there are any.
Targets choose_targets(const Ledger& ledger, const Entry& entry, const Zones& zones, Time now);

}  // namespace p2p::replica
