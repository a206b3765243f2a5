#include "peer/origin_leases.h"

#include <catch2/catch.hpp>

namespace p2p::peer {
namespace {

// Host 0 has the turn, and the first `working` of six hosts read one chunk in each step. Returns
// the steps as a share of the chunks.
double leased_reading_time(std::uint64_t bytes, std::size_t working) {
  Layout layout;
  layout.total_bytes = bytes;
  layout.chunk_bytes = kMaxChunkBytes;
  Bitfield read(layout.chunk_count());
  std::vector<OriginLeases> hosts(
      6, OriginLeases(layout, [&](ChunkIndex from) { return read.next_clear(from); }));
  hosts[0].set_reading(true);
  ChunkIndex steps = 0;
  for (; !read.all() && steps <= read.size(); ++steps) {
    std::vector<ChunkIndex> chunks;
    for (ConnectionId id = 0; id < hosts.size(); ++id) {
      hosts[id].set_helping(true);
      hosts[id].on_source(0);
      hosts[id].update();
      while (id > 0 && hosts[id].poll_message()) hosts[0].on_request(id);
      while (const auto sent = hosts[0].poll_message())
        hosts[sent->connection].on_lease(0, std::get<Lease>(sent->message));
      const Lease share = hosts[id].share();
      if (id < working && read.next_clear(share.first) < share.end)
        chunks.push_back(read.next_clear(share.first));
    }
    for (const ChunkIndex chunk : chunks) REQUIRE(read.set(chunk));
  }
  return static_cast<double>(steps) / read.size();
}

TEST_CASE("helpers share the reading of a large blob, and no chunk is read twice") {
  CHECK(leased_reading_time(8 * kMinLeasedBlobBytes, 6) ==
        Approx(1.0 / (kMaxOriginHelpers + 1)).margin(0.02));
  CHECK(leased_reading_time(kMinLeasedBlobBytes - 1, 6) == 1);
}

TEST_CASE("helpers that read nothing cost no time") {
  CHECK(leased_reading_time(kMinLeasedBlobBytes, 1) == 1);
}

}  // namespace
}  // namespace p2p::peer
