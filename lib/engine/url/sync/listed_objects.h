// The encoding of the objects in a saved listing; see saved_listing.h.
#pragma once

#include <vector>

#include "origin/listing.h"

namespace p2p::engine {

Bytes encode_listed_objects(const std::vector<origin::Object>& objects);
Result<std::vector<origin::Object>> decode_listed_objects(ByteView bytes);

}  // namespace p2p::engine
