// What goes wrong, by plan; and the caps that nothing may grow past.
#include <algorithm>
#include <cmath>
#include <span>

#include "absl/strings/str_cat.h"
#include "tools/lab/sim/world.h"

namespace p2p::sim {

// Who is slow, lies, loses chunks or is killed, by lot. A liar is nothing else, so that there is no
// doubt who should complete.
void World::plan_faults() {
  Random random = random_.fork("faults");
  std::vector<HostIndex> peers(scenario_.peers);
  for (HostIndex i = 0; i < scenario_.peers; ++i) peers[i] = i;
  const auto count = [&](double share) {
    return static_cast<std::size_t>(std::lround(share * scenario_.peers));
  };
  const auto deal = [&](double share, auto&& what) {
    random.shuffle(peers);
    std::size_t left = count(share);
    for (HostIndex peer : peers) {
      if (left == 0) return;
      if (hosts_[peer].report.liar || hosts_[peer].report.killed) continue;
      what(hosts_[peer], peer);
      --left;
    }
  };
  deal(scenario_.liars, [](Host& host, HostIndex) { host.report.liar = true; });
  deal(scenario_.slow, [](Host& host, HostIndex) { host.report.slow = true; });
  deal(scenario_.disk_faults, [](Host& host, HostIndex) { host.loses_chunks = true; });
  if (scenario_.closed > 0)
    deal(scenario_.closed, [](Host& host, HostIndex) { host.report.closed = true; });
  // Whom the scenario's list names is left to it.
  for (const ListedEvent& event : scenario_.events)
    if (const auto fetcher = scenario_.fetcher_of(event)) hosts_[*fetcher].report.killed = true;
  const double bound = scenario_.fluid_bound_seconds();
  deal(scenario_.churn, [&](Host& host, HostIndex peer) {
    host.report.killed = true;
    const double at = scenario_.churn_at_once ? scenario_.seconds_of(scenario_.churn_at)
                                              : bound * (0.25 + 0.5 * random.unit());
    events_.push(Time{} + from_seconds(at), EventKind::kKill, peer);
    events_.push(Time{} + from_seconds(at) + scenario_.churn_back, EventKind::kRestart, peer);
  });
  const auto plan = [&](const Moment& at, EventKind kind) {
    events_.push(Time{} + from_seconds(scenario_.seconds_of(at)), kind);
  };
  if (scenario_.vanish > 0) plan(scenario_.vanish_at, EventKind::kVanish);
  if (scenario_.partition) plan(scenario_.partition->from, EventKind::kPartitionBegins);
  if (scenario_.seeders_leave) plan(*scenario_.seeders_leave, EventKind::kSeedersLeave);
  if (scenario_.has_tracker_down) {
    plan(scenario_.tracker_from, EventKind::kTrackerDown);
    plan(scenario_.tracker_to, EventKind::kTrackerUp);
  }
}

void World::plan_events(Time from) {
  for (std::uint32_t i = 0; i < scenario_.events.size(); ++i)
    events_.push(from + from_seconds(scenario_.seconds_of(scenario_.events[i].at)),
                 EventKind::kListed, i);
}

// As the lab does it: who is complete is left alone.
void World::on_listed(const ListedEvent& event) {
  const auto fetcher = scenario_.fetcher_of(event);
  if (!fetcher) return event.kill ? stop_owner(0) : on_tracker_up();
  const Host& host = hosts_[*fetcher];
  const bool runs = host.process != nullptr;
  if (host.report.arrived == kNever || host.report.completed != kNever || runs != event.kill)
    return;
  runs ? kill(*fetcher) : restart(*fetcher);
}

void World::on_seeders_leave() {
  for (HostIndex i = scenario_.peers; i < hosts_.size(); ++i) leave(i);
  for (std::uint32_t owner = 0; owner < owners_.size(); ++owner)
    if (owners_[owner].host) stop_owner(owner);
}

// The process is gone at once; its kernel closes the connections.
void World::kill(HostIndex index) {
  Host& host = hosts_[index];
  if (!host.process) {  // not there yet, or done
    host.report.killed = false;
    return;
  }
  end_process(index);
}

void World::restart(HostIndex index) {
  const Host& host = hosts_[index];
  if (host.report.killed && (host.seeds || host.report.completed == kNever)) start_host(index);
}

void World::collect(Core& core) {
  const peer::SwarmStats stats = core.session.stats();
  received_bytes_ += stats.received_bytes;
  duplicate_bytes_ += stats.duplicate_bytes;
}

double World::source_sent() const {
  double sent = 0;
  for (const Session& each : std::span(sessions_).last(scenario_.content_count()))
    sent += each.report.sent_bytes;
  return sent;
}

// Nobody waits beside an idle source: a host's downlink and the source's uplink must not both have
// had room for several copies. A host may need a turn or two to get a place.
void World::check_wait(SessionIndex index) const {
  constexpr double kSpareCopies = 3;
  constexpr int kStartLatencies = 200;
  const HostReport& host = hosts_[sessions_[index].host].report;
  const double seconds = to_seconds(now_ - host.arrived);
  const double down = host.slow ? scenario_.slow_rate : scenario_.down;
  const double rate = std::min(down, scenario_.seeder_up());
  const auto size = static_cast<double>(scenario_.size_bytes);
  const double unused =
      std::min(seconds * down - size,
               seconds * scenario_.seeder_up() - (source_sent() - host.source_sent_at_arrival));
  const double allowed =
      kSpareCopies * size +
      scenario_.layout(0).chunk_bytes * std::log2(scenario_.peers + 1.0) * kSpareCopies +
      rate * to_seconds(peer::kMaxTurnWait + kStartLatencies * scenario_.latency);
  if (unused > allowed)
    broken(index, absl::StrCat("it took ", seconds, " s beside an idle source"));
}

void World::check_cap(SessionIndex session, const char* what, std::size_t size,
                      std::size_t cap) const {
  if (size > cap) broken(session, absl::StrCat(what, ": ", size, ", more than ", cap));
}

}  // namespace p2p::sim
