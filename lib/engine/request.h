// Request: what a command asks of an engine. No handle or consumer changes its request.
// AttemptNotes: what the layers on its way have found out for one attempt at it.
#pragma once

#include <filesystem>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "base/time.h"
#include "content/blob.h"
#include "content/link.h"
#include "content/object_list.h"
#include "content/part.h"
#include "engine/large_content.h"
#include "engine/user.h"
#include "net/transport/bandwidth.h"
#include "origin/client.h"
#include "storage/download/store.h"
#include "storage/records/moved_ranges.h"
#include "storage/reuse/old_contents.h"
#include "storage/reuse/shared_files.h"

namespace p2p::origin {
struct Caller;
struct Listing;
}  // namespace p2p::origin

namespace p2p::engine {

class AccessCheck;
class RemoteTarget;
struct ObjectPlace;

// A complete copy of a content on this host.
struct LocalCopy {
  std::filesystem::path path;  // absolute
  std::string name;            // of the content; empty: that of the path
  // A file with the encoded manifest, if there is one. With it, files that were added do no harm.
  std::filesystem::path manifest = {};
};

// A link, and what its caller has of the content.
struct LinkSource : Link {
  LinkSource() = default;
  LinkSource(Link link) : Link(std::move(link)) {}

  // Without a target: unless the engine has the content, it verifies this copy and serves it while
  // the handle is open. If the copy is unusable, an engine with a cache fetches the content, and
  // one without fails.
  std::optional<LocalCopy> local_copy;
  // Encoded; may be null. No peer is asked for the manifest if it is known.
  std::shared_ptr<const Bytes> known_manifest;
};

// The URL of a web server, a bucket or a hub.
struct UrlSource {
  std::string url;
  std::optional<Sha256> sha256 = std::nullopt;
  std::shared_ptr<const origin::Caller> caller = nullptr;  // null: no credentials or settings

  // Returns the objects that the target has already. The content then has only the
  // others, unless the request pins it or the cache has those objects too. Called once, on a worker
  // thread.
  std::function<Result<Bitfield>(const ObjectList&, const std::stop_token&)> compare = nullptr;

  // Target::output of an only copy that is compared, if the command has said it.
  std::filesystem::path only_copy_at = {};
  // The caller could change the cache's files anyway, so `compare` needs no hash to be believed.
  bool is_trusted = false;
  std::shared_ptr<const Fd> served = nullptr;  // of an on-demand mount; see ServedChunks
};

// Fills the buffer with the bytes of a blob from this offset on. Blocks.
using DirectRead = std::function<Status(std::uint64_t offset, MutableBytes out)>;

// A name or an id, as `p2p list` shows it.
struct StoredSource {
  std::string text;
};

// A file whose digest and length are known: a resolved URL, a layer of an image, a model's file.
// It may carry credentials, so only a LocalEngine takes it.
struct BlobSource {
  // Says what `digest` is made of.
  enum class Kind {
    kFile,            // the file's bytes
    kListing,         // the digests of its objects
    kVersionedUrl,    // its location and version; see url_digest()
    kUnversionedUrl,  // its location only, so a download is neither resumed nor shared
  };

  Sha256 digest;
  std::uint64_t bytes = 0;
  // Read when no peer has the file; an empty URL means peers only. Never written to disk.
  origin::Request origin;
  std::string name;  // for people: "docker.io/library/debian:12"
  // The origin demands credentials, so the file is shared only under a cluster key. The caller must
  // have been authorised by the origin.
  bool is_closed = false;
  Kind kind = Kind::kFile;
  bool is_alone = false;  // not shared with any peer
  std::string file_name;  // default name of a copy
  // Set for a resolved URL. If it is a folder, the blob is the bytes of its objects in order.
  std::shared_ptr<const origin::Listing> listing = nullptr;
  std::shared_ptr<const Manifest> folder = nullptr;  // their names and sizes
  // False if the origin's word for each range is final, so that readers wait for no check.
  bool awaits_check = true;
  FileIds ids = nullptr;  // of the objects of a resolved URL
  // A hash of the objects' modification times, or 0. They are left out of `digest` while that is
  // safe; see date_blob().
  std::uint64_t edition = 0;
  std::uint64_t selection = 0;  // see StoredBlob
  // For an only copy: the ids of the objects that its target has already, and empty ones for the
  // others. May be null.
  FileIds held = nullptr;
  std::shared_ptr<const FileSource> held_files = nullptr;  // those that no entry has; may be null
  // The objects that were read with the listing, by path. May be null.
  std::shared_ptr<const std::map<std::string, ObjectPlace>> spooled = nullptr;
  // Set if the caller's access check is not finished. The download must then use this listing.
  std::shared_ptr<AccessCheck> access = nullptr;
  DirectRead read_directly = nullptr;  // for a mount; see sync/direct_reads.h

