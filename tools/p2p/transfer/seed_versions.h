// `p2p seed` withdraws the earlier versions of its paths, or warns of them.
#pragma once

#include "tools/p2p/transfer/seed_command.h"

namespace p2p::cli {

// Fails if --keep could not work, before anything is seeded.
Status check_can_keep(const SeedOptions& options);

// Requests the copies, and waits for them. Then it withdraws the earlier versions beyond --keep, or
// else warns of them.
Status replicate_version(const Seeding& seeding);

// The contents that the agent serves from the paths, which a seed of other bytes ends.
class EarlierLinks {
 public:
  // Call it before the seed.
  EarlierLinks(const SeedOptions& options, const client::Client& agent);
  // Warns of each link that has lost its only source since. Fails only if it is interrupted.
  Status warn_of_ended(const ContentId& current) const;

 private:
  struct Earlier {
    engine::ListedContent content;
    Link link;
  };

  const client::Client agent_;
  std::vector<Earlier> earlier_;
};

}  // namespace p2p::cli
