// A content that lies at an HTTP origin: peers read their shares from there, as
// engine/url/download/blob_fetch.cc does. What stands for the seeder's host is the origin, which
// runs nothing of ours.
#include "tools/lab/sim/world.h"

namespace p2p::sim {

// Starts at the front of the host's share, unless a read is under way.
void World::read_origin(SessionIndex index) {
  Core& core = *sessions_[index].core;
  if (core.session.origin_share().empty()) return end_reading(index);
  if (!core.origin) {
    core.origin = static_cast<EndIndex>(ends_.size());
    for (const SessionIndex session :
         {session_of(scenario_.peers, sessions_[index].content), index}) {
      End& end = ends_.add();
      end.session = session;
      end.open = true;
      end.life = core.life;
    }
  }
  read_on(index, 0);
}

// Reads the next chunk that nobody around has.
void World::read_on(SessionIndex index, ChunkIndex from) {
  const Core& core = *sessions_[index].core;
  End& end = ends_[*core.origin];
  const peer::Lease share = core.session.origin_share();
  const ChunkIndex chunk = core.session.next_unread(std::max(from, share.first));
  if (!end.queue.empty() || chunk >= share.end) return;
  end.queue.push_back({chunk, content_of(index).layout.length_of(chunk)});
  start_flow(*core.origin);
}

void World::end_reading(SessionIndex index) {
  Core& core = *sessions_[index].core;
  if (!core.origin) return;
  drop_queue(*core.origin);
  ends_[*core.origin].open = ends_[*core.origin ^ 1].open = false;
  core.origin.reset();
}

void World::on_read(EndIndex to, ChunkIndex chunk) {
  sessions_[ends_[to].session].verified.set(chunk);
  core_at(to).on_chunk_read(chunk, now_);
  drain(ends_[to].session);
}

}  // namespace p2p::sim
