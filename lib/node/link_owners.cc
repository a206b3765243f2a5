#include "node/link_owners.h"

#include <set>
#include <string>

#include "crypto/rendezvous.h"

namespace p2p::node {

std::vector<HostPort> new_trackers(const std::vector<HostPort>& known,
                                   const std::vector<HostPort>& named) {
  std::set<std::string> names;
  for (const HostPort& tracker : known) names.insert(owner_name(tracker));
  std::vector<HostPort> added;
  for (const HostPort& tracker : named)
    if (names.insert(owner_name(tracker)).second) added.push_back(tracker);
  return added;
}

std::vector<OwnerAddress> rank_trackers(const SwarmId& swarm, const std::vector<HostPort>& trackers,
                                        const Secret& psk) {
  const std::vector<HostPort> each = new_trackers({}, trackers);
  std::vector<std::string> names;
  for (const HostPort& tracker : each) names.push_back(owner_name(tracker));
  std::vector<ByteView> views;
  for (const std::string& name : names) views.push_back(bytes_of(name));
  std::vector<OwnerAddress> ranked;
  for (const std::size_t place : best_owners(swarm, views, views.size()))
    ranked.push_back({.where = each[place], .psk = psk, .is_tracker = true});
  return ranked;
}

}  // namespace p2p::node
