// VersionStamp: records in a request which job has made it and when, so that the job's --keep can
// withdraw it later. For an imported digest, the time is that until which a tag has named it.
//
// It is a suffix of `owner`, as in "tag 1 [until 1767225600000 v1767139200001]", which is stored.
// A stamp is valid for one version of its request. So `replicate` voids it, which exempts the
// request from --keep.
#pragma once

#include <optional>
#include <string_view>

#include "replica/request.h"

namespace p2p::replica {

struct VersionStamp {
  enum class Kind {
    kExpected,  // an import sets a tag, which should last at least until then
    kEnded,     // a tag was moved away or deleted then, or the path was seeded then
  };
  Kind kind = Kind::kExpected;
  std::uint64_t unix_ms = 0;  // by a planner's clock
  std::string series = {};    // of a seed; see seed_series()
  bool operator==(const VersionStamp&) const = default;
};

// Nothing if the stamp is missing, malformed or void.
std::optional<VersionStamp> stamp_of(const Request& request);
// The request must have its final version.
void set_stamp(Request& request, const VersionStamp& stamp);
std::string_view without_stamp(std::string_view owner);
// The Unix time of the command that has made the request, or last changed it.
std::int64_t requested_at(const Request& request);

// Identifies the seeds of one user for the same absolute paths, with one signing key: "PLACE.KEY",
// both short hashes in hex.
std::string seed_series(std::uint32_t user, std::vector<std::string> paths, ByteView key);
// The part that is the same for all keys.
std::string_view place_of_series(std::string_view series);

}  // namespace p2p::replica
