// Fetches what the next events need into the cache. In a large swarm each event is at another host,
// and a simulator would do little but wait for memory.
#include "base/cache.h"
#include "tools/lab/sim/world.h"

namespace p2p::sim {
namespace {

// How many events before its turn each step is taken; a step needs what the one before it fetched.
constexpr std::size_t kEndAhead = 18;
constexpr std::size_t kSessionAhead = 15;
constexpr std::size_t kCoreAhead = 12;
constexpr std::size_t kSwarmAhead = 8;
// Of a Core, most events use only so much.
constexpr std::size_t kHotCoreBytes = 4 * kCacheLineBytes;
static_assert(kEndAhead < EventQueue::kAhead);

bool is_of_end(const Event& event) {
  return event.kind() <= EventKind::kClosed || event.kind() == EventKind::kDialArrived;
}

}  // namespace

void World::fetch_ahead() const {
  const auto with_end = [&](std::size_t ahead, auto&& step) {
    const Event* event = events_.ahead(ahead);
    if (event != nullptr && is_of_end(*event)) step(event->a, *event);
  };
  with_end(kEndAhead, [&](EndIndex end, const Event& event) {
    fetch_into_cache(&ends_[end], kCacheLineBytes);
    if (event.kind() == EventKind::kMessage) {
      fetch_into_cache(&in_flight_[event.b], sizeof(peer::Message));
    } else if (event.kind() != EventKind::kData) {
      fetch_into_cache(&ends_[end].left, kCacheLineBytes);
      fetch_into_cache(&ends_[end ^ 1], kCacheLineBytes);
    }
  });
  with_end(kSessionAhead, [&](EndIndex end, const Event& event) {
    fetch_into_cache(&sessions_[ends_[end].session], kCacheLineBytes);
    if (event.kind() != EventKind::kFlowEnd && event.kind() != EventKind::kChunkArrived) return;
    links_.fetch(end);
    fetch_into_cache(&sessions_[ends_[end].session].report, sizeof(SessionReport));
    fetch_into_cache(&sessions_[ends_[end ^ 1].session], 2 * kCacheLineBytes);
  });
  with_end(kCoreAhead, [&](EndIndex end, const Event& event) {
    fetch_into_cache(sessions_[ends_[end].session].core.get(), kHotCoreBytes);
    if (event.kind() == EventKind::kFlowEnd || event.kind() == EventKind::kChunkArrived) {
      fetch_into_cache(&host_at(end), kCacheLineBytes);
      fetch_into_cache(&host_at(end ^ 1), kCacheLineBytes);
    }
    if (event.kind() != EventKind::kMessage) return;
    if (const auto* have = std::get_if<peer::Have>(&in_flight_[event.b]))
      fetch_into_cache(have->chunks.data(), sizeof(ChunkIndex));
  });
  with_end(kSwarmAhead, [&](EndIndex end, const Event&) {
    if (const Core* core = session_at(end).core.get()) core->session.prefetch();
  });
}

}  // namespace p2p::sim
