// Counts the copies of a request, and explains a shortage.
#pragma once

#include <vector>

#include "replica/ledger.h"

namespace p2p::replica {

// A request that lacks hosts waits this long for one that has gone down.
inline constexpr Duration kRestartTime = std::chrono::seconds(30);

// Leaves `shortage` and `reason` unset.
Tally count_copies(const Ledger& ledger, const Entry& entry);
// No host has a complete copy, and several have searched for the data in vain.
bool lacks_source(const Ledger& ledger, const Entry& entry);
// The entry must be planned.
Tally explain_copies(const Ledger& ledger, const Entry& entry, Time now);
std::vector<Location> locations_of(const Ledger& ledger, const Entry& entry);

}  // namespace p2p::replica
