// PeerSearch: the hosts that a download has asked for peers, and the results, for its messages.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "os/neighbour_table.h"

namespace p2p::engine {

struct PeerSearch {
  // One line for a progress display.
  std::string text() const;
  // For an error: the most telling failure, or else that nothing was found.
  std::string outcome() const;
  // Advice for the user after a timeout, and after a rejected key.
  std::string advice() const;
  const char* key_advice() const;

  // Trackers, and seeders of the link, by address. Members and other peers are only counted.
  std::vector<std::string> asked, silent, called, silent_seeders, called_seeders;
  std::vector<std::string> refusing;  // trackers and seeders with another key
  // The last failure of each. A seeder's is its own response, if it gave one.
  std::vector<std::string> seeder_failures, owner_failures, peer_failures;
  std::string unreadable;  // a connected peer that cannot read its files
  std::string mute;        // see SwarmSession::mute_peer()
  std::optional<NeighbourOverflow> overflow;
  std::size_t trackers = 0, peers = 0, silent_peers = 0, full_peers = 0, asked_members = 0;
  bool is_seeder_full = false;
  bool is_alone = false;         // no other cluster member responds
  bool have_all_failed = false;  // of the trackers, members and seeders
  bool knows_peers = false, has_met_peer = false;
  bool is_refused_by_tracker = false, has_link_secret = false;
};

}  // namespace p2p::engine
