// The connections of a Session: dials, Join and Bye, peer exchange and heartbeats.
#include <algorithm>
#include <utility>

#include "absl/strings/str_cat.h"
#include "base/private_address.h"
#include "peer/session.h"

namespace p2p::peer {
namespace {

// A neighbour's Peers are ignored if they come more often than this.
constexpr Duration kMinPeersInterval = std::chrono::seconds(5);
// The whole crowd would dial a source's neighbours, which must pass its first chunks on.
constexpr std::size_t kPeersInSourceRefusal = 3;
// A handshake that takes this long has waited in the queue of a full link.
constexpr Duration kCrowdedHandshake = std::chrono::seconds(1);
// The transport waits this long for a handshake only if TCP's has taken hundreds of milliseconds.
constexpr Duration kCrowdedDial = std::chrono::seconds(11);
constexpr double kMinFlowLimit = 4e6;  // bytes a second
// Peers are counted up to this many.
constexpr std::size_t kMaxMet = 100'000;

std::uint32_t whole_milliseconds(Duration time) {
  const auto count = std::chrono::ceil<std::chrono::milliseconds>(time).count();
  return static_cast<std::uint32_t>(std::clamp<std::int64_t>(count, 0, UINT32_MAX));
}

}  // namespace

Bye other_version_bye() {
  return {ByeReason::kVersion, absl::StrCat("expected protocol version ", kProtocolVersion)};
}

// --- dials

void Session::add_seeders(const std::vector<Endpoint>& endpoints, Time /*now*/) {
  for (const Endpoint& endpoint : endpoints) addresses_.add_lasting(endpoint);
}

void Session::add_found(const std::vector<FoundPeer>& found, Time now) {
  for (const FoundPeer& peer : found)
    if (peer.scope == Scope::kLocal)
      for (PeerConnection* neighbour : connections_.neighbours())
        if (neighbour->listens == peer.endpoint) neighbour->scope = Scope::kLocal;
  dialler_.add_found(found, now);
}

bool Session::dial(Time now) {
  auto choice = dialler_.poll(swarm_if_any(), now);
  if (!choice) return false;
  if (choice->replaced) dismiss(*std::move(choice->replaced), now);
  actions_.emplace_back(Dial{choice->endpoint});
  return true;
}

void Session::steer_extras(Time now) {
  const Bitfield& have = swarm_->have();
  // No network limits a single flow to so little. Among several slow peers the rate varies, which
  // trials would take for gains, and further connections only burden a thin line.
  const auto is_slow = [&](const PeerConnection* each) {
    return static_cast<double>(each->received_bytes) <
           kMinFlowLimit * to_seconds(now - each->since);
  };
  const bool is_limited = !extra_limits_.may_dial || swarm_->is_done() || swarm_->is_deferred() ||
                          (neighbours() > 1 && neighbours() <= kMaxProbedPeers &&
                           std::ranges::all_of(connections_.neighbours(), is_slow));
  change_extras(
      extras_.update({.received_bytes = received_bytes_,
                      .missing_bytes = std::uint64_t{have.size() - have.count()} * chunk_bytes_,
                      .limit = is_limited ? 1 : kMaxProbedConnections,
                      .threads = extra_limits_.threads,
                      .is_writing = unwritten_ > 0,
                      .round_trip = swarm_->round_trip()},
                     now),
      now);
}

void Session::change_extras(const ExtraConnections::Changes& changes, Time now) {
  for (const auto& [first, path] : changes.dials)
    actions_.emplace_back(Dial{path ? *path : paths_.best_address(*connections_.find(first)), first,
                               path.has_value()});
  for (const ConnectionId id : changes.retired) swarm_->retire(id, now);
}

void Session::on_dialling(ConnectionId id, const Dial& dial, Time now) {
  if (dial.first) extras_.on_dialled(*dial.first, id, dial.is_path);
  if (dial.is_path) paths_.on_dialled(*dial.first, dial.endpoint, id);
  connections_.add({.id = id,
                    .stage = Stage::kDialling,
                    .is_outbound = true,
                    .dialled = dial.first ? std::nullopt : std::optional(dial.endpoint),
                    .since = now});
}

bool Session::is_dialling() const {
  return std::ranges::any_of(connections_.ids(), [this](ConnectionId id) {
    return connections_.find(id)->stage == Stage::kDialling;
  });
}

// A hung peer at the end of a long path looks the same, so only its first dials count.
bool Session::is_crowded_source(const PeerConnection& dial, Duration least, Time now) const {
  if (!dial.dialled || now - dial.since < least) return false;
  const Address* const address = addresses_.find(*dial.dialled);
  return address != nullptr && address->may_be_source && address->failures < kMaxFailures;
}

bool Session::has_live_source(Time now) const {
  return now < supply_.alive_until() ||
         std::ranges::any_of(connections_.ids(), [&](ConnectionId id) {
           const PeerConnection& each = *connections_.find(id);
           return each.stage == Stage::kDialling && is_crowded_source(each, kCrowdedDial, now);
         });
}

// --- joining

void Session::on_opened(ConnectionId id, const Remote& remote, Time now) {
  PeerConnection* const connection = connections_.find(id);
  if (connection == nullptr) {
    connections_.add({.id = id, .remote = remote});
    return;
  }

  connection->stage = Stage::kOpen;
  connection->remote = remote;
  // A crowd can delay a source's refusal for longer than the stall timeout.
  if (is_crowded_source(*connection, kCrowdedHandshake, now))
    supply_.on_refused(*connection->dialled, now);
  send_join(*connection, !connection->dialled);
  // This saves a round trip. A peer that refuses the Join does not read the request.
  if (!swarm_) manifest_fetch_.on_connected(id, now);
}

void Session::send_join(const PeerConnection& to, bool is_extra) {
  const bool is_local = to.dialled && addresses_.is_local(*to.dialled);
  Join join{kProtocolVersion, to.remote.swarm, config_.listen_port, config_.zone, is_local,
            config_.edition,  is_extra};
  if (config_.addresses.size() > 1 && !is_extra && !to.remote.address.is_loopback())
    for (const Endpoint& own : config_.addresses)
      if (own.is_dialable() && means_same_host(own.address, to.remote.address) &&
          join.addresses.size() < kMaxAddressesInJoin)
        join.addresses.push_back(own);
  send(to.id, std::move(join));
}

void Session::on_message(ConnectionId id, const Message& message, Time now) {
  PeerConnection* const from = connections_.find(id);
  if (from == nullptr) return;

  if (const auto* bye = std::get_if<Bye>(&message)) {
    on_bye(*from, *bye, now);
  } else if (const auto* join = std::get_if<Join>(&message)) {
    on_join(*from, *join, now);
  } else if (const auto* peers = std::get_if<Peers>(&message)) {
    if (peers->are_fast)
      on_fast_peers(*from, peers->endpoints, now);
    else if (now >= std::exchange(from->heed_peers_at, now + kMinPeersInterval))
      dialler_.add_hearsay(peers->endpoints, now);
  } else if (!from->has_joined()) {
    disconnect(id, {ByeReason::kViolation, "message before Join"}, now);
  } else if (const auto* heartbeat = std::get_if<Heartbeat>(&message)) {
    const auto ago = [now](std::uint32_t ms) { return now - std::chrono::milliseconds(ms); };
    if (from->stage == Stage::kNeighbour && !dialler_.is_complete())
      pass_on_heartbeat(id, ago(heartbeat->age_ms),
                        heartbeat->room_age_ms ? ago(*heartbeat->room_age_ms) : Time::min(), now);
    if (swarm_) swarm_->on_message(id, message, now);
  } else {
    on_content_message(*from, message, now);
  }
}

void Session::on_join(PeerConnection& connection, const Join& join, Time now) {
  const ConnectionId id = connection.id;
  if (connection.has_joined())
    return disconnect(id, {ByeReason::kViolation, "duplicate Join message"}, now);
  if (join.version != kProtocolVersion) return disconnect(id, other_version_bye(), now);

  // Chunks that are passed on get no check against the ETags, which an undated peer would need.
  const bool may_omit_edition = join.edition == 0 && config_.keeps_chunks;
  const bool accepts_edition =
      config_.edition == 0 || join.edition == config_.edition || may_omit_edition;
  if (join.swarm != connection.remote.swarm || !accepts_edition)
    return disconnect(id, {ByeReason::kNotServed, ""}, now);
  if (connection.is_outbound ? !connection.dialled : join.extra)
    return on_extra_join(connection, now);

  has_met_undated_peer_ |= join.edition == 0;
  if (config_.edition == 0 && turn_ && (!swarm_ || !swarm_->is_done()))
    config_.edition = join.edition;
  if (!connection.is_outbound) send_join(connection);
  admit(connection, join, now);
}

void Session::admit(PeerConnection& connection, const Join& join, Time now) {
  connection.zone = join.zone;
  connection.listens = connection.dialled;
  if (const Endpoint told{connection.remote.address, join.port};
      !connection.listens && told.is_dialable())
    connection.listens = told;
  if ((join.local && !connection.is_outbound) ||
      (connection.listens && addresses_.is_local(*connection.listens)))
    connection.scope = Scope::kLocal;
  else if (!config_.zone.empty() && join.zone != config_.zone)
    connection.scope = Scope::kFar;

  for (const Endpoint& other : join.addresses)
    if (other.address != connection.remote.address && !is_confined(other.address))
      connection.other_addresses.push_back(other);
  connection.is_fast = connection.listens && addresses_.is_fast(*connection.listens);

  dialler_.on_responded(connection);
  if (auto dismissed = admission_.admit(connection, swarm_if_any(), now)) {
    const bool is_refused = dismissed->connection == connection.id;
    dismiss(*std::move(dismissed), now);
    if (is_refused) return;
  }

  connection.dial_time = now - std::exchange(connection.since, now);
  connections_.admit(connection);
  addresses_.on_joined(connection);
  dialler_.on_joined(connection, now);
  extras_.on_neighbour(connection.id, connection.remote.peer, connection.listens.has_value());
  if (met_.size() < kMaxMet) met_.insert(connection.remote.peer);

  actions_.emplace_back(Joined{connection.id});
  send_peers(connection, now);
  send_heartbeat(connection.id, now);
  enter_cores(connection, now);
}

void Session::on_extra_join(PeerConnection& connection, Time now) {
  const bool is_welcome =
      swarm_ && (connection.is_outbound ? !swarm_->is_done() : extra_limits_.may_accept);
  if (!is_welcome || !extras_.on_joined(connection.id, connection.remote.peer))
    return disconnect(connection.id, {ByeReason::kFull, "no extra connection"}, now);

  if (!connection.is_outbound) send_join(connection);
  connection.stage = Stage::kExtra;
  connection.scope = connections_.find(extras_.first_of(connection.id))->scope;
  actions_.emplace_back(Joined{connection.id});
  enter_swarm(connection, now);
}

// --- leaving

// A peer that finds no place is told of others, and of whether a source is sending.
void Session::dismiss(Disconnect dismissed, Time now) {
  if (dismissed.bye.reason == ByeReason::kFull) {
    const SupplyRole own = role(now);
    std::vector<Endpoint> others = peers_for(*connections_.find(dismissed.connection));
    if (own.source_silence && others.size() > kPeersInSourceRefusal) {
      random_.shuffle(others);
      others.resize(kPeersInSourceRefusal);
    }
    if (!others.empty()) send(dismissed.connection, Peers{std::move(others)});

    auto silence = own.source_silence;
    if (!silence && own.relays) silence = supply_.heartbeat_age(now);
    if (silence) dismissed.bye.source_silence_ms = whole_milliseconds(*silence);
  }
  disconnect(dismissed.connection, std::move(dismissed.bye), now);
}

void Session::disconnect(ConnectionId id, Bye bye, Time now) {
  const PeerConnection* const connection = connections_.find(id);
  if (connection == nullptr) return;

  const bool may_retry = bye.reason == ByeReason::kFull || bye.reason == ByeReason::kDuplicate;
  if (connection->stage == Stage::kDialling)
    actions_.emplace_back(Close{id});
  else
    actions_.emplace_back(Disconnect{id, std::move(bye)});
  remove(id, may_retry ? Ending::kFailed : Ending::kFinal, now);
}

void Session::on_bye(const PeerConnection& connection, const Bye& bye, Time now) {
  const ConnectionId id = connection.id;
  actions_.emplace_back(Close{id});
  if (bye.reason == ByeReason::kFull && bye.source_silence_ms && connection.dialled &&
      connection.has_joined()) {
    supply_.on_refused(*connection.dialled,
                       now - std::chrono::milliseconds(*bye.source_silence_ms));
    return remove(id, Ending::kRefused, now);
  }

  // kNotServed may pass: an agent can fetch or repair the content later.
  const bool is_final = bye.reason == ByeReason::kSelf || bye.reason == ByeReason::kVersion;
  remove(id, is_final ? Ending::kFinal : Ending::kFailed, now);
}

void Session::on_closed(ConnectionId id, CloseCause cause, Time now) {
  const PeerConnection* const connection = connections_.find(id);
  if (connection == nullptr) return;

  // A busy source cannot say whether it sends, so it is assumed to. Linux forgets a connection
  // whose SYN-ACK waits for seconds in a full uplink, and then resets it.
  if (connection->stage == Stage::kDialling && connection->dialled &&
      ((cause == CloseCause::kBusy && addresses_.find(*connection->dialled)->may_be_source) ||
       (cause == CloseCause::kReset && is_crowded_source(*connection, kCrowdedHandshake, now)))) {
    supply_.on_refused(*connection->dialled, now);
    return remove(id, Ending::kRefused, now);
  }
  // A refusal of the secret is not authenticated, so that address is tried again too.
  remove(id, Ending::kFailed, now);
}

void Session::remove(ConnectionId id, Ending ending, Time now) {
  const std::unique_ptr<PeerConnection> gone = connections_.remove(id);
  // A source that had no turn for this host stays one, or its address would wait behind all others.
  if (const auto progress = swarm_ ? swarm_->progress_of(id) : std::nullopt)
    gone->has_sent |= progress->share == 1 && !progress->of_part;
  const auto& place = gone->has_joined() ? gone->listens : gone->dialled;
  if (place && ending != Ending::kRefused) supply_.on_failed(*place);
  supply_.on_disconnected(id);
  addresses_.on_ended(*gone, ending, now);
  paths_.on_closed(id, now);
  leave_cores(*gone, now);

  for (const ConnectionId extra : extras_.on_closed(id, now))
    disconnect(extra, {ByeReason::kStopping, "its first connection has ended"}, now);
}

void Session::ban(const PeerId& peer, Time now) {
  for (const ConnectionId id : std::vector(connections_.ids()))
    if (const auto* const each = connections_.find(id);
        each != nullptr && each->remote.peer == peer)
      disconnect(id, {ByeReason::kBanned, "it sent corrupt data"}, now);
  admission_.ban(peer);
  addresses_.ban(peer);
}

void Session::stop(Time now) {
  is_stopped_ = true;
  // The driver may not have taken these yet.
  actions_.erase(actions_.begin(), actions_.begin() + static_cast<std::ptrdiff_t>(next_action_));
  next_action_ = 0;
  std::erase_if(actions_, [](const auto& each) { return std::holds_alternative<Dial>(each); });

  while (!connections_.ids().empty())
    disconnect(connections_.ids().front(), {ByeReason::kStopping, ""}, now);
}

// --- peer exchange

// A reader with a zone is told only of that zone. No endpoint is passed on that would name another
// host for the reader: a local one, a private one outside the site, or loopback on another host.
std::vector<Endpoint> Session::peers_for(const PeerConnection& reader, bool only_fast) const {
  const bool is_on_loopback = reader.listens && reader.listens->address.is_loopback();
  const bool is_inside = is_on_loopback || (reader.listens && is_private(reader.listens->address));

  std::vector<Endpoint> peers;
  for (const PeerConnection* each : connections_.neighbours()) {
    if (!each->listens || each->remote.peer == reader.remote.peer) continue;
    if (only_fast && !each->is_fast) continue;
    const IpAddress& address = each->listens->address;
    if (each->scope == Scope::kLocal || (address.is_loopback() && !is_on_loopback)) continue;
    if (is_private(address) && !is_inside) continue;
    if (!reader.zone.empty() && each->zone != reader.zone) continue;
    peers.push_back(*each->listens);
    if (peers.size() == kMaxPeersInMessage) break;
  }
  return peers;
}

// Does nothing but set the timer unless a message is due.
void Session::send_peers(PeerConnection& to, Time now) {
  if (now >= to.send_peers_at) {
    to.send_peers_at = now + kPeersInterval;
    if (std::vector<Endpoint> peers = peers_for(to); !peers.empty() && !is_ramping())
      send(to.id, Peers{std::move(peers)});
  }
  send_peers_at_ = std::min(send_peers_at_, to.send_peers_at);
}

// Among many slow hosts, the fast ones would rarely meet, and each would need its own copy from the
// source. So the source introduces a new one and a few others to each other.
void Session::act(FoundFast action, Time /*now*/) {
  PeerConnection* const found = connections_.find(extras_.first_of(action.connection));
  if (found == nullptr || std::exchange(found->is_fast, true)) return;

  std::vector<Endpoint> others = peers_for(*found, true);
  random_.shuffle(others);
  others.resize(std::min(others.size(), host_.scheduler.tuning().fast_degree));
  for (const PeerConnection* each : connections_.neighbours())
    if (found->listens && each->listens && std::ranges::count(others, *each->listens) > 0 &&
        std::ranges::count(peers_for(*each, true), *found->listens) > 0)
      send(each->id, Peers{{*found->listens}, true});
  if (!others.empty()) send(found->id, Peers{std::move(others), true});
}

void Session::on_fast_peers(const PeerConnection& from, const std::vector<Endpoint>& endpoints,
                            Time now) {
  if (from.stage != Stage::kNeighbour || !swarm_ || swarm_->is_done()) return;
  dialler_.add_fast(endpoints, now);
  for (PeerConnection* each : connections_.neighbours())
    if (each->listens && addresses_.is_fast(*each->listens) && !std::exchange(each->is_fast, true))
      swarm_->set_fast(each->id);
}

// --- heartbeats

void Session::pass_on_heartbeat(ConnectionId from, Time sent_at, Time room_at, Time now) {
  const bool has_new_room = supply_.on_room(room_at, now);
  dialler_.on_heartbeat(now);
  if (!supply_.on_heartbeat(from, sent_at, now) && !has_new_room) return;
  for (const PeerConnection* neighbour : connections_.neighbours())
    if (neighbour->id != from) send_heartbeat(neighbour->id, now);
}

void Session::send_heartbeat(ConnectionId to, Time now) {
  const std::optional<Duration> age = supply_.heartbeat_age(now);
  if (!age) return;
  if (const SupplyRole own = role(now); !own.relays && !own.source_silence) return;

  Heartbeat heartbeat{whole_milliseconds(*age)};
  if (const auto room = supply_.room_age(now)) heartbeat.room_age_ms = whole_milliseconds(*room);
  send(to, heartbeat);
}

}  // namespace p2p::peer
