// The content of a Session: its manifest, chunks and origin, and the actions of its cores.
#include "peer/session.h"

#include <algorithm>
#include <utility>

namespace p2p::peer {
namespace {

// Between two looks for chunks of a blob that neither this host nor a neighbour has.
constexpr Duration kLookInterval = std::chrono::milliseconds(200);

}  // namespace

Session::Session(HostState& host, SwarmTag tag, SessionConfig config, Random random, Time now)
    : host_(host),
      tag_(tag),
      config_(std::move(config)),
      random_(random),
      addresses_(connections_, supply_, host.scheduler.tuning().max_addresses,
                 random.fork("addresses")),
      admission_(host.self, host.scheduler.tuning(), connections_, random.fork("admission")),
      dialler_(host, connections_, addresses_, admission_, supply_, !config_.zone.empty(),
               config_.may_ramp && host.burst.on_start(now) ? DialRamp(now) : DialRamp(), now),
      manifest_fetch_(config_.content, !config_.may_read_origin, config_.memory_bytes) {
  if (!config_.may_read_origin) return;
  turn_.emplace(host.self, *config_.may_read_origin, now);
  if (host.are_peers_missing) turn_->expect_no_source(now);
}

void Session::start(const Layout& layout, Bitfield have, std::vector<PartialChunk> partial,
                    Bitfield wanted, Time now) {
  chunk_bytes_ = layout.usual_length();
  swarm_.emplace(host_.scheduler, tag_, config_.schedule, layout, std::move(have),
                 random_.fork("swarm"), now, std::move(partial), std::move(wanted));
  if (turn_)
    leases_ = std::make_unique<OriginLeases>(layout,
                                             [this](ChunkIndex from) { return next_unread(from); });
  swarm_->set_priority(priority_);
  swarm_->set_reading(reading_, now, only_reading_);
  if (!repeat_candidates_.none()) swarm_->hold(std::exchange(repeat_candidates_, {}), {}, now);
  if (swarm_->is_done()) on_done(now);

  for (PeerConnection* neighbour : connections_.neighbours()) enter_swarm(*neighbour, now);
}

void Session::on_done(Time now) {
  dialler_.set_complete(now);
  if (swarm_->complete()) repeats_.set_complete(swarm_->stats().misfit_chunks > 0);
  if (turn_) turn_->on_complete(now);
}

void Session::set_reading(std::vector<ChunkIndex> from, bool only, Time now) {
  reading_ = std::move(from);
  only_reading_ = only;
  if (swarm_) swarm_->set_reading(reading_, now, only);
}

void Session::set_priority(Priority priority) {
  priority_ = priority;
  if (swarm_) swarm_->set_priority(priority);
}

// --- neighbours in the cores

// The manifest was requested already from a peer that this host has dialled.
void Session::enter_cores(PeerConnection& connection, Time now) {
  if (outline_fetch_) outline_fetch_->on_connected(connection.id, now);
  if (swarm_)
    enter_swarm(connection, now);
  else if (!connection.is_outbound)
    manifest_fetch_.on_connected(connection.id, now);
}

void Session::enter_swarm(PeerConnection& connection, Time now) {
  const ConnectionId id = connection.id;
  swarm_->on_connected(id, connection.remote.peer, now);
  if (connection.scope == Scope::kLocal) swarm_->set_local(id);
  if (connection.is_fast) swarm_->set_fast(id);
  if (connection.stage == Stage::kExtra)
    return swarm_->set_use(
        id, connection.is_outbound ? ConnectionUse::kDialledExtra : ConnectionUse::kAcceptedExtra);

  if (auto early = std::exchange(connection.early_chunks, std::nullopt))
    on_chunk_message(connection, *std::move(early), now);
  if (!turn_) return;
  host_.are_peers_missing = false;
  turn_->on_connected(id, connection.remote.peer, now);
}

void Session::leave_cores(const PeerConnection& connection, Time now) {
  const ConnectionId id = connection.id;
  if (!swarm_) manifest_fetch_.on_disconnected(id, now);
  if (!connection.has_joined()) return;

  repeats_.on_disconnected(id, now);
  if (outline_fetch_) outline_fetch_->on_disconnected(id, now);
  if (swarm_) swarm_->on_disconnected(id, now);
  if (turn_) turn_->on_disconnected(id, now);
  if (leases_) leases_->on_disconnected(id);
}

// --- messages

void Session::on_content_message(PeerConnection& from, const Message& message, Time now) {
  const ConnectionId id = from.id;
  std::visit(
      [&]<typename T>(const T& each) {
        if constexpr (std::is_constructible_v<decltype(Serve::request), T>) {
          actions_.emplace_back(Serve{id, each});
        } else if constexpr (std::is_same_v<T, ManifestPart>) {
          manifest_bytes_ += each.data.size();
          if (!swarm_) manifest_fetch_.on_part(id, each, now);
        } else if constexpr (std::is_same_v<T, OutlinePart>) {
          outline_bytes_ += each.data.size();
          if (outline_fetch_) outline_fetch_->on_part(id, each, now);
        } else if constexpr (std::is_same_v<T, DetailPart>) {
          outline_bytes_ += each.data.size();
          if (outline_fetch_) outline_fetch_->on_detail(id, each, now);
        } else if constexpr (std::is_same_v<T, PrefixVerdict>) {
          if (outline_fetch_) outline_fetch_->on_verdict(id, each);
        } else if constexpr (!std::is_same_v<T, Prefixes>) {  // the driver keeps those
          swarm_ ? on_chunk_message(from, message, now) : on_early_message(from, message, now);
        }
      },
      message);
}

// A neighbour may send only its Chunks until this host has sent its own.
void Session::on_early_message(PeerConnection& from, const Message& message, Time now) {
  if (std::holds_alternative<Source>(message)) return;  // it is repeated
  const auto* const chunks = std::get_if<Chunks>(&message);
  if (chunks == nullptr)
    return disconnect(from.id,
                      {ByeReason::kViolation, "chunk message to a peer that sent no Chunks"}, now);
  if (from.early_chunks)
    return disconnect(from.id, {ByeReason::kViolation, "duplicate Chunks message"}, now);

  from.early_chunks = *chunks;
  manifest_fetch_.on_has_manifest(from.id, now);
}

void Session::on_chunk_message(const PeerConnection& from, const Message& message, Time now) {
  const ConnectionId id = from.id;
  swarm_->on_message(id, message, now);
  if (from.stage == Stage::kExtra) return;

  if (const auto* chunks = std::get_if<Chunks>(&message))
    repeats_.on_ready(id, chunks->have.all(), now);
  else if (std::holds_alternative<RepeatsRequest>(message))
    repeats_.on_request(id);
  else if (const auto* repeats = std::get_if<Repeats>(&message))
    repeats_.on_response(id, *repeats, now);
  if (!turn_) return;

  if (const auto* have = std::get_if<Have>(&message)) {
    if (!have->chunks.empty()) turn_->on_progress(now);
  } else if (const auto* lease = std::get_if<Lease>(&message)) {
    leases_->on_lease(id, *lease);
  } else if (std::holds_alternative<LeaseRequest>(message)) {
    leases_->on_request(id);
  } else if (const auto* source = std::get_if<Source>(&message)) {
    if (source->peer == from.remote.peer) leases_->on_source(id);
    turn_->on_source(id, *source, now);
  }
}

// --- chunks

void Session::on_data(ConnectionId id, ChunkIndex chunk, std::uint32_t bytes, DataKind kind,
                      Time now) {
  received_bytes_ += bytes;
  if (kind == DataKind::kLast) swarm_->set_unwritten(++unwritten_);
  PeerConnection* const connection = connections_.find(id);
  if (connection == nullptr) return;

  const bool is_extra = connection->stage == Stage::kExtra;
  (is_extra ? connections_.find(extras_.first_of(id)) : connection)->received_bytes += bytes;
  extras_.on_data(id, now);
  if (kind == DataKind::kDropped)
    swarm_->on_dropped_data(id, chunk, bytes, now);
  else
    swarm_->on_data(id, chunk, bytes, now);
  steer_extras(now);
}

void Session::on_verdict(ConnectionId id, ChunkIndex chunk, Verdict verdict, Time now) {
  swarm_->set_unwritten(--unwritten_);
  if (verdict == Verdict::kMisfit) {
    swarm_->on_chunk_misfit(id, chunk, now);
  } else if (verdict == Verdict::kVerified && config_.keeps_chunks) {
    swarm_->on_chunk_verified(id, chunk, now);
    if (turn_) turn_->on_progress(now);
  } else if (verdict == Verdict::kVerified) {
    std::erase(reading_, chunk);
    swarm_->on_chunk_passed_on(id, chunk, reading_, now);
  }

  if (const PeerConnection* const first = connections_.find(extras_.first_of(id));
      first != nullptr && extra_limits_.may_dial)
    change_extras(paths_.on_chunk(*first, id, *swarm_, now), now);
  steer_extras(now);
}

void Session::on_corrupt(ConnectionId id, const PeerId& sender, ChunkIndex chunk, Time now) {
  swarm_->set_unwritten(--unwritten_);
  if (connections_.find(id) != nullptr) return swarm_->on_chunk_corrupt(id, chunk, now);

  // The sender must not escape its ban by leaving first.
  ban(sender, now);
  actions_.emplace_back(Report{id, sender, Problem::kCorruptChunk, chunk});
}

void Session::on_send_ended(ConnectionId id, ChunkIndex chunk, SendResult result, Time now) {
  if (result == SendResult::kStopped) return swarm_->on_send_stopped(id, chunk, now);
  if (result == SendResult::kUnreadable) return swarm_->on_chunk_unreadable(id, chunk, now);

  swarm_->on_chunk_sent(id, chunk, now);
  if (!extra_limits_.may_accept && extras_.contains(id))
    disconnect(id, {ByeReason::kFull, "no extra connection"}, now);
}

// --- the origin

void Session::on_alone(Time now) {
  is_alone_ = true;
  turn_->on_alone(now);
}

void Session::on_chunk_read(ChunkIndex chunk, Time now) {
  turn_->on_progress(now);
  swarm_->on_chunk_verified(0, chunk, now);
}

void Session::on_reading_failed(Time now) {
  set_filling(false, now);
  turn_->on_failed(now);
}

void Session::set_filling(bool reads, Time now) {
  swarm_->set_filling(reads, now);
  leases_->set_reading(reads);
}

ChunkIndex Session::next_unread(ChunkIndex from) const {
  return swarm_->next_nowhere(from).value_or(swarm_->have().size());
}

bool Session::advance_origin(Time now) {
  if (!leases_) return false;
  if (now >= next_look_) {
    next_look_ = swarm_->is_done() ? kNever : now + kLookInterval;
    turn_->set_missing(!swarm_->is_done() && swarm_->next_nowhere(0).has_value(), now);
    leases_->update();
  }
  if (!swarm_->complete()) turn_->on_incomplete();
  if (take_action_of(*turn_, now)) return true;

  auto lease = leases_->poll_message();
  if (lease) actions_.emplace_back(*std::move(lease));
  return !actions_.empty();
}

// --- older versions and identical files

void Session::fetch_outline(std::uint64_t total_bytes, ByteRuns ranges, Duration timeout,
                            Time now) {
  outline_fetch_.emplace(total_bytes, timeout, now, std::move(ranges));
  for (const PeerConnection* neighbour : connections_.neighbours())
    outline_fetch_->on_connected(neighbour->id, now);
}

void Session::fetch_repeats(Bitfield candidates, Duration timeout, Time now) {
  repeat_candidates_ = std::move(candidates);
  repeats_.want(timeout, now);
}

void Session::on_chunk_composed(ChunkIndex chunk, bool fits, Time now) {
  fits ? swarm_->on_chunk_verified(0, chunk, now) : swarm_->on_chunk_misfit(0, chunk, now);
}

// --- output

std::optional<SessionAction> Session::poll_action(Time now) {
  while (next_action_ == actions_.size()) {
    actions_.clear();
    next_action_ = 0;
    if (is_stopped_ || !advance(now)) return std::nullopt;
  }
  return std::move(actions_[next_action_++]);
}

// It takes one action at a time, since the driver's handling of that may change what follows.
bool Session::advance(Time now) {
  if (swarm_ && take_action_of(*swarm_, now)) return true;
  dialler_.set_hunger(hunger(), now);
  return advance_origin(now) || dial(now) || (!swarm_ && take_action_of(manifest_fetch_, now)) ||
         (outline_fetch_ && take_action_of(*outline_fetch_, now)) || take_action_of(repeats_, now);
}

bool Session::take_action_of(auto& core, Time now) {
  auto action = core.poll_action();
  if (!action) return false;
  std::visit([&](auto& each) { act(std::move(each), now); }, *action);
  return true;
}

void Session::act(Disconnect action, Time now) {
  const PeerConnection* const connection = connections_.find(action.connection);
  if (connection == nullptr) return;
  const PeerId peer = connection->remote.peer;
  disconnect(action.connection, std::move(action.bye), now);
  if (action.ban) ban(peer, now);
}

void Session::act(Completed action, Time now) {
  on_done(now);
  actions_.emplace_back(action);
}

void Session::act(SourceProgress action, Time now) {
  if (action.connection == 0) {
    // Neighbours must not keep sparing each other once the uplink is full.
    if (!swarm_->has_room() && supply_.end_room(now))
      for (const PeerConnection* each : connections_.neighbours()) send_heartbeat(each->id, now);
    return pass_on_heartbeat(0, now, swarm_->has_room() ? now : Time::min(), now);
  }
  PeerConnection* const source = connections_.find(extras_.first_of(action.connection));
  if (source == nullptr) return;
  source->has_sent = true;
  pass_on_heartbeat(source->id, now, Time::min(), now);
}

void Session::act(StartReading action, Time now) {
  host_.are_peers_missing |= !is_alone_ && met_.empty();
  set_filling(true, now);
  actions_.emplace_back(action);
}

void Session::act(StopReading action, Time now) {
  set_filling(false, now);
  actions_.emplace_back(action);
}

void Session::act(RepeatsOverdue /*action*/, Time now) {
  swarm_->hold(Bitfield(swarm_->have().size()), {}, now);
}

void Session::act(RepeatsReceived action, Time /*now*/) {
  if (repeats_.list() && !swarm_->is_done()) actions_.emplace_back(action);
}

Time Session::next_timeout() const {
  if (is_stopped_) return kNever;
  return std::min({swarm_ ? swarm_->next_timeout() : manifest_fetch_.next_timeout(),
                   dialler_.next_timeout(), send_peers_at_, repeats_.next_timeout(),
                   outline_fetch_ ? outline_fetch_->next_timeout() : kNever,
                   leases_ ? std::min(turn_->next_timeout(), next_look_) : kNever});
}

void Session::on_timeout(Time now) {
  if (now >= send_peers_at_) {
    send_peers_at_ = kNever;
    for (PeerConnection* neighbour : connections_.neighbours()) send_peers(*neighbour, now);
  }
  if (turn_) {
    if (!host_.are_peers_missing && !connections_.ids().empty()) turn_->on_joining(now);
    turn_->on_timeout(now);
  }
  if (outline_fetch_) outline_fetch_->on_timeout(now);
  repeats_.on_timeout(now);
  swarm_ ? swarm_->on_timeout(now) : manifest_fetch_.on_timeout(now);
}

// --- queries

Standing Session::standing() const {
  Standing standing{.wanted_peers = dialler_.wanted(),
                    .is_starving = dialler_.is_starving() && !dialler_.is_ramping(),
                    .is_reachable = dialler_.was_reached()};
  if (!swarm_) return standing;

  const Bitfield& have = swarm_->have();
  standing.is_complete = swarm_->complete();
  standing.permille =
      swarm_->is_done()
          ? Standing::kDone
          : static_cast<std::uint16_t>(std::uint64_t{have.count()} * Standing::kDone / have.size());
  return standing;
}

bool Session::has_useful_neighbour() const {
  if (swarm_) return swarm_->has_useful_neighbour();
  return std::ranges::any_of(connections_.neighbours(),
                             [](const auto* each) { return each->early_chunks.has_value(); });
}

}  // namespace p2p::peer
