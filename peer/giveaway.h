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
  // The same where only what nobody was sent is to be given: see has_unsent(). Takes longer:
  // O(all chunks).
  void add_unsent(ChunkIndex chunk);
  // From now on all that is here counts as sent.
  void set_all_sent();
  void remove(ChunkIndex chunk);  // lost

  // `settled`: chunks that the asker has, was promised or turned down. Goes through at most
  // kLevels bitfields, word by word.
  std::optional<ChunkIndex> choose(const Bitfield& settled);
  // Whether it would choose a chunk that was never sent, since the last set_all_sent().
  bool has_unsent(const Bitfield& settled) const;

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
  bool any_sent_ = false;               // the lowest is not 0
  ChunkIndex cursor_ = 0;
  std::optional<ChunkIndex> last_failed_;
  bool has_other_source_ = false;
  Random random_;
};

}  // namespace p2p::peer
