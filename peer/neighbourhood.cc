#include "peer/neighbourhood.h"

#include <utility>

#include "base/check.h"

namespace p2p::peer {

Neighbour& Neighbourhood::add(ConnectionId connection, const PeerId& peer, Time now) {
  Neighbour& added = *all_.emplace_back(std::make_unique<Neighbour>(connection, peer, now));
  const bool is_new = by_connection_.emplace(connection, &added).second;
  P2P_CHECK(is_new);
  ++uses_[static_cast<std::size_t>(added.use)];
  return added;
}

void Neighbourhood::remove(Neighbour& neighbour) {
  seeders_ -=
      neighbour.ready && neighbour.role == Role::kSeeder && neighbour.use == ConnectionUse::kFirst;
  --uses_[static_cast<std::size_t>(neighbour.use)];
  if (neighbour.role != Role::kSeeder) {
    settled_sum_ -= neighbour.settled();
    --fetchers_;
    const Bitfield& had = neighbour.have;
    for (ChunkIndex chunk = had.next_set(0); chunk < had.size(); chunk = had.next_set(chunk + 1))
      availability_.remove(chunk);
  }
  by_connection_.erase(neighbour.connection);
  std::erase_if(all_, [gone = &neighbour](const auto& each) { return each.get() == gone; });
}

void Neighbourhood::set_use(Neighbour& neighbour, ConnectionUse use) {
  --uses_[static_cast<std::size_t>(neighbour.use)];
  ++uses_[static_cast<std::size_t>(neighbour.use = use)];
}

void Neighbourhood::set_chunks(Neighbour& neighbour, const Bitfield& have) {
  neighbour.ready = true;
  neighbour.have = have;
  neighbour.uploads.held = have.count();
  seeders_ += neighbour.use == ConnectionUse::kFirst;
  if (!have.all()) count_as_fetcher(neighbour);
}

void Neighbourhood::add_chunk(Neighbour& neighbour, ChunkIndex chunk) {
  if (!neighbour.have.set(chunk)) return;
  const bool was_settled = neighbour.left_out.size() > 0 && neighbour.left_out.reset(chunk);
  neighbour.uploads.held = neighbour.settled();
  if (neighbour.role != Role::kSeeder) {
    settled_sum_ += !was_settled;
    availability_.add(chunk);
  }
  UploadQueue::on_has(neighbour.uploads, chunk);
  neighbour.nothing_at = 0;
  neighbour.any_refused = false;
}

void Neighbourhood::remove_chunk(Neighbour& neighbour, ChunkIndex chunk) {
  if (!neighbour.have.reset(chunk)) return;
  neighbour.uploads.held = neighbour.settled();
  if (neighbour.role == Role::kSeeder) return count_as_fetcher(neighbour);
  --settled_sum_;
  availability_.remove(chunk);
}

void Neighbourhood::set_wanted(Neighbour& neighbour, const Bitfield& wanted) {
  Bitfield left_out(wanted.size()), settled = neighbour.have;
  for (ChunkIndex chunk = wanted.next_clear(0); chunk < wanted.size();
       chunk = wanted.next_clear(chunk + 1))
    if (settled.set(chunk)) left_out.set(chunk);
  if (neighbour.role != Role::kSeeder)
    settled_sum_ += left_out.count() - std::uint64_t{neighbour.left_out.count()};
  neighbour.left_out = std::move(left_out);
  neighbour.uploads.held = neighbour.settled();
  UploadQueue::set_settled(neighbour.uploads, std::move(settled));
}

void Neighbourhood::count_as_fetcher(Neighbour& neighbour) {
  neighbour.role = Role::kFetcher;
  seeders_ -= neighbour.use == ConnectionUse::kFirst;
  ++fetchers_;
  settled_sum_ += neighbour.settled();
  const Bitfield& have = neighbour.have;
  for (ChunkIndex chunk = have.next_set(0); chunk < have.size(); chunk = have.next_set(chunk + 1))
    availability_.add(chunk);
}

}  // namespace p2p::peer
