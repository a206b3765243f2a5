#include "replica/placement.h"

#include <algorithm>
#include <tuple>
#include <utility>

namespace p2p::replica {

std::vector<Candidate> choose_hosts(std::vector<Candidate> candidates, std::size_t count) {
  if (candidates.size() <= count) return candidates;
  std::ranges::sort(candidates, [](const Candidate& a, const Candidate& b) {
    return std::tuple(a.cost, b.score, a.host) < std::tuple(b.cost, a.score, b.host);
  });
  // The best candidate of each zone is in round 0, the second best in round 1, and so on.
  std::map<std::string_view, std::size_t> seen;
  std::vector<std::pair<std::size_t, std::size_t>> by_round;
  for (std::size_t i = 0; i < candidates.size(); ++i)
    if (const std::size_t round = seen[candidates[i].zone]++; round < count)
      by_round.emplace_back(round, i);
  std::ranges::sort(by_round);
  std::vector<Candidate> chosen;
  chosen.reserve(count);
  for (std::size_t i = 0; i < count; ++i) chosen.push_back(candidates[by_round[i].second]);
  return chosen;
}

bool can_spread(const std::vector<Candidate>& chosen, const Zones& zones) {
  std::map<std::string_view, std::size_t> copies;
  std::size_t most = 0;
  for (const Candidate& each : chosen) most = std::max(most, ++copies[each.zone]);
  return most >= 2 && std::ranges::any_of(zones, [&](const auto& zone) {
           return copies[zone.first] + 2 <= most && copies[zone.first] < zone.second;
         });
}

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

bool Footprint::has_space_for(const Request& request, const Hello& host) const {
  if (host.space == 0 || requests_ >= host.max_replicas) return false;
  return bytes_ + request.bytes() <= host.space || bytes_with(request) <= host.space;
}

std::uint64_t Footprint::bytes_with(const Request& request) const {
  std::uint64_t needed = bytes_;
  for (const Item& item : request.items)
    if (!items_.contains(item.content)) needed += item.bytes;
  return needed;
}

std::size_t Footprint::requests_for(const ContentId& item) const {
  const auto use = items_.find(item);
  return use == items_.end() ? 0 : use->second.requests;
}

}  // namespace p2p::replica
