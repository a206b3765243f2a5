#include "content/byte_runs.h"

#include <algorithm>

namespace p2p {

std::uint64_t bytes_of_runs(const ByteRuns& runs) {
  std::uint64_t bytes = 0;
  for (const ByteRun& run : runs) bytes += run.bytes;
  return bytes;
}

ByteRuns runs_of_chunks(const Layout& layout, const Bitfield& chunks) {
  ByteRuns runs;
  for (ChunkIndex first = chunks.next_set(0), end = 0; first < chunks.size();
       first = chunks.next_set(end)) {
    end = chunks.next_clear(first);
    runs.push_back({layout.offset_of(first), layout.end_of(end - 1) - layout.offset_of(first)});
  }
  return runs;
}

ByteRuns runs_outside(std::vector<ByteRun> taken, std::uint64_t total_bytes) {
  std::ranges::sort(taken, {}, &ByteRun::offset);
  taken.push_back({total_bytes, 0});

  ByteRuns runs;
  for (std::uint64_t at = 0; const ByteRun& run : taken) {
    if (run.offset > at) runs.push_back({at, run.offset - at});
    at = std::max(at, run.end());
  }
  return runs;
}

std::span<const ByteRun> runs_touching(const ByteRuns& runs, const ByteRun& other) {
  const auto first = std::ranges::upper_bound(runs, other.offset, {}, &ByteRun::end);
  return {first, std::ranges::lower_bound(first, runs.end(), other.end(), {}, &ByteRun::offset)};
}

bool is_mostly_within(const ByteRun& run, const ByteRuns& runs) {
  std::uint64_t common = 0;
  for (const ByteRun& each : runs_touching(runs, run))
    common += std::min(each.end(), run.end()) - std::max(each.offset, run.offset);
  return 2 * common > run.bytes;
}

ByteRuns limited_runs(const ByteRuns& runs, std::size_t max_runs, std::uint64_t max_bytes) {
  std::vector<std::pair<std::uint64_t, std::size_t>> gaps;  // and the run after each
  for (std::size_t i = 1; i < runs.size(); ++i)
    gaps.emplace_back(runs[i].offset - runs[i - 1].end(), i);
  std::ranges::sort(gaps);
  std::vector<bool> is_joined(runs.size());
  for (std::size_t i = 0; i + max_runs < runs.size(); ++i) is_joined[gaps[i].second] = true;

  ByteRuns limited;
  for (std::size_t i = 0; i < runs.size() && max_bytes > 0; ++i) {
    if (!is_joined[i]) limited.push_back({runs[i].offset, 0});
    const std::uint64_t added = std::min(runs[i].end() - limited.back().end(), max_bytes);
    limited.back().bytes += added;
    max_bytes -= added;
  }
  return limited;
}

}  // namespace p2p
