// Neighbourhood: the neighbours of a swarm, and which chunks they have and want.
#pragma once

#include <array>
#include <memory>
#include <vector>

#include "absl/container/flat_hash_map.h"
#include "peer/availability.h"
#include "peer/neighbour.h"

namespace p2p::peer {

class Neighbourhood {
 public:
  explicit Neighbourhood(ChunkIndex chunks) : availability_(chunks) {}

  Neighbour& add(ConnectionId connection, const PeerId& peer, Time now);
  void remove(Neighbour& neighbour);
  // An extra connection gets its use before set_chunks().
  void set_use(Neighbour& neighbour, ConnectionUse use);
  std::uint32_t count(ConnectionUse use) const { return uses_[static_cast<std::size_t>(use)]; }
  std::uint32_t peers() const { return count(ConnectionUse::kFirst); }
  Neighbour* find(ConnectionId connection) const {
    const auto found = by_connection_.find(connection);
    return found == by_connection_.end() ? nullptr : found->second;
  }
  // In order of connecting.
  const std::vector<std::unique_ptr<Neighbour>>& all() const { return all_; }

  // set_chunks() comes first, and once.
  void set_chunks(Neighbour& neighbour, const Bitfield& have);
  void add_chunk(Neighbour& neighbour, ChunkIndex chunk);
  void remove_chunk(Neighbour& neighbour, ChunkIndex chunk);
  void set_wanted(Neighbour& neighbour, const Bitfield& wanted);

  Availability& availability() { return availability_; }
  const Availability& availability() const { return availability_; }
  // Peers that joined complete and still are; and the connections to the other ones.
  std::uint32_t seeders() const { return seeders_; }
  std::uint32_t fetchers() const { return fetchers_; }
  // The mean number of chunks that a fetcher has or does not want.
  std::uint32_t mean_settled() const {
    return fetchers_ == 0 ? 0 : static_cast<std::uint32_t>(settled_sum_ / fetchers_);
  }

 private:
  void count_as_fetcher(Neighbour& neighbour);

  std::vector<std::unique_ptr<Neighbour>> all_;
  absl::flat_hash_map<ConnectionId, Neighbour*> by_connection_;
  std::uint64_t settled_sum_ = 0;
  std::uint32_t fetchers_ = 0, seeders_ = 0;
  std::array<std::uint16_t, 4> uses_{};
  Availability availability_;
};

}  // namespace p2p::peer
