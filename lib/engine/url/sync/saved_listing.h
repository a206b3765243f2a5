// The listing of a mounted bucket, in the store. With it, a mount shows the
// same objects after a restart of its engine, whatever has changed in the bucket.
#pragma once

#include <memory>

#include "origin/listing.h"

namespace p2p::engine {

class Cache;
class Catalog;

// A listing without an entry may be removed this long after it was last saved.
inline constexpr std::chrono::hours kSavedListingTime{24};

// Does nothing for other origins, or for null. A failure is only logged.
void save_listing(Cache& cache, const ContentId& content,
                  std::shared_ptr<const origin::Listing> listing);
// Replaces the objects by the saved ones, if there are any. Blocks.
Status load_listing(const Catalog& catalog, const ContentId& content, origin::Listing& listing);

}  // namespace p2p::engine
