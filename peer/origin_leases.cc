#include "peer/origin_leases.h"

#include <algorithm>
#include <utility>

#include "base/take_front.h"

namespace p2p::peer {
namespace {

constexpr ChunkIndex kLeaseShare = 8;
constexpr std::uint64_t kMinLeaseBytes = std::uint64_t{8} * 1024 * 1024;

}  // namespace

OriginLeases::OriginLeases(Layout layout, NextUnread next_unread)
    : layout_(layout), next_unread_(std::move(next_unread)), leased_from_(layout.chunk_count()) {}

void OriginLeases::set_reading(bool is_reading) {
  is_reading_ = is_reading;
  own_ = {};
  revoke();
}

void OriginLeases::set_helping(bool is_helping) {
  is_helping_ = is_helping && layout_.total_bytes >= kMinLeasedBlobBytes;
  if (!is_helping_) own_ = {};
}

void OriginLeases::on_source(ConnectionId connection) {
  if (is_helping_ && !is_reading_ && own_.empty() && next_unread_(0) < layout_.chunk_count())
    messages_.push_back({connection, LeaseRequest{}});
}

void OriginLeases::on_request(ConnectionId connection) {
  if (!is_reading_ || (!helpers_.contains(connection) && helpers_.size() == kMaxOriginHelpers))
    return;
  const ChunkIndex chunks = (leased_from_ - std::min(next_unread_(0), leased_from_)) / kLeaseShare;
  if (std::uint64_t{chunks} * layout_.chunk_bytes < kMinLeaseBytes) return;
  helpers_.insert(connection);
  leased_from_ -= chunks;
  messages_.push_back({connection, Lease{leased_from_, leased_from_ + chunks}});
}

void OriginLeases::on_lease(ConnectionId connection, const Lease& lease) {
  if (!is_helping_ || is_reading_ || lease.end > layout_.chunk_count()) return;
  if (!own_.empty() && (connection != lessor_ || !lease.empty())) return;
  own_ = lease;
  lessor_ = connection;
}

void OriginLeases::on_disconnected(ConnectionId connection) {
  helpers_.erase(connection);
  if (connection == lessor_) own_ = {};
}

void OriginLeases::update() {
  if (leased_from_ < layout_.chunk_count() && next_unread_(0) >= leased_from_) revoke();
  if (own_.empty() || next_unread_(own_.first) < own_.end) return;
  own_ = {};
  on_source(lessor_);
}

void OriginLeases::revoke() {
  leased_from_ = layout_.chunk_count();
  for (const ConnectionId helper : std::exchange(helpers_, {}))
    messages_.push_back({helper, Lease{}});
}

std::optional<SendMessage> OriginLeases::poll_message() { return take_front(messages_); }

}  // namespace p2p::peer
