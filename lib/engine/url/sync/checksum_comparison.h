// Compares a target's files with the objects of a bucket or a hub, without a download.
#pragma once

#include "engine/request.h"
#include "origin/listing.h"
#include "storage/records/url_copy.h"
#include "storage/update/update_plan.h"

namespace p2p::engine {

// Gives each id without a hash the listed checksum of its object, and the time of its last change.
// The result is only for UrlCopy::compare(), which knows how far such checksums count.
ObjectList with_weak_checksums(ObjectList objects, const origin::Listing& listing);

// Decides the plan's undecided files, as far as the origin's checksums allow: any checksum proves a
// difference, but only a hash proves equality. A file stays undecided if the origin or the disk
// fails. Blocks.
void compare_checksums(const UrlSource& source, const PartPatterns& part, UpdatePlan& plan);

// Decides the undecided files that are recorded as other versions of their objects: they count as
// replaced, unless the listed hash shows equal bytes. Blocks.
void compare_versions(UpdatePlan& plan);

// Whether each object has a checksum that a damaged download fails. False if unknown. Blocks.
bool is_verifiable(const UrlSource& source, const PartPatterns& part);

// Gives these ids the checksums that the store states, CRCs included. Those cannot identify a file,
// but show that a file which is known to be that object is not damaged. It ends at an object that
// has no checksum at all. `are_certain`: none is an ETag that only looks like an MD5. Blocks.
FileIds with_stated_checksums(origin::Client& client, const origin::Listing& listing,
                              std::vector<FileId> ids, const Bitfield& which,
                              const origin::ListOptions& options, bool& are_certain);

}  // namespace p2p::engine
