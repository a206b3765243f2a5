#include "node/link_owners.h"

#include <set>
#include <string>

#include "base/transformed.h"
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
  const auto names = transformed(each, owner_name);
  const auto views = transformed(names, [](const std::string& name) { return bytes_of(name); });
  std::vector<OwnerAddress> ranked;
  for (const std::size_t place : best_owners(swarm, views, views.size()))
    ranked.push_back({.where = each[place], .psk = psk, .is_tracker = true});
  return ranked;
}

}  // namespace p2p::node
