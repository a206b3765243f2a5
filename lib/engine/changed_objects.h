// A retried download first reads the bucket's objects that changed during the previous attempt.
#pragma once

#include <filesystem>
#include <string>

#include "engine/download/object_sources.h"
#include "origin/listing.h"

namespace p2p::engine {

// Beyond these, the smallest objects are spooled, and the others are read as they are listed.
inline constexpr std::size_t kMaxSpooledObjects = 1000;
inline constexpr std::uint64_t kMaxSpooledBytes = std::uint64_t{256} * 1024 * 1024;
// A warning only counts further objects.
inline constexpr std::size_t kMaxNamedChanges = 100;

struct ObjectChanges {
  std::string warning;  // empty if nothing has changed
  std::string advice;   // ends the message, should this attempt fail too
  ObjectPlaces spooled;
};

// Finds the objects that differ from the `first` listing. They may well change again before the
// download gets to them, so it reads each by one request into a nameless file in `folder`, and
// puts that version into `listing`. Blocks.
Result<ObjectChanges> spool_changes(origin::Client& client, origin::Listing& listing,
                                    const origin::Listing& first,
                                    const std::filesystem::path& folder,
                                    const std::stop_token& stop);

}  // namespace p2p::engine
