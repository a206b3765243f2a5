#include "peer/advertiser.h"

#include <algorithm>
#include <cstdlib>
#include <utility>

namespace p2p::peer {
namespace {

constexpr int kChunkTimeSmoothing = 8;
// Chunks that a neighbour has itself are reported with others, or when there are this many.
constexpr std::size_t kMaxUntold = 8;
// A content this small that has the link to itself is bound by latency, so its Haves do not wait.
constexpr ChunkIndex kMaxUnbatchedChunks = 96;

}  // namespace

void Advertiser::on_ready(Neighbour& neighbour, Time now) {
  if (state_.left_out.size() > 0) tell_wanted(neighbour, now);
  if (!neighbour.untold.empty()) tell(neighbour, now);
  Lost lost;
  for (ChunkIndex chunk = state_.lost.next_set(0); chunk < state_.lost.size();
       chunk = state_.lost.next_set(chunk + 1)) {
    lost.chunks.push_back(chunk);
    if (lost.chunks.size() == kMaxChunksInHave)
      state_.send(neighbour, std::exchange(lost, {}), now);
  }
  if (!lost.chunks.empty()) state_.send(neighbour, std::move(lost), now);
}

// A RateMeter would be too slow: after its first tenth of a second a fast swarm is past its start,
// where every delay counts.
void Advertiser::on_verified(ChunkIndex chunk, Time now) {
  if (last_verified_ != Time::min()) {
    const Duration gap = std::min(now - last_verified_, state_.tuning.tell_interval);
    chunk_time_ += (gap - chunk_time_) / kChunkTimeSmoothing;
  }
  last_verified_ = now;
  if (batch_.empty()) batch_since_ = now;
  batch_.push_back(chunk);
}

void Advertiser::on_lost(ChunkIndex chunk, Time now) {
  std::erase(batch_, chunk);
  for (const auto& neighbour : state_.neighbours.all()) {
    std::erase(neighbour->untold, chunk);
    if (neighbour->ready) state_.send(*neighbour, Lost{{chunk}}, now);
  }
}

void Advertiser::tell(Neighbour& neighbour, Time now) {
  std::vector<ChunkIndex> untold = std::exchange(neighbour.untold, {});
  const std::uint32_t load = uploader_.report_load(neighbour, now);
  while (untold.size() > kMaxChunksInHave) {
    const auto rest = untold.begin() + kMaxChunksInHave;
    state_.send(neighbour, Have{{untold.begin(), rest}, load}, now);
    untold.erase(untold.begin(), rest);
  }
  state_.send(neighbour, Have{std::move(untold), load}, now);
}

void Advertiser::tell_wanted(Neighbour& neighbour, Time now) {
  Bitfield wanted(state_.left_out.size(), true);
  wanted -= state_.left_out;
  state_.send(neighbour, Wanted{std::move(wanted)}, now);
}

void Advertiser::keep_alive(Neighbour& neighbour, Time now) {
  const bool is_queued = !neighbour.uploads.queue.empty();
  if (now - neighbour.last_said >= state_.tuning.keep_alive ||
      (is_queued && now - neighbour.told_at >= kLoadInterval))
    tell(neighbour, now);
  state_.wake_by(neighbour.last_said + state_.tuning.keep_alive);
  if (is_queued) state_.wake_by(neighbour.told_at + kLoadInterval);
}

// Neighbours that lack one of the chunks are told at once. The others need the news only to choose
// chunks for us, and to see that we are complete.
void Advertiser::flush(Time now) {
  for (const auto& neighbour : state_.neighbours.all()) {
    auto& untold = neighbour->untold;
    untold.insert(untold.end(), batch_.begin(), batch_.end());
    if (!neighbour->ready) continue;
    const bool lacks =
        std::ranges::any_of(batch_, [&](ChunkIndex chunk) { return !neighbour->have.test(chunk); });
    // The sender of a chunk measures this host by its Have; see Paces. If it sends quickly, the
    // Have can go with the next request.
    const bool has_sent = neighbour->delivered_at >= batch_since_ &&
                          (neighbour->asks.empty() ||
                           neighbour->interval >= to_seconds(state_.tuning.min_slow_time / 4));
    if (lacks || has_sent || state_.completed || untold.size() >= kMaxUntold) tell(*neighbour, now);
  }
  batch_.clear();
  const bool is_urgent = state_.have.size() <= kMaxUnbatchedChunks && !uploader_.has_rival();
  flush_at_ = is_urgent ? now : now + chunk_time_;
}

// Neighbours request from the least loaded peer, so they need a current figure. If only Have and
// Give carry it, a swarm of 100 on equal links is a tenth slower.
void Advertiser::update(Time now) {
  if (!batch_.empty() && now >= flush_at_) flush(now);
  if (std::exchange(checked_load_, uploader_.load()) == uploader_.load()) return;
  for (const auto& neighbour : state_.neighbours.all()) {
    if (!neighbour->ready || neighbour->have.all()) continue;
    const std::int64_t load = uploader_.load_for(*neighbour);
    const std::int64_t told = neighbour->told_load;
    if (std::abs(load - told) > 1 + told / 4) tell(*neighbour, now);
  }
}

}  // namespace p2p::peer