  BlobKind blob_kind() const {
    if (kind == Kind::kFile) return is_closed ? BlobKind::kClosed : BlobKind::kOpen;
    return kind == Kind::kListing ? BlobKind::kListing : BlobKind::kUrl;
  }
  bool has_version() const { return kind != Kind::kUnversionedUrl; }
};

// The link of a name is resolved to the Link of a release first; see release/.
using Source = std::variant<LinkSource, UrlSource, StoredSource, BlobSource>;

// When the selected files are fetched.
enum class Demand {
  kNow,         // the handle fails if no peer has them within the timeout
  kBackground,  // as peers offer them; after on_open only reads time out
  kOnRead,      // only the chunks that are read, which may be evicted again
  kManifest,    // never: the handle is complete once it has the manifest
};

// A path that receives the selected files.
struct Target {
  std::optional<std::filesystem::path> output = std::nullopt;  // as place_of() takes it
  bool overwrite = false;
  CopyMode copy = CopyMode::kAuto;  // out of a cache
  Placement placement = {Restore::kUnprivileged};
};

// The copy that a caller will make from the cache, if it cannot be a clone.
struct PlannedCopy {
  std::uint64_t device = 0;
  bool may_link = false;  // the caller can make hard links to the cache's files instead
};

// Null if there are no paths.
OpenOldSources older_at(std::vector<std::filesystem::path> paths);

struct Request {
  Source source;
  std::vector<HostPort> trackers = {};  // asked in addition to those of the link and the engine
  PartPatterns part = {};               // empty: all files
  Demand demand = Demand::kNow;
  // Without a target the data stays in the engine's cache, or in a temporary folder if it has none.
  std::optional<Target> target = std::nullopt;
  bool reads = false;              // the caller uses Handle::bytes()
  OpenOldSources older = nullptr;  // data that they share with the content is not fetched
  // How long to wait while no peer has what is missing; 0: for ever.
  Duration timeout = std::chrono::seconds(30);
  // For the content's traffic while this request is open. If several requests share a content, the
  // lowest upload limit and the highest download limit apply, and the engine's own always do.
  net::BandwidthLimits limits = {};
  bool verifies = false;       // rehash stored data, and repair it from peers
  bool follows_scan = false;   // of the seeded path, whose stamps then need no check
  bool pin = false;            // never evict it
  bool is_replica = false;     // for the cluster: a URL that cannot be shared is refused
  bool is_background = false;  // with Demand::kNow: other fetches get the bandwidth first
  // The handle is complete once the request is on disk. The engine goes on without the handle, also
  // after a restart.
  bool detach = false;
  // The caller only copies or checks the data, so the target of a `--copy none` will do for it.
  bool accepts_only_copy = false;
  Requester user = {};  // set by the agent

  // Null for other sources.
  LinkSource* link() { return std::get_if<LinkSource>(&source); }
  const LinkSource* link() const { return std::get_if<LinkSource>(&source); }
  UrlSource* url() { return std::get_if<UrlSource>(&source); }
  const UrlSource* url() const { return std::get_if<UrlSource>(&source); }
  bool compares() const { return url() != nullptr && url()->compare; }

  // The patterns of a URL select objects at its origin, and the content has only those.
  bool is_content_selected() const {
    return std::holds_alternative<UrlSource>(source) || std::holds_alternative<BlobSource>(source);
  }
  // The patterns that select files within the content.
  PartPatterns part_of_content() const { return is_content_selected() ? PartPatterns() : part; }
};

struct AttemptNotes {
  // From the AttemptDriver:
  bool expects_full_store = false;  // it will skip a full store, which is then no failed fetch
  bool is_retry = false;            // the same URL has just failed since an object has changed
  // A random number of a command that retries for as long as it gets Cause::kListingOutdated. Its
  // attempts then build on each other. Or 0.
  std::uint64_t retry_key = 0;
  // For the mount of a URL that reconnects: its content, whose saved listing is to be used.
  std::optional<ContentId> mounted = std::nullopt;

  // From the TargetWriter, for an engine with a cache:
  std::vector<PartPatterns> present = {};  // selected files that the target has already
  // Only these ascending ranges [first, end) of chunks are fetched, since a target that is updated
  // has the others.
  std::vector<std::pair<ChunkIndex, ChunkIndex>> chunk_ranges = {};
  // With `pin`: what the update of a target has found. A wrong claim shows when a chunk is read.
  std::optional<ProvenRanges> proven = std::nullopt;
  // If the content fits on the disk only without this copy, the store counts as full.
  std::optional<PlannedCopy> planned_copy = std::nullopt;

  std::optional<TargetOffer> offer = std::nullopt;

  // From a command that copies its own files into the store: other users cannot enter their folder.
  bool has_closed_source = false;

  // From the agent: gets the chunks as they arrive.
  std::shared_ptr<RemoteTarget> remote_target = nullptr;
};

inline bool is_store_full(const Error& failure) {
  const bool lacks_space =
      failure.code == ErrorCode::kLimit || failure.code == ErrorCode::kDiskFull;
  return lacks_space && failure.side == Side::kStore;
}

// Names the side of a failure of an engine with a cache, unless its origin has done so.
Error with_side(const Error& failure);

// If the source is a URL whose objects have versions, the target remembers them, and an update
// fetches only those that differ.
void track_objects(Request& request);

void warn_of_unmatched_patterns(const Manifest& manifest, const PartPatterns& patterns);
void warn_of_unmatched_patterns(const Manifest& manifest, const Request& request);

// kUsage, with the reason, if the options do not combine. `is_blob`: the source has turned out to
// be one.
Status check_request(const Request& request, bool is_blob = false);

}  // namespace p2p::engine
