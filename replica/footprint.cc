#include "replica/footprint.h"

namespace p2p::replica {

void Footprint::add(const Request& request) {
  ++requests_;
  for (const Item& item : request.items) {
    Use& use = items_.try_emplace(item.content, Use{item.bytes}).first->second;
    if (use.requests++ == 0) bytes_ += use.bytes;
  }
}

void Footprint::remove(const Request& request) {
  --requests_;
  for (const Item& item : request.items) {
    const auto use = items_.find(item.content);
    if (--use->second.requests > 0) continue;
    bytes_ -= use->second.bytes;
    items_.erase(use);
  }
}

bool Footprint::has_room_for(const Request& request, std::uint64_t space) const {
  if (space == 0 || requests_ >= kMaxReplicasOfHost) return false;
  if (bytes_ + request.bytes() <= space) return true;
  std::uint64_t needed = bytes_;
  for (const Item& item : request.items)
    if (!items_.contains(item.content)) needed += item.bytes;
  return needed <= space;
}

}  // namespace p2p::replica
