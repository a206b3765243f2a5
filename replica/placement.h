// Chooses the hosts for the copies of one request. Planners with the same candidates agree.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <string>
#include <string_view>
#include <vector>

namespace p2p::replica {

using HostNumber = std::uint64_t;
// The number of hosts in each zone. Hosts without a zone count as one zone.
using Zones = std::map<std::string, std::size_t, std::less<>>;

struct Candidate {
  // By the data that would have to move, the cheapest first.
  enum class Cost { kComplete, kDown, kFetching, kNew };

  HostNumber host = 0;
  std::string_view zone;
  Cost cost = Cost::kNew;
  std::uint64_t score = 0;  // rendezvous hash of the request and the host
};

// Up to `count` candidates, spread over zones as evenly as possible. Then the cheapest win, and
// then the highest scores.
std::vector<Candidate> choose_hosts(std::vector<Candidate> candidates, std::size_t count);

// Whether moving one of the copies to another of `zones` would spread them more evenly.
bool can_spread(const std::vector<Candidate>& chosen, const Zones& zones);

}  // namespace p2p::replica
