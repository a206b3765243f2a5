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

// So many sessions are not in the processor's cache together.
constexpr std::size_t kTooManyForCache = 200;
// Slices of time in which it is counted what was sent.
constexpr double kSlicesInBound = 100;

IpAddress address_of(HostIndex host, std::uint32_t rack) {
  // 10.rack.x.y, or 10.x.y.z where there is one rack.
  std::array<std::uint8_t, 4> bytes{10, static_cast<std::uint8_t>(host >> 16),
                                    static_cast<std::uint8_t>(host >> 8),
                                    static_cast<std::uint8_t>(host)};
  if (rack > 0) bytes[1] = static_cast<std::uint8_t>(128 + rack);
  return *IpAddress::from_bytes(bytes);
}

// A request may leave the choice of the chunk to the giver, so a window can count only mean
// lengths.
std::uint32_t mean_missing_length(const Layout& layout, const Bitfield& have) {
  if (!layout.cuts || have.all()) return layout.chunk_bytes;
  const std::uint64_t missing = layout.total_bytes - bytes_of_chunks(layout, have);
  return static_cast<std::uint32_t>(missing / (have.size() - have.count()));
}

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

World::World(const Scenario& scenario, Tape* tape)
    : scenario_(scenario),
      random_(scenario.seed),
      loss_random_(random_.fork("loss")),
      events_(scenario.latency),
      sent_over_time_(
          from_seconds(std::max(scenario.fluid_bound_seconds() / kSlicesInBound, 1e-6))),
      tape_(tape) {
  for (std::uint32_t rack = 0; scenario_.racks > 1 && rack < scenario_.racks; ++rack) {
    rack_up_.push_back(links_.add(scenario_.rack_rate));
    rack_down_.push_back(links_.add(scenario_.rack_rate));
  }
  const HostIndex count = scenario_.peers + scenario_.seeders;
  hosts_.resize(count);
  for (HostIndex i = 0; i < count; ++i) {
    Host& host = hosts_[i];
    host.report.seeder = i >= scenario_.peers;
    host.rack = host.report.seeder ? (i - scenario_.peers) % scenario_.racks : i % scenario_.racks;
    host.report.rack = host.rack;
    host.report.wants_part = i < scenario_.part_peers();
    host.endpoint = {address_of(i, scenario_.racks > 1 ? host.rack + 1 : 0), kFirstPort};
  }
  plan_faults();
  for (HostIndex i = 0; i < count; ++i) {
    Host& host = hosts_[i];
    const bool slow = host.report.slow;
    const double up = host.report.seeder ? scenario_.seeder_up() : scenario_.up;
    host.up = add_host_link(slow ? scenario_.slow_rate : up);
    host.down = add_host_link(slow ? scenario_.slow_rate : scenario_.down);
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
    events_.push(Time{} + ready + from_seconds(at), EventKind::kArrive, i);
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
    if (sessions_.size() >= kTooManyForCache) fetch_ahead();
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
    case EventKind::kMessage: {
      peer::Message message = in_flight_.take(event.b);
      return on_message(event.a, message);
    }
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
      return on_closed(event.a);
    case EventKind::kSessionTimer:
      return on_session_timer(event.a);
    case EventKind::kDialArrived:
      return on_dial_arrived(event.a);
    case EventKind::kSendStopped:
      if (!is_alive(event.a) || !ends_[event.a].open) return;
      tell_swarm(ends_[event.a].session, &peer::Swarm::on_send_stopped, event.a + 1, event.b);
      return drain(ends_[event.a].session);
    case EventKind::kUnreadable:
      if (!is_alive(event.a)) return;
      sessions_[ends_[event.a].session].verified.reset(event.b);
      tell_swarm(ends_[event.a].session, &peer::Swarm::on_chunk_unreadable, event.a + 1, event.b);
      return drain(ends_[event.a].session);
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
    case EventKind::kStallCheck:
      return on_stall_check(event.a, event.c);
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
      return on_tracker_down();
    case EventKind::kTrackerUp:
      return on_tracker_up();
    case EventKind::kListed:
      return on_listed(scenario_.events[event.a]);
    case EventKind::kCount:
      break;
  }
}

