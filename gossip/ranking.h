// Ranking: the best members for one swarm, as Membership::owners_of() has last found them. A caller
// that keeps it pays only for the members that have changed since.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <vector>

#include "crypto/rendezvous.h"
#include "gossip/member_table.h"

namespace p2p::gossip {

class Ranking {
 public:
  Ranking(const SwarmId& swarm, std::size_t count) : swarm_(swarm), scores_(swarm), count_(count) {}
  std::size_t count() const { return count_; }

 private:
  friend class Membership;

  struct Best {
    std::optional<MemberKey> ranked_by;  // each life of a member has its own table
    std::uint64_t changes = 0;           // MemberTable::changes() at that time
    std::uint64_t least = 0;             // a member with a lower score does not matter
    std::vector<ClaimPtr> members;
  };

  SwarmId swarm_;
  Rendezvous scores_;
  std::size_t count_;
  Best of_all_, of_proven_;
};

}  // namespace p2p::gossip
