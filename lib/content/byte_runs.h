// Sets of bytes within a content.
#pragma once

#include <cstdint>
#include <span>
#include <vector>

#include "content/bitfield.h"

namespace p2p {

struct ByteRun {
  std::uint64_t offset = 0, bytes = 0;

  std::uint64_t end() const { return offset + bytes; }
  bool operator==(const ByteRun&) const = default;
};

// Ascending. None is empty, and no two overlap.
using ByteRuns = std::vector<ByteRun>;

std::uint64_t bytes_of_runs(const ByteRuns& runs);
ByteRuns runs_of_chunks(const Layout& layout, const Bitfield& chunks);
// The bytes of a content that are in none of `taken`, which may overlap and be in any order.
ByteRuns runs_outside(std::vector<ByteRun> taken, std::uint64_t total_bytes);
std::span<const ByteRun> runs_touching(const ByteRuns& runs, const ByteRun& other);
// Whether `runs` have more than half of the run's bytes.
bool is_mostly_within(const ByteRun& run, const ByteRuns& runs);
// Closes the shortest gaps until at most `max_runs` are left, and keeps the first `max_bytes`.
ByteRuns limited_runs(const ByteRuns& runs, std::size_t max_runs, std::uint64_t max_bytes);

}  // namespace p2p
