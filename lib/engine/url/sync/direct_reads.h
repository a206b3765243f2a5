// Reads a mounted prefix straight from its bucket. A chunk that has bytes of a changed object can
// never be stored, but the other objects in it must stay readable.
#pragma once

#include <memory>

#include "engine/request.h"
#include "origin/listing.h"

namespace p2p::engine {

// A read must lie within one object, and gets its listed version or fails.
DirectRead direct_reads(std::shared_ptr<origin::Client> client,
                        std::shared_ptr<const origin::Listing> listing);

}  // namespace p2p::engine
