#include "net/connection/prefix_offers.h"

#include <utility>

namespace p2p::net {

std::vector<peer::Prefixes> SentOffers::before_request(ChunkIndex chunk, const PrefixPlan& plan,
                                                       const PrefixKey& key) {
  std::vector<peer::Prefixes> messages;
  std::size_t spans = 0;  // in the last message
  const auto add = [&](const PrefixPlan::Chunk& planned) {
    if (plan.is_stored(planned) || planned.spans.size() > peer::kMaxSpansInMessage ||
        !is_used_.try_emplace(planned.chunk, false).second)
      return;
    if (messages.empty() || spans + planned.spans.size() > peer::kMaxSpansInMessage) {
      messages.emplace_back();
      spans = 0;
    }
    spans += planned.spans.size();
    messages.back().offers.push_back(PrefixPlan::offer(planned, key));
  };

  if (is_withdrawn() || has_offered_all_) return messages;
  has_offered_all_ = chunk == peer::kAnyChunk;
  if (has_offered_all_)
    std::ranges::for_each(plan.chunks(), add);
  else if (const PrefixPlan::Chunk* const planned = plan.find(chunk))
    add(*planned);
  return messages;
}

Status SentOffers::check_frame(ChunkIndex chunk, std::uint64_t tag, const PrefixPlan* plan,
                               const PrefixKey& key) const {
  const auto offer = is_used_.find(chunk);
  if (offer == is_used_.end() || offer->second || (is_withdrawn() && tolerated_ == 0))
    return malformed_error("used a prefix that was not offered");
  if (tag != key.peer_tag(PrefixKey::Use::kFrame, chunk, plan->find(chunk)->digest))
    return malformed_error("used a prefix without proving that it has it");
  return {};
}

bool SentOffers::on_chunk(ChunkIndex chunk) {
  is_used_[chunk] = true;
  if (!is_withdrawn()) return true;
  tolerated_ -= std::min<std::size_t>(tolerated_, 1);
  return false;
}

bool SentOffers::on_misfit(std::size_t open_requests) {
  if (++misfits_ != kMaxMisfits) return false;
  tolerated_ = open_requests;
  return true;
}

std::optional<PrefixUse> SendingPrefix::for_block(std::uint32_t offset) {
  std::call_once(lookup_, [this] { proven_ = older_->find(offer_, key_); });
  if (!proven_) return std::nullopt;
  return PrefixUse{proven_->bytes, proven_->tag, offset, sent_bytes_};
}

Status ReceivedOffers::on_prefixes(peer::Prefixes prefixes) {
  if (prefixes.offers.empty()) offers_.clear();
  for (PrefixOffer& offer : prefixes.offers) {
    if ((spans_ += offer.spans.size()) > kMaxPrefixSpans)
      return limit_error("offered too many prefixes");
    offers_.insert_or_assign(ChunkIndex{offer.chunk}, std::move(offer));
  }
  return {};
}

std::optional<PrefixOffer> ReceivedOffers::take(ChunkIndex chunk) {
  const auto offer = offers_.extract(chunk);
  if (!offer || mismatches_ >= kMaxMismatches + kMismatchesPerMatch * matches_) return std::nullopt;
  return std::move(offer.mapped());
}

}  // namespace p2p::net
