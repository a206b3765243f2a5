// Drives each peer::Session, as node::SwarmSession and engine::Download do, and checks its actions.
#include <algorithm>
#include <utility>

#include "absl/strings/str_cat.h"
#include "engine/download/stall_detector.h"
#include "tools/lab/sim/world.h"

namespace p2p::sim {
namespace {

// As a Download's.
constexpr Duration kTickInterval = std::chrono::milliseconds(100);

// A request may leave the choice of the chunk to the giver, so a window can count only mean
// lengths.
std::uint32_t mean_missing_length(const Layout& layout, const Bitfield& have) {
  if (!layout.cuts || have.all()) return layout.chunk_bytes;
  const std::uint64_t missing = layout.total_bytes - bytes_of_chunks(layout, have);
  return static_cast<std::uint32_t>(missing / (have.size() - have.count()));
}

EndIndex end_of(peer::ConnectionId connection) { return static_cast<EndIndex>(connection - 1); }

}  // namespace

void World::launch(SessionIndex index) {
  Session& session = sessions_[index];
  const Host& host = hosts_[session.host];
  P2P_CHECK(host.process && !session.core);
  peer::SessionConfig config{.content = content_of(index).id,
                             .listen_port = host.endpoint.port,
                             .zone = zone_of(session.host),
                             .schedule = scenario_.schedule,
                             .may_ramp = !scenario_.origin && !session.report.seeds};
  if (host.has_second_network)
    config.addresses = {host.endpoint,
                        {address_of(session.host, Network::kSecond), host.endpoint.port}};
  config.schedule.prefers_order = scenario_.origin;
  if (scenario_.origin) config.may_read_origin = !host.report.liar;
  session.core = std::make_unique<Core>(
      *host.process, index, std::move(config),
      random_.fork(absl::StrCat("host ", index, " life ", host.lives)), host.lives, now_);

  hosts_[session.host].report.source_sent_at_arrival = source_sent();

  Core& core = *session.core;
  core.stalls = std::make_shared<engine::StallDetector>(peer::kSilentSourceTimeout, now_);
  if (scenario_.stall_timeout > Duration::zero())
    core.session.set_stall_timeout(scenario_.stall_timeout);
  if (session.content < scenario_.background)
    core.session.set_priority(peer::Priority::kBackground);
  if (scenario_.origin || session.verified.size() > 0) open_content(index);
  start_announcer(index);
  if (scenario_.direct && !session.report.seeds) core.session.add_seeders(seeder_endpoints(), now_);
  if (!has_all_it_wants(index))
    events_.push(now_ + kTickInterval, EventKind::kTick, index, 0, core.life);
  drain(index);
}

// The manifest is here.
void World::open_content(SessionIndex index) {
  Session& session = sessions_[index];
  Core& core = *session.core;
  const Layout& layout = content_of(index).layout;
  if (session.verified.size() == 0) session.verified = Bitfield(layout.chunk_count());
  core.window_unit = mean_missing_length(layout, session.verified);

  if (layout.total_bytes > peer::kMaxRampBytes) core.session.end_ramp(now_);
  core.session.start(layout, session.verified, {}, wanted_by(index), now_);
  if (scenario_.origin) core.session.set_helping(!hosts_[session.host].report.liar);
}

void World::drain(SessionIndex index) {
  carry_out_actions(index);
  if (contents_.size() == 1) return;  // spares a cache miss for each event
  const auto& process = hosts_[sessions_[index].host].process;
  while (const auto tag = process ? process->scheduler.poll_woken(now_) : std::nullopt) {
    sessions_[*tag].core->session.on_woken(now_);
    carry_out_actions(static_cast<SessionIndex>(*tag));
  }
}

void World::carry_out_actions(SessionIndex index) {
  Session& session = sessions_[index];
  if (!session.core) return;
  Core& core = *session.core;
  while (auto action = core.session.poll_action(now_)) {
    if (!tamper_) {
      act(index, *action);
      continue;
    }
    for (peer::SessionAction& instead : tamper_(session.host, std::move(*action)))
      act(index, instead);
  }

  const Time wake = std::min(core.session.next_timeout(), core.announcer_wake_at);
  if (wake >= core.wake_at) return;
  core.wake_at = std::max(wake, now_);
  events_.push(core.wake_at, EventKind::kSessionTimer, index);
}

void World::on_wake(SessionIndex index) {
  Core* const core = sessions_[index].core.get();
  if (core == nullptr || core->wake_at != now_) return;  // of an earlier life, or moved
  core->wake_at = kNever;
  core->session.on_timeout(now_);
  if (core->announcer_wake_at <= now_) {
    refresh_announcer(index);
    core->announcer->on_timeout(now_);
    drain_announcer(index);
  }
  drain(index);
}

void World::on_tick(SessionIndex index, std::uint32_t life) {
  const Session& session = sessions_[index];
  if (!session.core || session.core->life != life || session.report.completed != kNever) return;
  Core& core = *session.core;
  refresh_announcer(index);
  drain(index);
  if (scenario_.origin) read_origin(index);

  const auto phase = core.session.running() ? engine::Phase::kTransfer : engine::Phase::kManifest;
  core.stalls->observe(engine::observe_session(core.session, phase, now_), now_);
  // A fetch does not give up before it has tried its origin, which never fails here.
  const bool may_give_up = !scenario_.origin && !hosts_[session.host].report.liar;
  if (may_give_up && core.stalls->verdict(scenario_.stall_timeout, core.started, false))
    return give_up(index);
  events_.push(now_ + kTickInterval, EventKind::kTick, index, 0, life);
}

void World::give_up(SessionIndex index) {
  const HostIndex host = sessions_[index].host;
  if (!is_data_lost(index) && gave_up_++ == 0)
    first_to_give_up_ =
        absl::StrCat("at ", to_seconds(now_.time_since_epoch()), " s: ", describe_session(index));
  --unfinished_;
  hosts_[host].report.killed = false;  // so that it is not restarted
  leave(host);
}

// Whether the seeders have left, and a chunk that the session wants is on no honest host.
bool World::is_data_lost(SessionIndex index) const {
  if (!scenario_.seeders_leave) return false;
  Bitfield lost = wanted_by(index);
  if (lost.size() == 0) lost = Bitfield(content_of(index).layout.chunk_count(), true);
  for (HostIndex host = 0; host < hosts_.size(); ++host) {
    const Session& holder = sessions_[session_of(host, sessions_[index].content)];
    if (holder.core && holder.verified.size() > 0 && !hosts_[host].report.liar)
      lost -= holder.verified;
  }
  return !lost.none();
}

void World::act(SessionIndex index, peer::SessionAction& action) {
  note(static_cast<std::uint64_t>(now_.time_since_epoch().count()));
  note((std::uint64_t{index} << 8) + action.index());
  const auto note_chunk = [this](const auto& of) { note(of.connection << 32 | of.chunk); };

  if (auto* message = std::get_if<peer::SendMessage>(&action)) {
    const EndIndex end = end_of(message->connection);
    note(end);
    check_sent(end, message->message);
    note_asked(end, message->message);
    send(end, std::move(message->message));
  } else if (const auto* receive = std::get_if<peer::ReceiveChunk>(&action)) {
    note_chunk(*receive);
    if (has(index, receive->chunk)) broken(index, "it asked for a chunk that it has");
    expect(end_of(receive->connection), receive->chunk);
  } else if (const auto* drop = std::get_if<peer::DropChunk>(&action)) {
    note_chunk(*drop);
    drop_expected(end_of(drop->connection), drop->chunk);
  } else if (const auto* give = std::get_if<peer::SendChunk>(&action)) {
    note_chunk(*give);
    if (!has(index, give->chunk)) broken(index, "it sends a chunk that is not verified");
    begin_send(end_of(give->connection), give->chunk);
  } else if (const auto* stop = std::get_if<peer::StopSending>(&action)) {
    note_chunk(*stop);
    stop_send(end_of(stop->connection), stop->chunk);
  } else if (const auto* call = std::get_if<peer::Dial>(&action)) {
    dial(index, *call);
  } else if (std::holds_alternative<peer::Joined>(action)) {
    check_cap(index, "neighbours", sessions_[index].core->session.neighbours(),
              std::max(scenario_.tuning.max_neighbours, scenario_.tuning.most_places));
  } else if (const auto* serve = std::get_if<peer::Serve>(&action)) {
    send_manifest(end_of(serve->connection),
                  std::get<peer::ManifestRequest>(serve->request).offset);
  } else if (auto* disconnect = std::get_if<peer::Disconnect>(&action)) {
    const EndIndex end = end_of(disconnect->connection);
    note(end);
    check_bye(end, disconnect->bye);
    send(end, std::move(disconnect->bye));
    close_end(end);
  } else if (const auto* close = std::get_if<peer::Close>(&action)) {
    close_end(end_of(close->connection));
  } else if (const auto* manifest = std::get_if<peer::ManifestDone>(&action)) {
    if (manifest->encoded != content_of(index).manifest)
      broken(index, "another manifest than the seeder's");
    open_content(index);
  } else if (std::holds_alternative<peer::StartReading>(action)) {
    read_origin(index);
  } else if (std::holds_alternative<peer::StopReading>(action)) {
    end_reading(index);
  } else if (std::holds_alternative<peer::Completed>(action)) {
    completed(index);
  }
}

void World::send_manifest(EndIndex end, std::uint32_t offset) {
  peer::ManifestPart part;
  if (core_at(end).running()) {
    const ByteView manifest = content_of(ends_[end].session).manifest;
    const ByteView data =
        manifest.subspan(offset, std::min(manifest.size() - offset, peer::kMaxManifestPartBytes));
    part = {static_cast<std::uint32_t>(manifest.size()), offset, {data.begin(), data.end()}};
  }
  send(end, std::move(part));
}

void World::check_bye(EndIndex end, const peer::Bye& bye) const {
  if (bye.reason == peer::ByeReason::kViolation)
    broken(ends_[end].session, absl::StrCat("it says that host ", session_at(end ^ 1).host,
                                            " broke the protocol: ", bye.text));
  if (bye.reason == peer::ByeReason::kBanned && !lies_at(end ^ 1))
    broken(ends_[end].session, "it bans an honest peer");
}

void World::completed(SessionIndex index) {
  Session& session = sessions_[index];
  if (!has_all_it_wants(index)) broken(index, "it says that it is complete, and is not");
  if (session.report.completed != kNever) return;
  session.report.completed = now_;
  if (scenario_.is_calm()) check_wait(index);
  end_reading(index);
  refresh_announcer(index);
  if (--hosts_[session.host].unfinished == 0) on_host_complete(session.host);
}

}  // namespace p2p::sim
