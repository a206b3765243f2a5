// SiteIndex: the entries of a PeerTable that are behind NAT, by swarm and public address. Other
// entries take no memory here.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <utility>
#include <vector>

#include "absl/container/flat_hash_map.h"
#include "base/endpoint.h"
#include "base/random.h"
#include "tracker/site.h"

namespace p2p::tracker {

class SiteIndex {
 public:
  using Slot = std::uint32_t;

  // Adds or moves the entry; removes it if `address` is empty.
  void set(Slot slot, std::uint32_t swarm, const std::optional<SiteAddress>& address);
  void erase(Slot slot);
  std::optional<SiteAddress> find(Slot slot) const;
  // Up to `want` other entries of the same swarm and site, in random order. Takes O(want).
  std::vector<Slot> sample(Slot slot, std::size_t want, Random& random);

 private:
  struct Member {
    SiteAddress address;
    std::uint32_t swarm = 0;
    std::uint32_t position = 0;  // in its site's list
  };

  void swap_members(Slot& a, Slot& b);

  absl::flat_hash_map<Slot, Member> members_;
  absl::flat_hash_map<std::pair<std::uint32_t, IpAddress>, std::vector<Slot>> sites_;
};

}  // namespace p2p::tracker
