// Guesses from two file lists which bytes of a content an older version has. No I/O.
#pragma once

#include <vector>

#include "content/manifest.h"
#include "storage/records/moved_ranges.h"

namespace p2p {

// The common start of a file and its predecessor.
struct FilePair : MovedRange {
  bool has_same_size = false;
};

// A file's predecessor has its path. Failing that, it has its size and a path that `wanted` lacks,
// and preferably its name. The pairs ascend by their offsets in `wanted`.
std::vector<FilePair> pair_files(const Manifest& wanted, const Manifest& older);

}  // namespace p2p
