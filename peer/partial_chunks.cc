#include "peer/partial_chunks.h"

#include <algorithm>
#include <utility>

#include "base/check.h"

namespace p2p::peer {
namespace {

bool was_told_partial(const Neighbour& neighbour, ChunkIndex chunk) {
  return neighbour.told_partial.size() > 0 && neighbour.told_partial.test(chunk);
}

}  // namespace

PartialChunks::PartialChunks(SwarmState& state, std::vector<PartialChunk> chunks)
    : state_(state),
      chunks_(std::move(chunks)),
      is_partial_(chunks_.empty() ? 0 : state.have.size()) {
  for (const PartialChunk& each : chunks_) {
    P2P_CHECK(are_partial_ranges(each.missing, state.layout.length_of(each.chunk)));
    is_partial_.set(each.chunk);
  }
}

void PartialChunks::add(const std::vector<PartialChunk>& chunks) {
  if (chunks.empty()) return;
  if (chunks_.empty()) is_partial_ = Bitfield(state_.have.size());
  for (const PartialChunk& each : chunks) is_partial_.set(each.chunk);
  const auto added = chunks_.insert(chunks_.end(), chunks.begin(), chunks.end());
  std::ranges::inplace_merge(chunks_, added, {}, &PartialChunk::chunk);
  added_at_ = ++changes_;
}

std::uint32_t PartialChunks::mean_length() const {
  const Layout& layout = state_.layout;
  const Bitfield& have = state_.have;
  if ((chunks_.empty() && !layout.cuts) || have.all()) return layout.chunk_bytes;
  std::uint64_t bytes = layout.total_bytes - bytes_of_chunks(layout, have);
  for (const PartialChunk& each : chunks_)
    if (!have.test(each.chunk))
      bytes -= layout.length_of(each.chunk) - bytes_of_ranges(each.missing);
  return static_cast<std::uint32_t>(
      std::max<std::uint64_t>(bytes / (have.size() - have.count()), 1));
}

std::uint32_t PartialChunks::length_from(const Neighbour& neighbour, ChunkIndex chunk) const {
  if (!was_told_partial(neighbour, chunk)) return state_.layout.length_of(chunk);
  return static_cast<std::uint32_t>(bytes_of_ranges(find_partial(chunks_, chunk)->missing));
}

bool PartialChunks::is_stale(const Neighbour& neighbour, ChunkIndex chunk) const {
  return was_told_partial(neighbour, chunk) && !is_partial_.test(chunk);
}

void PartialChunks::on_misfit(ChunkIndex chunk) {
  if (!chunks_.empty() && is_partial_.reset(chunk)) ++changes_;
}

void PartialChunks::before_request(Neighbour& neighbour, ChunkIndex chunk, Time now) {
  if (chunks_.empty()) return;
  if (neighbour.told_partial.size() == 0) neighbour.told_partial = Bitfield(is_partial_.size());
  if (chunk == kAnyChunk) {
    // The ranges must not change under an earlier request for any chunk.
    if (neighbour.partial_told_at != changes_ && neighbour.unanswered_anys == 0)
      tell_all(neighbour, now);
    return;
  }
  if (is_partial_.test(chunk) == neighbour.told_partial.test(chunk)) return;
  Partial one;
  if (is_partial_.test(chunk)) {
    one.chunks.push_back(*find_partial(chunks_, chunk));
    neighbour.told_partial.set(chunk);
  } else {
    one.chunks.push_back({chunk, {}});
    neighbour.told_partial.reset(chunk);
  }
  state_.send(neighbour, std::move(one), now);
}

void PartialChunks::tell_all(Neighbour& neighbour, Time now) {
  Partial all;
  std::size_t ranges = 0;
  const auto flush = [&] {
    if (!all.chunks.empty()) state_.send(neighbour, std::exchange(all, {}), now);
    ranges = 0;
  };
  for (const PartialChunk& partial : chunks_) {
    const ChunkIndex chunk = partial.chunk;
    const bool is_told = neighbour.told_partial.test(chunk);
    if (is_told == is_partial_.test(chunk) || state_.have.test(chunk) || neighbour.find_ask(chunk))
      continue;
    if (ranges + partial.missing.size() > kMaxRangesInPartial ||
        all.chunks.size() == kMaxRangesInPartial)
      flush();
    if (is_told) {
      all.chunks.push_back({chunk, {}});
      neighbour.told_partial.reset(chunk);
    } else {
      all.chunks.push_back(partial);
      ranges += partial.missing.size();
      neighbour.told_partial.set(chunk);
    }
  }
  flush();
  neighbour.partial_told_at = changes_;
}

}  // namespace p2p::peer
