// The imported images of a ledger, for the tracker's page.
#pragma once

#include <nlohmann/json_fwd.hpp>

#include "replica/ledger.h"

namespace p2p::replica {

// One object for each digest of each repository, with the tags that name it, the newest first.
nlohmann::json summarize_imports(const Ledger& ledger);

}  // namespace p2p::replica
