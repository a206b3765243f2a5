// Connections between hosts, and what is said on them before, beside and after the swarm's own
// messages: as node/swarm/swarm_session.cc does it.
#include <algorithm>
#include <utility>

#include "absl/strings/str_cat.h"
#include "net/connection/connection_limits.h"
#include "tools/lab/sim/world.h"

namespace p2p::sim {
namespace {

// TCP's three packets and the three of the handshake, the last with the Join behind it.
constexpr int kDialLatencies = 5;
// A dial that gets no response sends this many packets before its timeout.
constexpr std::size_t kSynRetries = 3;
// A delay below this part of the latency is ignored.
constexpr int kNegligibleDelays = 8;
constexpr Duration kMinPeersInterval = std::chrono::seconds(5);
// A lost packet is noticed by those behind it, or by a timer; this much later at least.
constexpr int kLateLatencies = 3;
constexpr Duration kLeastLate = std::chrono::milliseconds(2);

}  // namespace

HostIndex World::host_of(const Endpoint& endpoint) const {
  const ByteView bytes = endpoint.address.wire_bytes();
  const HostIndex high = scenario_.racks > 1 ? 0 : HostIndex{bytes[1]} << 16;
  return high | HostIndex{bytes[2]} << 8 | bytes[3];
}

// A rack is a zone.
std::string World::zone_of(HostIndex index) const {
  return scenario_.racks > 1 && scenario_.zones ? absl::StrCat("rack-", hosts_[index].rack) : "";
}

void World::dial(SessionIndex index, const Endpoint& endpoint) {
  Core& core = *sessions_[index].core;
  const auto dialler = static_cast<EndIndex>(ends_.size());
  for (SessionIndex session : {index, session_of(host_of(endpoint), sessions_[index].content)}) {
    End& end = ends_.add();
    end.session = session;
    end.endpoint = endpoint;
  }
  ends_[dialler].open = true;
  ends_[dialler].dialled = true;
  ends_[dialler].life = core.life;
  core.ends.push_back(dialler);
  ++hosts_[sessions_[index].host].connections;
  const Handshake attempt = shake_hands(sessions_[index].host, host_of(endpoint), kDialLatencies);
  if (attempt.succeeds)
    events_.push(now_ + attempt.time, EventKind::kDialArrived, dialler + 1);
  else
    events_.push(now_ + attempt.time, EventKind::kClosed, dialler);
}

LinkId World::add_host_link(double bytes_per_second) {
  const LinkId link = links_.add(bytes_per_second);
  control_.add(link, bytes_per_second);
  return link;
}

Duration World::carry(LinkId link, std::size_t bytes) {
  const auto [delay, starts_metering] = control_.carry(link, bytes, now_);
  if (starts_metering) events_.push(now_ + ControlTraffic::kPeriod, EventKind::kMeterLink, link);
  return delay;
}

void World::on_meter_link(LinkId link) {
  const auto [capacity, is_free] = control_.meter(link, now_);
  links_.set_capacity(link, capacity);
  if (!is_free) events_.push(now_ + ControlTraffic::kPeriod, EventKind::kMeterLink, link);
}

Duration World::transmit(std::optional<HostIndex> from, std::optional<HostIndex> to,
                         std::size_t bytes) {
  const Duration up = from ? carry(hosts_[*from].up, bytes) : Duration{};
  const Duration down = to ? carry(hosts_[*to].down, bytes) : Duration{};
  // Most messages then take just the latency, for which the EventQueue is fastest.
  const Duration delay = std::max(up, down);
  return delay * kNegligibleDelays < scenario_.latency ? Duration{} : delay;
}

World::Handshake World::shake_hands(HostIndex from, std::optional<HostIndex> to, int latencies) {
  const net::ConnectionTimeouts timeouts;
  if (to && hosts_[*to].report.closed) {
    transmit(from, to, kSynRetries * kPacketBytes);
    return {false, timeouts.handshake};
  }

  // Each side waits for its queue twice.
  const Duration queued = transmit(from, to, kDiallerBytes) + transmit(to, from, kListenerBytes);
  const Duration time = latencies * scenario_.latency + 2 * queued;
  if (to) ++hosts_[*to].report.accepted;
  return {time < timeouts.slow_handshake, std::min(time, timeouts.slow_handshake)};
}

bool World::accept(HostIndex index) {
  Host& host = hosts_[index];
  if (host.report.seeder && host.connections >= scenario_.seeder_connections) return false;
  ++host.connections;
  return true;
}

void World::on_dial_arrived(EndIndex index) {
  const EndIndex dialler = index ^ 1;
  if (!ends_[dialler].open || !is_alive(dialler)) return;
  End& end = ends_[index];
  Session& session = sessions_[end.session];
  if (!session.core || host_at(index).endpoint != end.endpoint || !accept(session.host)) {
    events_.push(arrival(dialler), EventKind::kClosed, dialler);
    return;
  }
  end.open = true;
  end.life = session.core->life;
  session.core->ends.push_back(index);
  on_join(index);
  drain(end.session);
}

Time World::arrival(EndIndex to, Duration delay) {
  Time at = now_ + scenario_.latency + delay;
  if (scenario_.queue > Duration::zero()) {
    at += scenario_.queue * (links_.is_full(host_at(to ^ 1).up) + links_.is_full(host_at(to).down));
  }
  if (scenario_.loss > 0 && loss_random_.chance(scenario_.loss))
    at += std::max(kLateLatencies * scenario_.latency, kLeastLate);
  return ends_[to].last_arrival = std::max(at, ends_[to].last_arrival);
}

void World::send(EndIndex from, peer::Message&& message) {
  End& end = ends_[from];
  if (!end.open) return;
  const HostIndex sender = session_at(from).host, receiver = session_at(from ^ 1).host;
  std::size_t bytes = wire_bytes(message);
  if (std::exchange(end.last_sent, now_) != now_) {
    bytes += kPacketBytes;
    transmit(receiver, sender, kPacketBytes);
  }
  events_.push(arrival(from ^ 1, transmit(sender, receiver, bytes)), EventKind::kMessage, from ^ 1,
               in_flight_.put(std::move(message)));
}

// What is advertised is verified.
void World::check_sent(EndIndex index, const peer::Message& message) {
  const SessionIndex session = ends_[index].session;
  note(message.index());
  if (const auto* have = std::get_if<peer::Have>(&message)) {
    for (ChunkIndex chunk : have->chunks) {
      note(chunk);
      if (!has(session, chunk)) broken(session, absl::StrCat("it tells of chunk ", chunk));
    }
    note(have->load);
  } else if (const auto* chunks = std::get_if<peer::Chunks>(&message)) {
    const Bitfield& verified = sessions_[session].verified;
    note(chunks->have.count());
    if (chunks->have.size() != verified.size() || chunks->have.has_any_not_in(verified))
      broken(session, "it tells of chunks it has not");
  } else if (const auto* give = std::get_if<peer::Give>(&message)) {
    note(give->chunk);
    note(give->load);
    if (!has(session, give->chunk)) broken(session, absl::StrCat("it gives chunk ", give->chunk));
  } else if (const auto* request = std::get_if<peer::Request>(&message)) {
    note(request->chunk);
    if (has(session, request->chunk))
      broken(session, absl::StrCat("it requests chunk ", request->chunk, ", which it has"));
  } else if (const auto* cancel = std::get_if<peer::Cancel>(&message)) {
    note(cancel->chunk);
  } else if (const auto* reject = std::get_if<peer::Reject>(&message)) {
    note(reject->chunk);
    note(static_cast<std::uint64_t>(reject->reason));
  } else if (const auto* lost = std::get_if<peer::Lost>(&message)) {
    for (ChunkIndex chunk : lost->chunks) note(chunk);
  }
}

void World::on_message(EndIndex index, peer::Message& message) {
  End& end = ends_[index];
  if (!end.open || !is_alive(index)) return;
  Core& core = *sessions_[end.session].core;
  if (const auto* heartbeat = std::get_if<peer::Heartbeat>(&message)) {
    core.book->on_heartbeat(index + 1, *heartbeat, now_);
    core.book_dirty = true;
    if (core.swarm) tell_swarm(end.session, &peer::Swarm::on_message, index + 1, message);
  } else if (end.joined && core.swarm && message.index() != 0 &&
             !std::holds_alternative<peer::Bye>(message) &&
             !std::holds_alternative<peer::Peers>(message) &&
             !std::holds_alternative<peer::ManifestRequest>(message) &&
             !std::holds_alternative<peer::ManifestPart>(message)) {
    note_answer(index, message);
    tell_swarm(end.session, &peer::Swarm::on_message, index + 1, message);
    const auto* have = std::get_if<peer::Have>(&message);
    if (core.turn && have != nullptr && !have->chunks.empty()) core.turn->on_progress(now_);
    if (const auto* source = std::get_if<peer::Source>(&message))
      core.turn->on_source(index + 1, *source, now_);
  } else if (const auto* bye = std::get_if<peer::Bye>(&message)) {
    on_bye(index, *bye);
  } else if (std::holds_alternative<peer::Join>(message)) {
    on_join(index);
  } else if (const auto* peers = std::get_if<peer::Peers>(&message)) {
    if (now_ >= end.next_peers) core.book->on_candidates(peers->endpoints, false, now_);
    end.next_peers = now_ + kMinPeersInterval;
    core.book_dirty = true;
  } else if (!end.joined) {
    broken(end.session, "it got a message before Join");
  } else if (const auto* request = std::get_if<peer::ManifestRequest>(&message)) {
    peer::ManifestPart part;
    if (core.swarm) {
      const Bytes& manifest = content_of(end.session).manifest;
      part.total_bytes = static_cast<std::uint32_t>(manifest.size());
      part.offset = request->offset;
      const std::size_t bytes =
          std::min(manifest.size() - request->offset, peer::kMaxManifestPartBytes);
      part.data.assign(manifest.begin() + request->offset,
                       manifest.begin() + static_cast<std::ptrdiff_t>(request->offset + bytes));
    }
    send(index, std::move(part));
  } else if (const auto* part = std::get_if<peer::ManifestPart>(&message)) {
    if (core.manifest) core.manifest->on_part(index + 1, *part, now_);
  } else if (auto* chunks = std::get_if<peer::Chunks>(&message)) {
    if (end.early) broken(end.session, "it got Chunks twice");
    end.early = std::move(*chunks);
    core.manifest->on_has_manifest(index + 1, now_);
  } else {
    broken(end.session, "it got a chunk message and has sent no Chunks");
  }
  drain(ends_[index].session);
}

// The other side has said Join.
void World::on_join(EndIndex index) {
  End& end = ends_[index];
  Core& core = *sessions_[end.session].core;
  const HostIndex other = session_at(index ^ 1).host;
  if (!end.dialled) send(index, peer::Join{});
  core.book_dirty = true;
  std::optional<Endpoint> dialled;
  Endpoint listens = end.endpoint;
  if (end.dialled)
    dialled = end.endpoint;
  else
    listens = hosts_[other].endpoint;
  // Whoever dialled is alive, or has been a latency ago.
  const PeerId peer = id_at(index ^ 1);
  if (!core.book->on_joined(index + 1, peer, dialled, listens, zone_of(other), now_)) return;
  end.joined = true;
  check_cap(end.session, "neighbours", core.book->neighbours(), scenario_.max_neighbours);
  if (core.swarm)
    enter_swarm(index);
  else
    core.manifest->on_connected(index + 1, now_);
}

void World::enter_swarm(EndIndex index) {
  End& end = ends_[index];
  const PeerId other = id_at(index ^ 1);
  tell_swarm(end.session, &peer::Swarm::on_connected, index + 1, other);
  if (const auto early = std::exchange(end.early, std::nullopt))
    tell_swarm(end.session, &peer::Swarm::on_message, index + 1, peer::Message(*early));
  Core& core = *sessions_[end.session].core;
  if (core.turn) core.turn->on_connected(index + 1, other, now_);
}

void World::on_bye(EndIndex index, const peer::Bye& bye) {
  if (bye.reason == peer::ByeReason::kFull)
    sessions_[ends_[index].session].core->book->on_full(index + 1, bye, now_);
  part(index, bye.reason == peer::ByeReason::kSelf);
  close_end(index);
}

// Tells the cores that it is over: with a neighbour, or with an attempt to make one (then
// `for_good`: there is no use in another).
void World::part(EndIndex index, bool for_good) {
  End& end = ends_[index];
  Core& core = *sessions_[end.session].core;
  core.book_dirty = true;
  if (!std::exchange(end.joined, false)) {
    if (end.dialled) core.book->on_dial_failed(end.endpoint, for_good, now_);
    return;
  }
  core.book->on_disconnected(index + 1, now_);
  if (core.turn) core.turn->on_disconnected(index + 1, now_);
  if (core.swarm)
    tell_swarm(end.session, &peer::Swarm::on_disconnected, index + 1);
  else
    core.manifest->on_disconnected(index + 1, now_);
}

void World::say_bye(EndIndex index, peer::Bye bye) {
  if (!ends_[index].open) return;
  part(index, true);
  send(index, std::move(bye));
  close_end(index);
}

void World::shut(EndIndex index) {
  End& end = ends_[index];
  end.open = false;
  --hosts_[sessions_[end.session].host].connections;
  forget_asked(index);
  drop_queue(index);
  std::erase(sessions_[end.session].core->ends, index);
}

// The other side hears of it when what was said before has arrived.
void World::close_end(EndIndex index) {
  if (!ends_[index].open) return;
  shut(index);
  events_.push(arrival(index ^ 1), EventKind::kClosed, index ^ 1);
}

void World::on_closed(EndIndex index) {
  if (!ends_[index].open || !is_alive(index)) return;
  part(index, false);
  shut(index);
  drain(ends_[index].session);
}

}  // namespace p2p::sim
