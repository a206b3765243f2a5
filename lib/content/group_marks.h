// Encodes which private paths of a manifest are for their group. The encoding is a first exclude
// that is negated, and so has no effect: p2p 0.9.0 accepts it, and takes all those paths for their
// owner's. docs/protocol.md has the format.
#pragma once

#include <string>
#include <string_view>

#include "content/manifest.h"

namespace p2p {

// Empty if no path is for its group.
std::string encode_group_marks(const Manifest& manifest);

// All private paths of `manifest` must be their owner's. Returns false, and changes nothing, unless
// `pattern` is an encoding for them.
bool apply_group_marks(std::string_view pattern, Manifest& manifest);

}  // namespace p2p