// --- sessions

void World::start_session(SessionIndex index) {
  Session& session = sessions_[index];
  const Host& host = hosts_[session.host];
  P2P_CHECK(host.process && !session.core);
  session.core = std::make_unique<Core>();
  Core& core = *session.core;
  core.life = host.lives;
  core.started = now_;
  Random random = random_.fork(absl::StrCat("host ", index, " life ", core.life));
  peer::PeerBookConfig config;
  config.self = host.process->id;
  config.degree = scenario_.degree;
  config.max_neighbours = scenario_.max_neighbours;
  config.zone = zone_of(session.host);
  core.book = std::make_unique<peer::PeerBook>(config, random.fork("peer book"), now_);
  core.book->set_busy_test([this, &core](peer::ConnectionId connection) {
    return core.swarm && core.swarm->is_busy_with(connection, now_);
  });
  core.book->set_role_query(
      [this, &core] { return core.swarm ? core.swarm->role(now_) : peer::SupplyRole(); });
  if (scenario_.stall_timeout > Duration::zero())
    core.book->set_stall_timeout(scenario_.stall_timeout);
  if (scenario_.origin) {
    if (session.verified.size() == 0)
      session.verified = Bitfield(content_of(index).layout.chunk_count());
    start_turn(index);
  }
  if (session.verified.size() > 0) {
    start_swarm(index, session.verified);
  } else {
    core.manifest = std::make_unique<peer::ManifestFetch>(content_of(index).id);
  }
  start_announcer(index);
  start_stall_checks(index);
  if (scenario_.direct && !session.report.seeds) {
    std::vector<Endpoint> seeders;
    for (HostIndex i = scenario_.peers; i < hosts_.size(); ++i)
      seeders.push_back(hosts_[i].endpoint);
    core.book->on_candidates(seeders, true, now_);
  }
  core.book_dirty = true;
  drain(index);
}

void World::start_swarm(SessionIndex index, Bitfield have) {
  Session& session = sessions_[index];
  Core& core = *session.core;
  Random random = random_.fork(absl::StrCat("swarm ", index, " life ", core.life));
  peer::SwarmConfig config = scenario_.schedule;
  config.prefers_order = scenario_.origin;
  core.window_unit = mean_missing_length(content_of(index).layout, have);
  const auto make = [config, layout = content_of(index).layout, have = std::move(have), random,
                     now = now_, wanted = wanted_by(index), index](peer::Scheduler& scheduler) {
    return std::make_unique<peer::Swarm>(scheduler, index, config, layout, have, random, now,
                                         std::vector<PartialChunk>(), wanted);
  };
  core.swarm = make(hosts_[session.host].process->scheduler);
  if (Tape* tape = tape_of(index)) tape->start(make);
  core.manifest.reset();
  if (core.swarm->is_done()) core.book->set_complete(now_);
  core.book_dirty = true;
  const std::vector<EndIndex> ends = core.ends;
  for (EndIndex end : ends)
    if (ends_[end].joined) enter_swarm(end);
}

void World::drain(SessionIndex index) {
  drain_session(index);
  if (contents_.size() == 1) return;  // spares a cache miss for each event
  const auto& process = hosts_[sessions_[index].host].process;
  while (const auto tag = process ? process->scheduler.poll_woken(now_) : std::nullopt) {
    tell_swarm(static_cast<SessionIndex>(*tag), &peer::Swarm::on_timeout);
    drain_session(static_cast<SessionIndex>(*tag));
  }
}

