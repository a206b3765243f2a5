#include "engine/download/search_state.h"

#include <algorithm>
#include <set>

#include "engine/network.h"

namespace p2p::engine {

PeerSearch search_state(const node::HostedSwarm& swarm, const EntryRecord& record,
                          const Network& network) {
  const node::SwarmSession& session = swarm.session();
  std::vector<HostPort> trackers = network.config().trackers;
  trackers.insert(trackers.end(), record.trackers.begin(), record.trackers.end());
  PeerSearch found{.trackers = trackers.size(),
                   .peers = session.neighbours(),
                   .have_all_failed = true,
                   .has_met_peer = session.ever_joined(),
                   .has_link_secret = record.has_link_secret};
  std::set<HostPort> seen;  // a seeder is asked for other peers too
  std::set<std::string> failures;
  for (const node::AnnounceClient& announcer : swarm.announcers()) {
    found.have_all_failed &= announcer.all_failed();
    found.knows_peers |= announcer.names_peers();
    for (const std::string& text : announcer.failures())
      if (!text.empty()) failures.insert(text);
    for (const auto& [where, answered, failed, refused] : announcer.standings()) {
      if (!seen.insert(where).second) continue;
      const std::string text = where.to_string();
      const bool is_tracker = std::ranges::count(trackers, where) > 0;
      if (refused && !answered) {
        found.refusing.push_back(text);
        found.is_refused_by_tracker |= is_tracker;
      } else if (std::ranges::count(record.seeders, where) > 0) {
        if (!answered) (failed ? found.silent_seeders : found.called_seeders).push_back(text);
      } else if (is_tracker) {
        (answered ? found.asked : failed ? found.silent : found.called).push_back(text);
      } else {
        found.asked_members += answered;
      }
    }
  }
  for (const auto& [endpoint, text] : session.failures()) {
    found.silent_peers += !seen.contains({endpoint.address.to_string(), endpoint.port});
    failures.insert(text);
  }
  if (const auto* const gossip = network.node().gossip()) found.is_alone = gossip->is_alone();
  if (found.is_alone) failures.insert("no cluster member is responding");
  found.unreadable = session.unreadable_peer();
  if (!found.unreadable.empty())
    failures.insert(node::problem_text(found.unreadable, peer::Problem::kUnreadable, 0));
  found.failures.assign(failures.begin(), failures.end());
  return found;
}

}  // namespace p2p::engine
