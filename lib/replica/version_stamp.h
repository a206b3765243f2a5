// VersionStamp: records in the request of an imported digest until when a tag has named it.
//
// It is a suffix of `owner`, as in "tag 1 [until 1767225600000 v1767139200001]", which is signed
// and stored. A stamp is valid for one version of its request. So `replicate` voids it, which
// exempts the digest from --keep.
#pragma once

#include <optional>
#include <string_view>

#include "replica/request.h"

namespace p2p::replica {

struct VersionStamp {
  enum class Kind {
    kExpected,  // an import sets a tag, which should last at least until then
    kEnded,     // a tag was moved away or deleted then
  };
  Kind kind = Kind::kExpected;
  std::uint64_t unix_ms = 0;  // by a planner's clock
  bool operator==(const VersionStamp&) const = default;
};

// Nothing if the stamp is missing, malformed or void.
std::optional<VersionStamp> stamp_of(const Request& request);
// The request must have its final version.
void set_stamp(Request& request, const VersionStamp& stamp);
std::string_view without_stamp(std::string_view owner);

}  // namespace p2p::replica
