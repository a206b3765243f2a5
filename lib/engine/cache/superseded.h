// Which versions nobody wants any more: those that an update has replaced, and those whose release
// was pruned. The Evictor removes them soon after their last use, unless they have a reference or
// are the base for the delta to a later version.
#pragma once

#include <string>

#include "engine/contents.h"

namespace p2p::engine {

// A content remembers this many targets, the latest ones.
inline constexpr std::size_t kMaxPlaces = 8;
// The releases in the signed record of a name.
inline constexpr std::uint64_t kListedReleases = 8;

// A command has put the content at `path`. If that `replaces` another version, the entries that
// were put there are superseded, except for those that still have files of this content.
void on_placed(Contents& contents, const ContentId& id, const std::string& path, bool replaces,
               const Requester& user = {});

// For the pins of deployments and publishers; see Pins. `release` is that of the pin.
void on_pinned(Contents& contents, const std::string& owner, std::uint64_t release);
void on_unpinned(Transfer& transfer, const std::string& owner, std::uint64_t release);

}  // namespace p2p::engine
