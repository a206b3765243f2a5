// The output of `p2p lookup`: a swarm's peers with their host names, the slowest first.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "agent/queries.h"
#include "agent/replica_responses.h"

namespace p2p::cli {

// Names a peer as the tracker's page does: by the agent at its endpoint, or else at its IP address.
class HostNames {
 public:
  explicit HostNames(const std::vector<agent::ListedAgent>& agents = {});
  // Nothing if no host has the address, or several have.
  std::optional<std::string> of(const std::string& peer) const;

 private:
  std::map<std::string, std::optional<std::string>> names_;  // by IP:PORT, and by IP
};

struct LookupView {
  LookupView(const agent::QueryResult& result, const HostNames& names);

  bool is_fetching() const;
  // Whether a later lookup may have the rate of a peer that fetches.
  bool awaits_rates() const;

  std::string owners_text() const;
  // With at most `max_rows` peers.
  std::string peers_text(std::size_t max_rows = SIZE_MAX) const;

  std::string swarm;
  std::vector<agent::LookupRow> owners, peers;
  std::optional<std::uint32_t> unlisted;  // see node::LookupResult
};

// Shortens a member's id for a table. Returns other text unchanged.
std::string short_member_id(const std::string& text);

}  // namespace p2p::cli