void World::drain_session(SessionIndex index) {
  Session& session = sessions_[index];
  if (!session.core) return;
  Core& core = *session.core;
  bool again = true;
  while (again) {
    again = false;
    if (core.swarm) {
      while (auto action = core.swarm->poll_action()) {
        if (Tape* tape = tape_of(index)) tape->note(*action);
        if (!tamper_) {
          act(index, *action);
          continue;
        }
        for (peer::SwarmAction& instead : tamper_(session.host, std::move(*action)))
          act(index, instead);
      }
      if (core.turn) again |= drain_turn(index);
    } else if (core.manifest) {
      again |= drain_manifest(index);
    }
    // Without the manifest as well: those around may be waiting for it themselves.
    const peer::Hunger hunger = core.swarm ? core.swarm->hunger() : peer::Hunger::kStarved;
    if (hunger != core.hunger) {
      core.hunger = hunger;
      core.book->set_hunger(hunger, now_);
      core.book_dirty = true;
    }
    if (core.book_dirty) {
      core.book_dirty = false;
      again = drain_book(index) || again;
      announcer_of(core).set_wanted(core.book->wanted(), now_);
      core.announcer->set_starving(core.book->is_starving(), now_);
      tell_progress(index);
    }
    if (core.announcer_dirty) {
      again |= drain_announcer(index);
      core.announcer_dirty = false;
      core.outer_wake = std::min(core.book->next_timeout(), core.announcer->next_timeout());
    }
  }
  Time wake = core.outer_wake;
  if (core.swarm) wake = std::min(wake, core.swarm->next_timeout());
  if (core.manifest) wake = std::min(wake, core.manifest->next_timeout());
  if (core.turn) wake = std::min({wake, core.turn->next_timeout(), core.next_look});
  if (wake >= core.wake_at) return;
  core.wake_at = std::max(wake, now_);
  events_.push(core.wake_at, EventKind::kSessionTimer, index);
}

void World::on_session_timer(SessionIndex index) {
  Session& session = sessions_[index];
  if (!session.core || session.core->wake_at != now_) return;  // of an earlier life, or moved
  Core& core = *session.core;
  core.wake_at = kNever;
  if (core.book->next_timeout() <= now_) {
    core.book->on_timeout(now_);
    core.book_dirty = true;
  }
  if (core.announcer->next_timeout() <= now_) announcer_of(core).on_timeout(now_);
  if (core.swarm) tell_swarm(index, &peer::Swarm::on_timeout);
  if (core.manifest) core.manifest->on_timeout(now_);
  if (core.turn) {
    core.turn->on_timeout(now_);
    look_for_missing(index);
  }
  drain(index);
}

bool World::drain_book(SessionIndex index) {
  bool any = false;
  while (auto action = sessions_[index].core->book->poll_action()) {
    any = true;
    if (auto* call = std::get_if<peer::Dial>(&*action)) {
      dial(index, call->endpoint);
    } else if (auto* close = std::get_if<peer::Close>(&*action)) {
      const auto end = static_cast<EndIndex>(close->connection - 1);
      if (ends_[end].open && !close->known.empty()) send(end, peer::Peers{std::move(close->known)});
      say_bye(end, std::move(close->bye));
    } else if (auto* peers = std::get_if<peer::SendPeers>(&*action)) {
      send(static_cast<EndIndex>(peers->connection - 1), peer::Peers{std::move(peers->endpoints)});
    } else if (const auto* beat = std::get_if<peer::SendHeartbeat>(&*action)) {
      send(static_cast<EndIndex>(beat->connection - 1), beat->heartbeat);
    }
  }
  return any;
}

bool World::drain_manifest(SessionIndex index) {
  bool any = false;
  Core& core = *sessions_[index].core;
  while (core.manifest) {
    auto action = core.manifest->poll_action();
    if (!action) break;
    any = true;
    if (auto* message = std::get_if<peer::SendMessage>(&*action)) {
      send(static_cast<EndIndex>(message->connection - 1), std::move(message->message));
    } else if (auto* disconnect = std::get_if<peer::Disconnect>(&*action)) {
      broken(index, absl::StrCat("a manifest was refused: ", disconnect->bye.text));
    } else {
      if (std::get<peer::ManifestDone>(*action).encoded != content_of(index).manifest)
        broken(index, "another manifest than the seeder's");
      sessions_[index].verified = Bitfield(content_of(index).layout.chunk_count());
      start_swarm(index, sessions_[index].verified);
    }
  }
  return any;
}

