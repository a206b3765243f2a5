// The life cycle of a host: its process starts, runs a session for each content, and ends.
#include <cstdint>
#include <cstdio>
#include <memory>
#include <vector>

#include "absl/strings/str_cat.h"
#include "base/check.h"
#include "peer/courtesy.h"
#include "tools/lab/sim/world.h"

namespace p2p::sim {

void World::on_arrive(HostIndex index) {
  hosts_[index].report.arrived = now_;
  if (!hosts_[index].seeds) start_host(index);  // seeding hosts run from the start
  Random random = random_.fork(absl::StrCat("jitter ", index));
  for (ContentIndex content = 0; content < contents_.size(); ++content) {
    const SessionIndex session = session_of(index, content);
    if (sessions_[session].report.seeds) continue;
    const Duration delay =
        scenario_.start_of(content) + from_seconds(to_seconds(scenario_.jitter) * random.unit());
    if (delay == Duration::zero())
      start_fetch(session);
    else
      events_.push(now_ + delay, EventKind::kStartFetch, session);
  }
}

// If the host is down, the fetch begins when it restarts.
void World::start_fetch(SessionIndex index) {
  sessions_[index].report.started = now_;
  if (hosts_[sessions_[index].host].process) launch(index);
}

void World::start_host(HostIndex index) {
  Host& host = hosts_[index];
  P2P_CHECK(!host.process);
  ++host.lives;
  Random random = random_.fork(absl::StrCat("host ", index, " life ", host.lives));
  PeerId id;
  for (std::uint8_t& byte : id.bytes) byte = static_cast<std::uint8_t>(random.next());
  host.process = std::make_unique<peer::HostState>(id, scenario_.tuning);
  // A process that starts again listens on another port.
  host.endpoint.port = static_cast<std::uint16_t>(kFirstPort + (host.lives - 1) % 10'000);
  for (ContentIndex content = 0; content < contents_.size(); ++content) {
    const SessionReport& report = session_report(index, content);
    if (report.seeds || report.started != kNever) launch(session_of(index, content));
  }
}

void World::on_host_complete(HostIndex index) {
  Host& host = hosts_[index];
  host.report.completed = now_;
  if (trace_file_ != nullptr)
    std::fprintf(trace_file_, "done %.9f %u\n", to_seconds(now_.time_since_epoch()), index);
  if (!host.report.liar) --unfinished_;
  if (host.seeds) return;
  Duration linger{};
  for (const SessionIndex session : running_sessions(index)) {
    const Core& core = *sessions_[session].core;
    if (!core.session.is_needed()) continue;
    const Duration courtesy =
        peer::courtesy_after(now_ - core.started, sessions_[session].verified.count());
    linger = std::max(linger, scenario_.linger.value_or(courtesy));
  }
  events_.push(now_ + linger, EventKind::kLeave, index, 0, host.lives);
}

// A graceful exit: owners and neighbours are notified.
void World::leave(HostIndex index) {
  for (const SessionIndex session : running_sessions(index)) {
    Core& core = *sessions_[session].core;
    core.announcer->stop(now_);
    drain_announcer(session);
    core.session.stop(now_);
    carry_out_actions(session);
  }
  end_process(index);
}

// Connections that are still open close without a message, as the kernel would close them.
void World::end_process(HostIndex index) {
  for (const SessionIndex session : running_sessions(index)) {
    Core& core = *sessions_[session].core;
    const std::vector<EndIndex> ends = core.ends;
    for (const EndIndex end : ends) close_end(end);
    for (const std::uint32_t connection : core.owner_connections)
      if (connection != 0) drop_owner_connection(connection);
    collect(core);
    end_reading(session);
    sessions_[session].core.reset();
  }
  hosts_[index].process.reset();
}

std::vector<SessionIndex> World::running_sessions(HostIndex index) const {
  std::vector<SessionIndex> running;
  for (ContentIndex content = 0; content < contents_.size(); ++content)
    if (const SessionIndex session = session_of(index, content); sessions_[session].core)
      running.push_back(session);
  return running;
}

}  // namespace p2p::sim
