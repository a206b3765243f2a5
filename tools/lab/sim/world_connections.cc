// Connections between hosts, and the messages on them.
#include <algorithm>
#include <utility>

#include "absl/strings/str_cat.h"
#include "net/connection/connection_limits.h"
#include "tools/lab/sim/world.h"

namespace p2p::sim {
namespace {

// Until the dialler has finished TCP's handshake and ours.
constexpr int kDialLatencies = 4;
// A dial that gets no response sends this many packets before its timeout.
constexpr std::size_t kSynRetries = 3;
// A delay below this part of the latency is ignored.
constexpr int kNegligibleDelays = 8;
// A lost packet is noticed by those behind it, or by a timer; this much later at least.
constexpr int kLateLatencies = 3;
constexpr Duration kLeastLate = std::chrono::milliseconds(2);

}  // namespace

void World::dial(SessionIndex index, const peer::Dial& call) {
  const Endpoint& endpoint = call.endpoint;
  const HostIndex from = sessions_[index].host;
  const Route to = route(from, endpoint.address);
  Core& core = *sessions_[index].core;
  const auto dialler = static_cast<EndIndex>(ends_.size());
  for (SessionIndex session : {index, session_of(to.host, sessions_[index].content)}) {
    End& end = ends_.add();
    end.session = session;
    end.endpoint = endpoint;
    end.network = to.network;
  }
  ends_[dialler].open = true;
  ends_[dialler].life = core.life;
  core.ends.push_back(dialler);
  core.session.on_dialling(dialler + 1, call, now_);
  ++hosts_[from].connections;
  const Handshake attempt = shake_hands(from, to.host, kDialLatencies, to.network, to.is_reachable);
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
                         std::size_t bytes, Network network) {
  const Duration up = from ? carry(hosts_[*from].on(network).up, bytes) : Duration{};
  const Duration down = to ? carry(hosts_[*to].on(network).down, bytes) : Duration{};
  // Most messages then take just the latency, for which the EventQueue is fastest.
  const Duration delay = std::max(up, down);
  return delay * kNegligibleDelays < scenario_.latency ? Duration{} : delay;
}

World::Handshake World::shake_hands(HostIndex from, std::optional<HostIndex> to, int latencies,
                                    Network network, bool is_reachable) {
  const net::ConnectionTimeouts timeouts;
  if (!is_reachable || (to && hosts_[*to].report.closed) || passable_from(from, to) > now_) {
    transmit(from, is_reachable ? to : std::nullopt, kSynRetries * kPacketBytes);
    return {false, timeouts.handshake};
  }

  // Each side waits for its queue twice.
  const Duration queued =
      transmit(from, to, kDiallerBytes, network) + transmit(to, from, kListenerBytes, network);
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
  if (!session.core || host_at(index).endpoint.port != end.endpoint.port)
    return on_closed(dialler, peer::CloseCause::kLost);
  if (!accept(session.host)) return on_closed(dialler, peer::CloseCause::kBusy);

  end.open = true;
  end.life = session.core->life;
  session.core->ends.push_back(index);
  for (const EndIndex side : {index, dialler}) {
    const IpAddress seen =
        address_seen(session_at(side ^ 1).host, session_at(side).host, end.network);
    ends_[side].peer = host_at(side ^ 1).process->self;
    core_at(side).on_opened(side + 1, {ends_[side].peer, seen, content_of(end.session).swarm},
                            now_);
    drain(ends_[side].session);
  }
}

Time World::arrival(EndIndex to, Duration delay) {
  const Time leaves =
      has_outage_ ? passable_from(session_at(to).host, session_at(to ^ 1).host) : now_;
  if (leaves > now_ + net::kMinDeadPathSilence) {
    // The sender gives the path up, and the other side learns that when packets pass again.
    events_.push(now_ + net::kMinDeadPathSilence, EventKind::kClosed, to ^ 1);
    events_.push(leaves, EventKind::kClosed, to);
  }
  Time at = leaves + scenario_.latency + delay;
  if (scenario_.queue > Duration::zero()) {
    at += scenario_.queue * (links_.is_full(host_at(to ^ 1).on(ends_[to].network).up) +
                             links_.is_full(host_at(to).on(ends_[to].network).down));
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
    if (!is_cut(from)) transmit(receiver, sender, kPacketBytes, end.network);
  }
  events_.push(arrival(from ^ 1, transmit(sender, receiver, bytes, end.network)),
               EventKind::kMessage, from ^ 1, in_flight_.put(std::move(message)));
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

void World::deliver(EndIndex to, const peer::Message& message) {
  if (!ends_[to].open || !is_alive(to)) return;
  note_answer(to, message);
  core_at(to).on_message(to + 1, message, now_);
  drain(ends_[to].session);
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

void World::on_closed(EndIndex index, peer::CloseCause cause) {
  if (!ends_[index].open || !is_alive(index)) return;
  core_at(index).on_closed(index + 1, cause, now_);
  shut(index);
  drain(ends_[index].session);
}

}  // namespace p2p::sim