void World::act(SessionIndex index, peer::SwarmAction& action) {
  Session& session = sessions_[index];
  note(static_cast<std::uint64_t>(now_.time_since_epoch().count()));
  note((std::uint64_t{index} << 8) + action.index());
  const auto note_chunk = [this](const auto& of) { note(of.connection << 32 | of.chunk); };
  if (auto* message = std::get_if<peer::SendMessage>(&action)) {
    const auto end = static_cast<EndIndex>(message->connection - 1);
    note(end);
    check_sent(end, message->message);
    note_asked(end, message->message);
    send(end, std::move(message->message));
  } else if (auto* receive = std::get_if<peer::ReceiveChunk>(&action)) {
    note_chunk(*receive);
    if (has(index, receive->chunk)) broken(index, "it asked for a chunk that it has");
    expect(static_cast<EndIndex>(receive->connection - 1), receive->chunk);
  } else if (auto* drop = std::get_if<peer::DropChunk>(&action)) {
    note_chunk(*drop);
    drop_expected(static_cast<EndIndex>(drop->connection - 1), drop->chunk);
  } else if (auto* send = std::get_if<peer::SendChunk>(&action)) {
    note_chunk(*send);
    if (!has(index, send->chunk)) broken(index, "it sends a chunk that is not verified");
    begin_send(static_cast<EndIndex>(send->connection - 1), send->chunk);
  } else if (auto* stop = std::get_if<peer::StopSending>(&action)) {
    note_chunk(*stop);
    stop_send(static_cast<EndIndex>(stop->connection - 1), stop->chunk);
  } else if (auto* disconnect = std::get_if<peer::Disconnect>(&action)) {
    const auto end = static_cast<EndIndex>(disconnect->connection - 1);
    note(end);
    const Session& other = sessions_[ends_[end ^ 1].session];
    if (disconnect->bye.reason == peer::ByeReason::kViolation)
      broken(index, absl::StrCat("it says that host ", other.host,
                                 " broke the protocol: ", disconnect->bye.text));
    if (disconnect->ban) {
      if (!lies_at(end ^ 1)) broken(index, "it bans an honest peer");
      if (other.core) session.core->book->ban(id_at(end ^ 1));
    }
    say_bye(end, std::move(disconnect->bye));
  } else if (std::holds_alternative<peer::Completed>(action)) {
    completed(index);
  } else if (const auto* progress = std::get_if<peer::SourceProgress>(&action)) {
    session.core->book->on_source_progress(*progress, now_);
    session.core->book_dirty = true;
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

void World::completed(SessionIndex index) {
  Session& session = sessions_[index];
  if (!has_all_it_wants(index)) broken(index, "it says that it is complete, and is not");
  if (session.report.completed != kNever) return;
  session.report.completed = now_;
  session.core->book->set_complete(now_);
  if (session.core->turn) session.core->turn->on_complete(now_);
  session.core->book_dirty = true;
  tell_progress(index);
  if (--hosts_[session.host].unfinished == 0) on_host_complete(session.host);
}

std::string World::describe_unfinished(std::size_t most) const {
  std::string text;
  for (SessionIndex i = 0; i < sessions_.size() && most > 0; ++i) {
    const Session& session = sessions_[i];
    const HostReport& host = hosts_[session.host].report;
    if (session.report.seeds || session.report.completed != kNever || host.liar) continue;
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
  absl::StrAppend(&text, "; dials ", core.book->dialing(),
                  core.hunger == peer::Hunger::kFed      ? ""
                  : core.hunger == peer::Hunger::kHungry ? "; hungry"
                                                         : "; starved",
                  core.book->has_candidates() ? "" : "; knows nobody else", "\n");
  for (EndIndex end : core.ends) {
    const End& theirs = ends_[end ^ 1];
    absl::StrAppend(&text, "  ", ends_[end].joined ? "neighbour " : "dialled ",
                    session_at(end ^ 1).host, host_at(end ^ 1).report.slow ? " (slow)" : "",
                    " has ", sessions_[theirs.session].verified.count(), ", sends ",
                    theirs.queue.size(), " chunks at ", format_rate(theirs.rate), ", is sent ",
                    ends_[end].queue.size(), ", asked for ", ends_[end].expected.size(), "\n");
  }
  return text;
}

std::vector<HostReport> World::hosts() const {
  std::vector<HostReport> reports;
  for (const Host& host : hosts_) reports.push_back(host.report);
  return reports;
}

}  // namespace p2p::sim
