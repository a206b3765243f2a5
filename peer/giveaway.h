// Giveaway: the giver's choice of chunk for kAnyChunk: the one sent least often that the asker
// lacks, so that the swarm gets every chunk once before it gets one twice. Ties go round from a
// random start, so that disks are read forward. Beside another source they are broken at random.
#pragma once

#include <array>
#include <optional>

#include "base/random.h"
#include "content/bitfield.h"

namespace p2p::peer {

class Giveaway {
 public:
  // `have`: the chunks that can be given.
  Giveaway(const Bitfield& have, Random random);

  // Forgets all sends. The next choice is the chunk of the last send that failed, so a new asker
  // learns at once if it is unreadable.
  void reset(const Bitfield& have);
  void add(ChunkIndex chunk);  // verified
  // Counts all other chunks as sent once.
  void set_unsent(const Bitfield& unsent);
  void remove(ChunkIndex chunk);  // lost

  bool has(ChunkIndex chunk) const;

  // `settled`: chunks that the asker has, was promised or turned down. Goes through at most
  // kLevels bitfields, word by word. `prefers_sent`: the rarest chunks come last.
  std::optional<ChunkIndex> choose(const Bitfield& settled, bool prefers_sent = false);

  // A send of the chunk began, by choice or by name; it came to nothing.
  void on_given(ChunkIndex chunk);
  void on_taken_back(ChunkIndex chunk);
  void on_given_by_other(ChunkIndex chunk);
  bool has_other_source() const { return has_other_source_; }

 private:
  // Counts of sends are told apart up to this many above the lowest.
  static constexpr std::size_t kLevels = 4;

  std::optional<ChunkIndex> next_of(const Bitfield& level, const Bitfield& settled);

  std::array<Bitfield, kLevels> sent_;  // by how often, above the lowest; the last: or more
  ChunkIndex cursor_ = 0;
  std::optional<ChunkIndex> last_failed_;
  bool has_other_source_ = false;
  Random random_;
};

}  // namespace p2p::peer
