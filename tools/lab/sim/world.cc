#include "tools/lab/sim/world.h"

#include <algorithm>
#include <cmath>
#include <utility>

#include "absl/strings/str_cat.h"
#include "base/units.h"
#include "content/manifest.h"
#include "crypto/digest.h"

namespace p2p::sim {
namespace {

// Slices of time in which it is counted what was sent.
constexpr double kSlicesInBound = 100;

Manifest make_manifest(const Layout& layout, Random random) {
  Manifest manifest;
  manifest.name = "content";
  manifest.chunk_bytes = layout.chunk_bytes;
  Entry file;
  file.size_bytes = layout.total_bytes;
  // Only a folder may have cuts. Peers never look at its files, so one stands for all.
  if (layout.cuts) {
    manifest.root = Manifest::Root::kFolder;
    manifest.cuts = layout.cuts;
    file.path = "files";
  }
  manifest.entries.push_back(file);
  manifest.chunk_hashes.resize(layout.chunk_count());
  for (Digest& digest : manifest.chunk_hashes)
    for (std::uint8_t& byte : digest.bytes) byte = static_cast<std::uint8_t>(random.next());
  return manifest;
}

}  // namespace

World::World(const Scenario& scenario)
    : scenario_(scenario),
      random_(scenario.seed),
      loss_random_(random_.fork("loss")),
      events_(scenario.latency),
      sent_over_time_(
          from_seconds(std::max(scenario.fluid_bound_seconds() / kSlicesInBound, 1e-6))) {
  for (std::uint32_t rack = 0; scenario_.racks > 1 && rack < scenario_.racks; ++rack) {
    rack_up_.push_back(links_.add(scenario_.rack_rate));
    rack_down_.push_back(links_.add(scenario_.rack_rate));
  }
  const HostIndex count = scenario_.peers + scenario_.seeders;
  hosts_.resize(count);
  for (HostIndex i = 0; i < count; ++i) {
    Host& host = hosts_[i];
    host.report.seeder = i >= scenario_.peers;
    const std::uint32_t seeder_rack = scenario_.nat ? 0 : (i - scenario_.peers) % scenario_.racks;
    host.rack = host.report.seeder ? seeder_rack : i % scenario_.racks;
    host.has_second_network =
        scenario_.second_rate > 0 && (host.report.seeder || i < scenario_.second_peers());
    host.report.rack = host.rack;
    host.report.wants_part = i < scenario_.part_peers();
    host.endpoint = {address_of(i, Network::kFirst), kFirstPort};
  }
  plan_faults();
  for (HostIndex i = 0; i < count; ++i) {
    Host& host = hosts_[i];
    const bool slow = host.report.slow;
    const double up = host.report.seeder ? scenario_.seeder_up() : scenario_.up;
    host.first = {add_host_link(slow ? scenario_.slow_rate : up),
                  add_host_link(slow ? scenario_.slow_rate : scenario_.down)};
    if (host.has_second_network)
      host.second = {add_host_link(scenario_.second_rate), add_host_link(scenario_.second_rate)};
    if (!host.report.seeder && !host.report.liar) ++unfinished_;
  }
  sessions_.resize(std::size_t{count} * scenario_.content_count());
  for (ContentIndex i = 0; i < scenario_.content_count(); ++i) add_content(i);
  start_owners();
  for (HostIndex i = 0; i < count && !scenario_.origin; ++i)
    if (hosts_[i].seeds) start_host(i);
  Random arrivals = random_.fork("arrivals");
  double at = 0;
  // The seeders' announces are in place before anybody asks.
  const Duration ready = 10 * scenario_.latency;
  for (HostIndex i = 0; i < scenario_.peers; ++i) {
    if (scenario_.arrival == Scenario::Arrival::kPoisson)
      at += -std::log(1 - arrivals.unit()) / scenario_.arrive_rate;
    else
      at = to_seconds(scenario_.arrive_over) * i / scenario_.peers;
    const Duration later = hosts_[i].report.slow ? Duration{} : scenario_.head_start;
    events_.push(Time{} + ready + later + from_seconds(at), EventKind::kArrive, i);
  }
  plan_events(Time{} + ready);
}

World::~World() = default;

void World::add_content(ContentIndex index) {
  Content content;
  content.layout = scenario_.layout(index);
  content.manifest = encode_manifest(
      make_manifest(content.layout, random_.fork(absl::StrCat("manifest ", index))));
  content.id = content_id_of(content.manifest);
  for (std::size_t i = 0; i < sizeof(index); ++i)
    content.swarm.bytes[i] = static_cast<std::uint8_t>((index + 1) >> (8 * i));
  if (index > 0)
    content.first_chunk = contents_.back().first_chunk + contents_.back().layout.chunk_count();
  for (HostIndex host = 0; host < hosts_.size(); ++host) {
    Session& session = sessions_[session_of(host, index)];
    session.host = host;
    session.content = index;
    if (scenario_.seeds(host, index)) {
      session.report.seeds = hosts_[host].seeds = true;
      session.verified = Bitfield(content.layout.chunk_count(), true);
    } else {
      ++hosts_[host].unfinished;
    }
  }
  contents_.push_back(std::move(content));
}

std::string World::name_of(SessionIndex index) const {
  std::string name = absl::StrCat("host ", sessions_[index].host);
  if (contents_.size() > 1) absl::StrAppend(&name, ", content ", sessions_[index].content);
  return name;
}

void World::broken(SessionIndex session, const std::string& what) const {
  throw Broken(absl::StrCat("at ", to_seconds(now_.time_since_epoch()), " s, ", name_of(session),
                            ": ", what));
}

void World::run(Duration limit) {
  end_of_time_ = Time{} + limit;
  while (unfinished_ > 0) {
    if (events_.empty()) throw Broken("nothing is left to happen, and not all are complete");
    const Event event = events_.pop();
    if (event.at > end_of_time_)
      throw Broken(absl::StrCat(unfinished_, " peers are not complete after ",
                                format_duration(limit), "\n", describe_unfinished(2)));
    P2P_CHECK(event.at >= now_);
    now_ = event.at;
    ++events_done_;
    ++by_kind_[static_cast<std::size_t>(event.kind())];
    dispatch(event);
    if (links_.dirty()) settle_flows();
  }
  for (Session& session : sessions_)
    if (session.core) collect(*session.core);
  if (gave_up_ > 0)
    throw Broken(absl::StrCat(gave_up_, " of ", scenario_.peers, " peers gave up, the first ",
                              first_to_give_up_));
}

void World::dispatch(const Event& event) {
  switch (event.kind()) {
    case EventKind::kMessage:
      return deliver(event.a, in_flight_.take(event.b));
    case EventKind::kData:
      return deliver_data(event.a, event.b, event.c);
    case EventKind::kFlowEnd:
      return on_flow_end(event.a);
    case EventKind::kChunkArrived:
      return on_chunk_arrived(event.a, event.b, event.c);
    case EventKind::kVerified:
      return on_verified(event.a, event.b, event.c);
    case EventKind::kProgress:
      return on_progress(event.a);
    case EventKind::kClosed:
      return on_closed(event.a, static_cast<peer::CloseCause>(event.b));
    case EventKind::kSessionTimer:
      return on_wake(event.a);
    case EventKind::kDialArrived:
      return on_dial_arrived(event.a);
    case EventKind::kSendStopped:
      if (!is_alive(event.a) || !ends_[event.a].open) return;
      return end_send(event.a, event.b, peer::SendResult::kStopped);
    case EventKind::kUnreadable:
      if (!is_alive(event.a)) return;
      sessions_[ends_[event.a].session].verified.reset(event.b);
      return end_send(event.a, event.b, peer::SendResult::kUnreadable);
    case EventKind::kArrive:
      return on_arrive(event.a);
    case EventKind::kStartFetch:
      return start_fetch(event.a);
    case EventKind::kKill:
      return kill(event.a);
    case EventKind::kRestart:
      return restart(event.a);
    case EventKind::kLeave:
      if (hosts_[event.a].process && hosts_[event.a].lives == event.c) leave(event.a);
      return;
    case EventKind::kOwnerUp:
    case EventKind::kOwnerUnreachable:
      return on_owner_up(event.a, event.b, event.c, event.kind() == EventKind::kOwnerUp);
    case EventKind::kMeterLink:
      return on_meter_link(event.a);
    case EventKind::kTick:
      return on_tick(event.a, event.c);
    case EventKind::kOwnerGone:
      return on_owner_gone(event.a);
    case EventKind::kOwnerLost:
      return on_owner_lost(event.a);
    case EventKind::kToOwner:
      return on_to_owner(owner_in_flight_.take(event.a));
    case EventKind::kFromOwner:
      return on_from_owner(owner_in_flight_.take(event.a));
    case EventKind::kOwnerTimer:
      return on_owner_timer(event.a);
    case EventKind::kTrackerDown:
      return stop_owner(0);
    case EventKind::kTrackerUp:
      return on_tracker_up();
    case EventKind::kListed:
      return on_listed(scenario_.events[event.a]);
    case EventKind::kVanish:
      return on_vanish();
    case EventKind::kPartitionBegins:
      return on_partition();
    case EventKind::kPartitionEnds:
      return update_flows();
    case EventKind::kSeedersLeave:
      return on_seeders_leave();
    case EventKind::kCount:
      break;
  }
}

Bitfield World::wanted_by(SessionIndex index) const {
  return scenario_.wanted_by(sessions_[index].host, sessions_[index].content);
}

bool World::has_all_it_wants(SessionIndex index) const {
  const Bitfield& verified = sessions_[index].verified;
  const Bitfield wanted = wanted_by(index);
  if (wanted.size() == 0) return verified.size() > 0 && verified.all();
  if (verified.size() == 0) return false;
  return !wanted.has_any_not_in(verified);
}

std::string World::describe_unfinished(std::size_t most) const {
  std::string text;
  for (SessionIndex i = 0; i < sessions_.size() && most > 0; ++i) {
    const Session& session = sessions_[i];
    const HostReport& host = hosts_[session.host].report;
    if (session.report.seeds || session.report.completed != kNever || host.liar || host.vanished)
      continue;
    --most;
    text += describe_session(i);
  }
  return text;
}

std::string World::describe_session(SessionIndex index) const {
  const Session& session = sessions_[index];
  std::string text = absl::StrCat(name_of(index), hosts_[session.host].report.slow ? " (slow)" : "",
                                  " has ", session.verified.count(), " of ",
                                  content_of(index).layout.chunk_count(), " chunks");
  if (!session.core) return text + " and does not run\n";
  const Core& core = *session.core;
  const peer::Hunger hunger = core.session.hunger();
  absl::StrAppend(&text,
                  hunger == peer::Hunger::kFed      ? ""
                  : hunger == peer::Hunger::kHungry ? "; hungry"
                                                    : "; starved",
                  "; has met ", core.session.peers_met(), " peers\n");
  for (EndIndex end : core.ends) {
    const End& theirs = ends_[end ^ 1];
    absl::StrAppend(&text, "  ", theirs.open ? "neighbour " : "dialled ", session_at(end ^ 1).host,
                    host_at(end ^ 1).report.slow ? " (slow)" : "", " has ",
                    sessions_[theirs.session].verified.count(), ", sends ", theirs.queue.size(),
                    " chunks at ", format_rate(theirs.rate), ", is sent ", ends_[end].queue.size(),
                    ", asked for ", ends_[end].expected.size(), "\n");
  }
  return text;
}

std::vector<HostReport> World::hosts() const {
  std::vector<HostReport> reports;
  for (const Host& host : hosts_) reports.push_back(host.report);
  return reports;
}

}  // namespace p2p::sim
