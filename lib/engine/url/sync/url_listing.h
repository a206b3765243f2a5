// Lists the objects of a URL that a request selects.
#pragma once

#include "engine/request.h"
#include "origin/listing.h"

namespace p2p::engine {

struct UrlListing {
  origin::Listing listing;
  PartPatterns unmatched;
};

// Blocks.
Result<UrlListing> list_url(origin::Client& client, const UrlSource& source,
                            const PartPatterns& part, origin::ListOptions options);

}  // namespace p2p::engine
