// Fetches that give up, as engine/download/download.cc lets them.
#include <algorithm>

#include "absl/strings/str_cat.h"
#include "engine/download/stall_detector.h"
#include "tools/lab/sim/world.h"

namespace p2p::sim {
namespace {

constexpr Duration kStallCheckInterval = std::chrono::seconds(1);

}  // namespace

// A fetch does not give up before it has tried its origin, which never fails here.
void World::start_stall_checks(SessionIndex index) {
  const Session& session = sessions_[index];
  if (scenario_.origin || hosts_[session.host].report.liar || has_all_it_wants(index)) return;
  Core& core = *session.core;
  core.stalls = std::make_shared<engine::StallDetector>(peer::kSilentSourceTimeout, now_);
  events_.push(now_ + kStallCheckInterval, EventKind::kStallCheck, index, 0, core.life);
}

void World::show_to_stall_detector(const Core& core) const {
  engine::StallDetector::Observation seen;
  seen.peers = core.book->neighbours();
  seen.has_live_source = core.book->has_live_source(now_);
  if (!core.swarm) {
    seen.has_source =
        std::ranges::any_of(core.ends, [&](EndIndex end) { return ends_[end].early.has_value(); });
    return core.stalls->observe(seen, now_);
  }

  seen.phase = engine::Phase::kTransfer;
  seen.received_bytes = core.swarm->stats().received_bytes;
  seen.verified_chunks = core.swarm->have().count();
  seen.has_source = core.swarm->has_useful_neighbour();
  seen.is_queued = core.swarm->is_deferred();
  core.stalls->observe(seen, now_);
}

void World::on_stall_check(SessionIndex index, std::uint32_t life) {
  const Session& session = sessions_[index];
  if (!session.core || session.core->life != life || session.report.completed != kNever) return;
  const Core& core = *session.core;
  show_to_stall_detector(core);
  if (!core.stalls->verdict(scenario_.stall_timeout, core.started, false))
    return events_.push(now_ + kStallCheckInterval, EventKind::kStallCheck, index, 0, life);

  if (gave_up_++ == 0)
    first_to_give_up_ =
        absl::StrCat("at ", to_seconds(now_.time_since_epoch()), " s: ", describe_session(index));
  --unfinished_;
  hosts_[session.host].report.killed = false;  // so that it is not restarted
  leave(session.host);
}

}  // namespace p2p::sim
