// From the listing of a URL to the blob that holds its objects.
#pragma once

#include <string>
#include <string_view>

#include "engine/request.h"
#include "origin/listing.h"

namespace p2p::engine {

// The object's path within its folder. As in the AWS tools, "a//b" and "./a/b" become "a/b".
std::string local_path(std::string_view key);

// The URL for logs and lists, without credentials.
std::string display_name(const std::string& url);

// A public file that is known by its digest. It is read from `url` if no peer has it.
BlobSource public_blob(const UrlSource& source, const std::string& url, std::uint64_t bytes);

// Hosts get the same blob for the same objects. kUsage if an object's name is no valid path.
Result<BlobSource> blob_of(const UrlSource& source, origin::Listing listing);

// The listing by which a download reads and checks the blob.
std::shared_ptr<const origin::Listing> listing_of(const BlobSource& blob);

}  // namespace p2p::engine
