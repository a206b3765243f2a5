// Guesses from two file lists which bytes of a content an older version has. No I/O.
#pragma once

#include <vector>

#include "content/byte_runs.h"
#include "content/manifest.h"
#include "storage/records/moved_ranges.h"

namespace p2p {

// The common start of a file and its predecessor.
struct FilePair : MovedRange {
  bool has_same_size = false;
};

// Returns the bytes of each entry's predecessor in `older`; none if it has no predecessor.
//
// A file's predecessor has its path. Failing that, it has a path that `wanted` lacks, and in this
// order: the file's size and name, its path but for versions and hashes, or its size.
std::vector<ByteRun> find_predecessors(const Manifest& wanted, const Manifest& older);

// The pairs ascend by their offsets in `wanted`.
std::vector<FilePair> pair_files(const Manifest& wanted, const Manifest& older);

}  // namespace p2p
