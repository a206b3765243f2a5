#include "tracker/site_index.h"

namespace p2p::tracker {

void SiteIndex::set(Slot slot, std::uint32_t swarm, const std::optional<SiteAddress>& address) {
  if (find(slot) == address) return;
  erase(slot);
  if (!address) return;
  std::vector<Slot>& site = sites_[{swarm, address->public_address}];
  members_[slot] = {*address, swarm, static_cast<std::uint32_t>(site.size())};
  site.push_back(slot);
}

void SiteIndex::erase(Slot slot) {
  const auto member = members_.find(slot);
  if (member == members_.end()) return;
  const auto site = sites_.find({member->second.swarm, member->second.address.public_address});
  std::vector<Slot>& slots = site->second;
  swap_members(slots[member->second.position], slots.back());
  slots.pop_back();
  if (slots.empty()) sites_.erase(site);
  members_.erase(member);
}

std::optional<SiteAddress> SiteIndex::find(Slot slot) const {
  const auto member = members_.find(slot);
  if (member == members_.end()) return std::nullopt;
  return member->second.address;
}

// A partial Fisher-Yates shuffle of the site's list.
std::vector<SiteIndex::Slot> SiteIndex::sample(Slot slot, std::size_t want, Random& random) {
  std::vector<Slot> drawn;
  const auto member = members_.find(slot);
  if (member == members_.end()) return drawn;
  auto& slots = sites_.at({member->second.swarm, member->second.address.public_address});
  for (std::size_t i = 0; i < slots.size() && drawn.size() < want; ++i) {
    swap_members(slots[i], slots[i + random.below(slots.size() - i)]);
    if (slots[i] != slot) drawn.push_back(slots[i]);
  }
  return drawn;
}

void SiteIndex::swap_members(Slot& a, Slot& b) {
  std::swap(members_.at(a).position, members_.at(b).position);
  std::swap(a, b);
}

}  // namespace p2p::tracker
