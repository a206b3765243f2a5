// An object store may let a caller list objects that it may not read.
#pragma once

#include "origin/listing.h"

namespace p2p::origin {

// Asks the origin whether the caller may read each object, over this many connections. Blocks.
Status check_object_access(Client& client, const Listing& listing, unsigned connections,
                           const ListOptions& options);

}  // namespace p2p::origin
