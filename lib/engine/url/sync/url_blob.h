// From the listing of a URL to the blob that holds its objects, and the check of a blob's length.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "engine/context.h"
#include "engine/request.h"
#include "origin/listing.h"

namespace p2p::engine {

// The object's path within its folder. As in the AWS tools, "a//b" and "./a/b" become "a/b".
std::string local_path(std::string_view key);

// The URL for logs and lists, without credentials.
std::string display_name(const std::string& url);

// Ends the name of a blob that has only the objects that a target lacks.
inline constexpr char kChangedFiles[] = " (changed files)";
inline constexpr char kHowToStoreWhole[] =
    "to keep a whole version, fetch the URL with --store-only --pin";
// The name of an entry without that, and without the patterns of a replica.
std::string url_of_name(const std::string& name);

// A public file that is known by its digest. It is read from `url` if no peer has it.
BlobSource public_blob(const UrlSource& source, const std::string& url, std::uint64_t bytes);

// Hosts get the same blob for the same objects. kUsage if an object's name is no valid path.
Result<BlobSource> blob_of(const UrlSource& source, origin::Listing listing);

// Without chunk hashes.
std::shared_ptr<const Manifest> manifest_of(const BlobSource& blob);

// Makes the objects' times part of the id. That changes the id, so this is only
// for ETags that do not look like hashes, or that were seen with other times.
void date_blob(BlobSource& blob);
// Whether the stored blob has the same ETags, but its objects were modified since.
bool is_other_edition(const EntryRecord& stored, const BlobSource& blob);

// The digest that the origin lists for the object, or kNone.
Checksum digest_of(const origin::Object& object);
// Null if only the chunk hashes of a peer can identify the files.
FileIds ids_of(const BlobSource& blob);

// The listing by which a download reads and checks the blob.
std::shared_ptr<const origin::Listing> listing_of(const BlobSource& blob);

// Just under 8 TiB: the chunk hashes must leave space for the rest of the manifest.
inline constexpr std::uint64_t kMaxBlobBytes =
    kMaxContentBytes - std::uint64_t{256} * kMaxChunkBytes;

// kLimit, kDiskFull, or kCorrupt if the length contradicts the digest.
// `evictor` is null if no cache is to store it.
Status check_blob_size(const BlobSource& blob, const Evictor* evictor);

}  // namespace p2p::engine
