// The attempts to fetch from a bucket whose objects change. An attempt reads all objects but those
// that have changed since its listing, and fails. The next one lists again, and first reads what
// the download would still need into a spool, each object by one request and in whichever version
// it has then. A spooled object is not read again, so the attempts end while producers go on.
#pragma once

#include <filesystem>
#include <string>

#include "content/bitfield.h"
#include "engine/download/object_sources.h"
#include "engine/fetch_progress.h"
#include "origin/listing.h"

namespace p2p::engine {

// For each attempt. Beyond it, the smallest objects are spooled, and the others are read as listed.
inline constexpr std::uint64_t kMaxSpooledBytes = std::uint64_t{256} * 1024 * 1024;
// A fetch fails once one object has changed during this many attempts.
inline constexpr unsigned kMaxObjectAttempts = 5;
// A warning only counts further objects.
inline constexpr std::size_t kMaxNamedChanges = 100;

// What the attempts of one command pass on.
struct Attempts {
  // `fetched` has the objects of `last` that were in its download.
  std::shared_ptr<const origin::Listing> first, last, fetched;
  ContentId content = {};  // of `fetched`
  Bitfield held = {};      // those of them that it had no need to read
  std::set<std::string> stale = {};
  std::map<std::string, unsigned> failures = {};  // by object
  ObjectPlaces spooled = {};
  std::vector<std::string> missing = {};  // see ObjectList
  std::vector<Digest> allowed = {};       // the sorted keys of objects that the caller may read
  std::set<std::string> damaged = {};     // objects whose files in the target fail their checksums
  std::map<std::string, Error> unspooled = {};  // why the last attempt could not spool an object
  unsigned count = 0;
  FetchProgress progress = {};
};

// Counts a failure with Cause::kSourceChanged. If it is final, this returns false and adds advice.
bool count_failure(Attempts& attempts, Error& why);

struct SpoolOptions {
  std::filesystem::path folder;  // gets a nameless file
  unsigned connections = 1;
  std::function<Status(std::size_t bytes)> on_received = [](std::size_t) { return Status(); };
  std::stop_token stop = {};
  bool drops_unchanged = true;  // false: an object that is listed as before does not vanish
  Duration timeout{};           // for how long a failed request is retried
};

// Prepares the next attempt: puts the spooled versions into its `listing`, and removes objects
// that have vanished. Returns a warning, unless all objects are those of the first listing. Blocks.
Result<std::string> spool_changes(origin::Client& client, origin::Listing& listing,
                                  Attempts& attempts, const SpoolOptions& options);

}  // namespace p2p::engine
