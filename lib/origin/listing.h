// Listing: the objects that a URL names, each in one version.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <mutex>
#include <optional>
#include <set>
#include <stop_token>
#include <string>
#include <vector>

#include "base/id.h"
#include "base/recent.h"
#include "crypto/checksum.h"
#include "origin/caller.h"
#include "origin/read_file.h"

namespace p2p::origin {

class Bucket;
class ObjectChecksums;

// Object stores limit each connection, and small objects take their time in round trips.
inline constexpr unsigned kObjectStoreConnections = 8;

struct Object {
  // Relative to the folder, as the origin spells it: it may be no valid path. It ends in '/' for a
  // folder marker, and is empty for a single file.
  std::string path;
  FileState state;  // always with the length
  std::optional<Sha256> sha256 = std::nullopt;
  std::string git_hash = {};  // in hexadecimal
  std::int64_t modified = 0;  // Unix time, if it is part of the version
  bool is_archived = false;   // by its storage class; it may have been restored
  Checksum checksum = {};     // for a download, if the store lists one; S3 does not
  Checksum md5 = {};          // if the store has computed it itself
  std::int64_t updated = 0;   // Unix time of the last change, if it is no part of the version

  std::uint64_t bytes() const { return *state.bytes; }
  bool has_digest() const { return sha256 || !git_hash.empty(); }
};

// The files under a path of a public commit, which never change. With this list, list_hub() needs
// no hub.
struct HubTree {
  std::string key;    // names the hub, repository, commit and path
  std::string files;  // as the hub's API lists them
};
// About 30,000 files. A longer list is not kept.
inline constexpr std::size_t kMaxHubTreeBytes = std::size_t{4} * 1024 * 1024;

// The paths of the objects whose listed version has turned out to be gone.
struct StaleObjects {
  std::mutex mutex;
  std::set<std::string> paths;
};

// The URLs to which requests for objects were last redirected. Further ranges go there directly,
// since hubs and registries limit their requests. Thread-safe.
class Redirects {
 public:
  static constexpr std::size_t kMaxObjects = 512;

  // An empty URL stands for none.
  void set(const Object& object, std::string url);
  std::string find(const Object& object) const;

 private:
  mutable std::mutex mutex_;
  Recent<std::string, std::string> urls_{kMaxObjects};  // by path
};

struct Listing {
  Request request;  // for the single file; or for the folder, with a URL that ends in '/'
  // Names the file or folder in the same way for all callers, whatever their credentials.
  std::string location;
  std::string name;  // the default name of a copy; it may be no valid one
  bool is_folder = false;
  bool needs_credentials = false;  // or may need them
  bool has_access_by_object =
      false;  // a caller that may list an object need not be allowed to read it
  std::vector<Object> objects;
  std::shared_ptr<StartedRead> started = nullptr;  // of a single file; see origin/read_file.h
  bool has_ranges = false;                         // false if that is not known yet
  unsigned first_connections = 1;
  std::shared_ptr<ObjectChecksums> checksums = nullptr;  // null for other origins
  std::shared_ptr<const HubTree> tree =
      nullptr;                               // null unless the hub has just listed public files
  std::shared_ptr<Bucket> bucket = nullptr;  // null unless the origin is an object store
  std::shared_ptr<StaleObjects> stale = std::make_shared<StaleObjects>();
  std::shared_ptr<Redirects> redirects = std::make_shared<Redirects>();
  bool has_request_quota = false;  // as at a hub, whose redirects lead to a server without one

  // With an ETag, the object's request is for that version only.
  Request request_for(const Object& object) const;
  // Call it when that request has failed. If the object has changed or vanished, it becomes stale,
  // and the error gets Cause::kSourceChanged. Thread-safe.
  Error on_failed(const Object& object, Error why) const;
  std::set<std::string> stale_paths() const;
};

// The object at `path` as a listing of its store would state it, from a successful response to its
// request. It lacks the length if the response does. If it is a folder marker, its path gains a
// '/'.
Object object_of(const Listing& listing, std::string path, const Answer& answer);

// Percent-encodes all but '/' and the unreserved characters of RFC 3986.
std::string encode_path(std::string_view path);

// The Unix time of an HTTP date, or 0.
std::int64_t seconds_of_date(const std::string& date);
std::string http_date(std::int64_t seconds);

struct ListOptions {
  Duration timeout{};  // see open_with_retries()
  std::stop_token stop = {};
  // Called for each object of a folder. False leaves it out, and an error ends the listing.
  std::function<Result<bool>(const Object&)> keeps = nullptr;
  // False: a prefix or a public repository is only listed, and the caller checks access to the
  // objects that it needs.
  bool checks_access = true;
  // Called with Bucket::identity() whenever the listing's bucket refuses a request, also after the
  // listing and on any thread.
  std::function<void(const Digest& caller)> on_refused = nullptr;
  // If set, list_hub() sends no request, and asks this for the HubTree::files of a key.
  std::function<std::optional<std::string>(const std::string& key)> stored_tree = nullptr;
};

// These block. On success the origin has let the caller read the single file, or one of the
// folder's. Errors: kRefused, kUsage (nothing is there), kUnreachable, kMalformed, kLimit.
Result<Listing> list_bucket(Client& client, const std::string& url, const Caller& caller,
                            const ListOptions& options);
Result<Listing> list_hub(Client& client, const std::string& url, const Caller& caller,
                         const ListOptions& options);

// Asks the origin whether the caller may read this version of the object, by one request. Blocks.
Status probe_object(Client& client, const Listing& listing, const Object& object,
                    const ListOptions& options);

// Sends a request for each of these objects, over this many connections, until one fails. Changed
// objects become stale, and are reported only if all others succeed. Blocks.
Status for_each_object(const Listing& listing, const std::vector<std::size_t>& objects,
                       unsigned connections,
                       const std::function<Status(std::size_t object)>& request);

}  // namespace p2p::origin
