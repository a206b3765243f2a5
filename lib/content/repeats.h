// Repeats: files of a content that are identical to an earlier one. The manifest does not name
// them. A peer that has the content finds them, and its list is only a hint: chunk hashes decide.
#pragma once

#include <cstdint>
#include <stop_token>
#include <vector>

#include "content/bitfield.h"
#include "content/chunk_reader.h"
#include "content/manifest.h"

namespace p2p {

// A list fits one message. If there are more runs, those with the fewest bytes are left out.
inline constexpr std::size_t kMaxRepeatRuns = 50'000;
// Larger files are compared by samples of this size in all.
inline constexpr std::uint64_t kMaxComparedBytes = std::uint64_t{256} * 1024;
// A chunk waits for the first copies of its files only if they make up one in this many bytes.
inline constexpr std::uint32_t kRepeatedShare = 16;

// Each of `count` manifest entries from `first` on equals the entry `distance` before it.
struct RepeatRun {
  std::uint32_t first = 0, count = 0, distance = 0;
  bool operator==(const RepeatRun&) const = default;
};
// Ascending and not overlapping, with 0 < distance <= first.
using RepeatList = std::vector<RepeatRun>;

// Reads the start of each file that shares its size with another, and more only if that matches
// too. Skips unreadable files. Blocking; the list is incomplete after a stop request.
RepeatList find_repeats(const Manifest& manifest, const ChunkReader& reader,
                        const std::stop_token& stop = {});

// For each entry, the first one that it equals according to the list, or itself. Ignores claims
// that the manifest contradicts.
std::vector<std::uint32_t> first_copies(const Manifest& manifest, const RepeatList& list);

// The offset of each entry in the content, followed by the size of the content.
std::vector<std::uint64_t> entry_offsets(const Manifest& manifest);

// An estimate of the repeats, from the file sizes alone.
struct RepeatCandidates {
  Bitfield chunks;        // may hold repeats; none if a list would cost more than it can save
  std::size_t files = 0;  // have the size of an earlier file
};
// `missing`: the chunks that are to be fetched.
RepeatCandidates repeat_candidates(const Manifest& manifest, const Bitfield& missing);

}  // namespace p2p
