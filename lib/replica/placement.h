// Chooses the hosts for the copies of one request. Planners with the same candidates agree.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "replica/messages.h"

namespace p2p::replica {

using HostNumber = std::uint64_t;
// The number of hosts in each zone. Hosts without a zone count as one zone.
using Zones = std::map<std::string, std::size_t, std::less<>>;

struct Candidate {
  // The cheapest first. A repair that has begun goes on while the host that it replaces is down.
  enum class Cost { kComplete, kFetching, kDown, kNew };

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

// The replica space that a host's requests take. Images share layers, and a shared item
// counts once.
class Footprint {
 public:
  void add(const Request& request);
  // The request must have been added.
  void remove(const Request& request);
  bool has_space_for(const Request& request, const Hello& host) const;
  // What bytes() would be after add().
  std::uint64_t bytes_with(const Request& request) const;
  std::size_t requests_for(const ContentId& item) const;

  std::uint64_t bytes() const { return bytes_; }
  std::size_t requests() const { return requests_; }

 private:
  struct Use {
    std::uint64_t bytes = 0;
    std::size_t requests = 0;
  };
  std::map<ContentId, Use> items_;
  std::uint64_t bytes_ = 0;
  std::size_t requests_ = 0;
};

}  // namespace p2p::replica
