// ListedObject: one object of a mount's listing, for a request that must not ask the origin for
// another version. Only the engine makes these, so no client can name a version or a checksum.
#pragma once

#include "origin/listing.h"

namespace p2p::engine {

struct ListedObject {
  origin::Listing listing;        // as for the URL of this object alone
  bool is_checked_first = false;  // no byte is passed on before the download's final check
};

}  // namespace p2p::engine
