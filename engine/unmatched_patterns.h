// A pattern that matches nothing is usually a typo, and leaves files out or in unnoticed.
#pragma once

#include "content/manifest.h"
#include "content/part.h"

namespace p2p::engine {

// Logs at most one warning for --only and one for --except. Each pattern is matched on its own.
void warn_of_unmatched_patterns(const Manifest& manifest, const PartPatterns& patterns);

}  // namespace p2p::engine
