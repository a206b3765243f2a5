#include "engine/download/search_state.h"

#include <algorithm>
#include <map>
#include <set>

#include "engine/network.h"

namespace p2p::engine {

PeerSearch search_state(const node::HostedSwarm& swarm, const EntryRecord& record,
                        const Network& network) {
  const node::SwarmSession& session = swarm.session();
  std::vector<HostPort> trackers = network.config().trackers;
  trackers.insert(trackers.end(), record.trackers.begin(), record.trackers.end());
  PeerSearch found{.trackers = trackers.size(),
                   .peers = session.core().neighbours(),
                   .have_all_failed = true,
                   .has_met_peer = session.core().peers_met() > 0,
                   .has_link_secret = record.has_link_secret};
  std::set<HostPort> seen;  // a seeder is asked for other peers too
  std::map<HostPort, std::string> seeder_failures;
  for (const node::AnnounceClient& announcer : swarm.announcers()) {
    found.have_all_failed &= announcer.all_failed();
    found.knows_peers |= announcer.names_peers();
    for (const auto& [where, answered, failed, refused, failure] : announcer.standings()) {
      if (!seen.insert(where).second) continue;
      const bool is_seeder = std::ranges::count(record.seeders, where) > 0;
      if (!failure.empty() && is_seeder) seeder_failures[where] = failure;
      if (!failure.empty() && !is_seeder) found.owner_failures.push_back(failure);

      const std::string text = where.to_string();
      const bool is_tracker = std::ranges::count(trackers, where) > 0;
      if (refused && !answered) {
        found.refusing.push_back(text);
        found.is_refused_by_tracker |= is_tracker;
      } else if (is_seeder) {
        if (!answered) (failed ? found.silent_seeders : found.called_seeders).push_back(text);
      } else if (is_tracker) {
        (answered ? found.asked : failed ? found.silent : found.called).push_back(text);
      } else {
        found.asked_members += answered;
      }
    }
  }

  for (const auto& [endpoint, failure] : session.failures()) {
    const HostPort where{endpoint.address.to_string(), endpoint.port};
    const bool is_full = failure.reason == peer::ByeReason::kFull;
    if (session.core().is_seeder(endpoint)) {
      if (failure.reason || !seeder_failures.contains(where)) seeder_failures[where] = failure.text;
      found.is_seeder_full |= is_full;
    } else {
      found.peer_failures.push_back(failure.text);
    }
    found.full_peers += is_full;
    found.silent_peers += !failure.reason && !seen.contains(where);
  }
  // A seeder with a name fails both under that and under its address.
  for (const auto& [where, text] : seeder_failures)
    if (std::ranges::count(found.seeder_failures, text) == 0) found.seeder_failures.push_back(text);

  if (const auto* const gossip = network.node().gossip()) found.is_alone = gossip->is_alone();
  found.unreadable = session.unreadable_peer();
  found.mute = session.mute_peer();
  if (!found.seeder_failures.empty() || !found.owner_failures.empty() || found.silent_peers > 0)
    found.overflow = find_neighbour_overflow();
  return found;
}

}  // namespace p2p::engine
