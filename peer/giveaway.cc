#include "peer/giveaway.h"

#include <algorithm>
#include <utility>

namespace p2p::peer {

Giveaway::Giveaway(const Bitfield& have, Random random) : random_(random) {
  reset(have);
  if (have.size() > 0) cursor_ = static_cast<ChunkIndex>(random_.below(have.size()));
}

void Giveaway::reset(const Bitfield& have) {
  for (Bitfield& level : sent_) level = Bitfield(have.size());
  sent_[0] = have;
  has_other_source_ = false;
  cursor_ = std::exchange(last_failed_, std::nullopt).value_or(cursor_);
}

void Giveaway::add(ChunkIndex chunk) {
  remove(chunk);
  sent_[0].set(chunk);
}

void Giveaway::set_unsent(const Bitfield& unsent) {
  Bitfield sent(unsent.size());
  for (Bitfield& level : sent_) sent |= std::exchange(level, Bitfield(unsent.size()));
  sent_[0] = unsent;
  sent_[1] = sent -= unsent;
  cursor_ = 0;
}

void Giveaway::remove(ChunkIndex chunk) {
  for (Bitfield& level : sent_) level.reset(chunk);
}

bool Giveaway::has(ChunkIndex chunk) const {
  return std::ranges::any_of(sent_, [chunk](const Bitfield& level) { return level.test(chunk); });
}

std::optional<ChunkIndex> Giveaway::next_of(const Bitfield& level, const Bitfield& settled) {
  if (level.none()) return std::nullopt;
  if (has_other_source_) {
    // The first chunk from a random place would favour those behind long gaps.
    constexpr std::uint64_t kMaxSkipped = 16;
    cursor_ = static_cast<ChunkIndex>(random_.below(level.size()));
    for (auto skipped = random_.below(kMaxSkipped); skipped > 0; --skipped)
      cursor_ = std::min(level.next_set(cursor_) + 1, level.size()) % level.size();
  }
  ChunkIndex chunk = level.next_set_not_in(settled, cursor_);
  if (chunk == level.size()) chunk = level.next_set_not_in(settled, 0);
  if (chunk == level.size()) return std::nullopt;
  cursor_ = chunk + 1 == level.size() ? 0 : chunk + 1;
  return chunk;
}

std::optional<ChunkIndex> Giveaway::choose(const Bitfield& settled, bool prefers_sent) {
  for (std::size_t i = 0; i < kLevels; ++i)
    if (const auto chunk = next_of(sent_[(i + prefers_sent) % kLevels], settled)) return chunk;
  return std::nullopt;
}

void Giveaway::on_given(ChunkIndex chunk) {
  for (std::size_t level = 0; level + 1 < kLevels; ++level) {
    if (!sent_[level].reset(chunk)) continue;
    sent_[level + 1].set(chunk);
    break;
  }
  // Everything was sent once more: the lowest level is the next.
  while (sent_[0].none() && !sent_[1].none()) {
    for (std::size_t level = 0; level + 1 < kLevels; ++level)
      std::swap(sent_[level], sent_[level + 1]);
  }
}

void Giveaway::on_given_by_other(ChunkIndex chunk) {
  has_other_source_ = true;
  on_given(chunk);
}

void Giveaway::on_taken_back(ChunkIndex chunk) {
  last_failed_ = chunk;
  for (std::size_t level = 1; level < kLevels; ++level) {
    if (!sent_[level].reset(chunk)) continue;
    sent_[level - 1].set(chunk);
    return;
  }
}

}  // namespace p2p::peer
