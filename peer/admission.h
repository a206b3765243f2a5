// Admission: decides which peers are neighbours when there are more than places. Sans-IO.
//
// At the limit, a newcomer replaces a settled neighbour, so that no island forms. A neighbour in
// the middle of a chunk is not replaced: where a chunk takes longer than kSettled, none would ever
// come through.
#pragma once

#include <optional>
#include <vector>

#include "absl/container/flat_hash_set.h"
#include "absl/functional/function_ref.h"
#include "base/random.h"
#include "peer/connection_table.h"
#include "peer/swarm.h"
#include "peer/tuning.h"

namespace p2p::peer {

// A peer that was replaced cannot replace another for this long.
inline constexpr Duration kEvictedFor = std::chrono::minutes(1);
// The oldest ban ends when there are more.
inline constexpr std::size_t kMaxBanned = 10'000;

class Admission {
 public:
  Admission(const PeerId& self, const Tuning& tuning, const ConnectionTable& connections,
            Random random)
      : self_(self), tuning_(tuning), connections_(connections), random_(random) {}

  // Returns the connection that must end, if any: the newcomer's own, or the one that it replaces.
  // `swarm` is null without the manifest.
  std::optional<Disconnect> admit(const PeerConnection& newcomer, const Swarm* swarm, Time now);
  // Returns a neighbour to give up for a dial; none if all are busy.
  std::optional<Disconnect> make_place_for_dial(const Swarm* swarm, Time now);
  void ban(const PeerId& peer);

 private:
  struct Evicted {
    PeerId peer;
    Time at;
  };

  Disconnect settle_duplicate(const PeerConnection& old, const PeerConnection& newcomer,
                              Time now) const;
  std::optional<Disconnect> make_place(const PeerConnection& newcomer, const Swarm* swarm,
                                       Time now);
  const PeerConnection* of_largest_site(const PeerConnection& newcomer) const;
  std::size_t links_of_site(const PeerConnection& peer) const;
  // Draws one of the eligible neighbours that are not busy; null if there is none.
  const PeerConnection* draw_idle(absl::FunctionRef<bool(const PeerConnection&)> is_eligible,
                                  const Swarm* swarm, Time now);

  const PeerId& self_;
  const Tuning& tuning_;
  const ConnectionTable& connections_;
  Random random_;
  absl::flat_hash_set<PeerId> banned_;
  std::vector<PeerId> banned_in_order_;
  std::vector<Evicted> evicted_;
};

}  // namespace p2p::peer
