// A content that lies at an HTTP origin: one peer reads it from there, as
// engine/download/blob_fetch.cc does. What stands for the seeder's host is the origin, which runs
// nothing of ours.
#include "tools/lab/sim/world.h"

namespace p2p::sim {
namespace {

constexpr Duration kLookInterval = std::chrono::milliseconds(200);

}  // namespace

void World::start_turn(SessionIndex index) {
  Core& core = *sessions_[index].core;
  const Host& host = hosts_[sessions_[index].host];
  core.turn = std::make_unique<peer::OriginTurn>(host.process->id, !host.report.liar, now_);
  core.next_look = now_;
}

void World::look_for_missing(SessionIndex index) {
  Core& core = *sessions_[index].core;
  if (!core.swarm || now_ < core.next_look) return;
  core.next_look = core.swarm->complete() ? kNever : now_ + kLookInterval;
  core.turn->set_missing(core.swarm->next_nowhere(0).has_value(), now_);
  if (!core.origin || !ends_[*core.origin].queue.empty()) return;
  core.read_from = 0;
  read_on(index);
}

bool World::drain_turn(SessionIndex index) {
  Core& core = *sessions_[index].core;
  look_for_missing(index);
  bool any = false;
  while (auto action = core.turn->poll_action()) {
    any = true;
    if (auto* message = std::get_if<peer::SendMessage>(&*action)) {
      send(static_cast<EndIndex>(message->connection - 1), std::move(message->message));
      continue;
    }
    const bool reads = std::holds_alternative<peer::StartReading>(*action);
    note(reads);
    tell_swarm(index, &peer::Swarm::set_filling, reads);
    if (!reads) {
      end_reading(index);
      continue;
    }
    core.origin = static_cast<EndIndex>(ends_.size());
    core.read_from = 0;
    for (const SessionIndex session :
         {session_of(scenario_.peers, sessions_[index].content), index}) {
      End& end = ends_.add();
      end.session = session;
      end.open = true;
      end.life = core.life;
    }
    read_on(index);
  }
  return any;
}

// What nobody around has, in order.
void World::read_on(SessionIndex index) {
  Core& core = *sessions_[index].core;
  if (!core.origin) return;
  End& end = ends_[*core.origin];
  if (!end.queue.empty()) return;
  auto chunk = core.swarm->next_nowhere(core.read_from);
  if (!chunk) return;  // look_for_missing() goes on from the start
  core.read_from = *chunk + 1;
  end.queue.push_back({*chunk, content_of(index).layout.length_of(*chunk)});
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
  const SessionIndex index = ends_[to].session;
  Session& session = sessions_[index];
  session.verified.set(chunk);
  session.core->turn->on_progress(now_);
  tell_swarm(index, &peer::Swarm::on_chunk_verified, peer::ConnectionId{0}, chunk);
  drain(index);
}

}  // namespace p2p::sim
