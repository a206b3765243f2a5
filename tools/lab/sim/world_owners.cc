// Discovery: announcers, and the owners that they announce to.
#include <algorithm>
#include <numeric>
#include <utility>

#include "absl/strings/str_cat.h"
#include "node/swarm/found_peers.h"
#include "tools/lab/sim/world.h"

namespace p2p::sim {
namespace {

// TCP and the handshake.
constexpr int kConnectLatencies = 4;

}  // namespace

void World::start_owners() {
  if (scenario_.tracker) {
    owners_.emplace_back();
    on_tracker_up();
  }
  if (!scenario_.direct) return;
  for (HostIndex i = scenario_.peers; i < hosts_.size(); ++i) {
    tracker::OwnerConfig config;
    config.own_swarms_only = true;
    config.kept_connections = scenario_.seeder_connections / 4;
    owners_.push_back(
        {std::make_unique<tracker::Owner>(config, random_.fork(absl::StrCat("owner ", i)), now_),
         i});
    PeerId self;
    self.bytes[0] = 1;
    for (const Content& content : contents_)
      owners_.back().owner->set_self(content.swarm, self, {hosts_[i].endpoint}, true, zone_of(i));
  }
}

void World::on_tracker_up() {
  if (owners_[0].owner != nullptr) return;
  owners_[0].owner = std::make_unique<tracker::Owner>(
      tracker::OwnerConfig{}, random_.fork(absl::StrCat("tracker ", tracker_lives_++)), now_);
}

void World::stop_owner(std::uint32_t owner) {
  owners_[owner].owner.reset();
  for (std::uint32_t i = 0; i < owner_connections_.size(); ++i) {
    OwnerConnection& connection = owner_connections_[i];
    if (connection.owner != owner || !std::exchange(connection.open, false)) continue;
    events_.push(now_ + scenario_.latency, EventKind::kOwnerGone, i + 1);
  }
}

void World::start_announcer(SessionIndex index) {
  Session& session = sessions_[index];
  Core& core = *session.core;
  tracker::AnnouncerConfig config;
  config.swarm = content_of(index).swarm;
  // A seeder answers for itself; it announces to the tracker only.
  const std::size_t owner_count = session.report.seeds ? scenario_.tracker : owners_.size();
  config.owners.resize(owner_count);
  std::iota(config.owners.begin(), config.owners.end(), tracker::OwnerNumber{0});
  config.listen_port = hosts_[session.host].endpoint.port;
  config.zone = zone_of(session.host);
  core.owner_connections.resize(owner_count, 0);
  core.announcer = std::make_unique<tracker::Announcer>(
      config, random_.fork(absl::StrCat("announcer ", index, " life ", core.life)), now_);
  refresh_announcer(index);
}

void World::refresh_announcer(SessionIndex index) {
  Core& core = *sessions_[index].core;
  const peer::Standing standing = core.session.standing();
  core.announcer->set_reachable(standing.is_reachable);
  core.announcer->set_progress(standing.permille, standing.is_complete, now_);
  core.announcer->set_wanted(standing.wanted_peers, now_);
  core.announcer->set_starving(standing.is_starving, now_);
  drain_announcer(index);
}

void World::leave_owner(Core& core, std::uint32_t owner) {
  const std::uint32_t connection = std::exchange(core.owner_connections[owner], 0);
  if (connection != 0) drop_owner_connection(connection);
}

// The session is to be drained afterwards.
void World::drain_announcer(SessionIndex index) {
  Core& core = *sessions_[index].core;
  while (auto action = core.announcer->poll_action()) {
    if (const auto* connect = std::get_if<tracker::ConnectOwner>(&*action)) {
      connect_owner(index, connect->owner);
    } else if (const auto* disconnect = std::get_if<tracker::DisconnectOwner>(&*action)) {
      leave_owner(core, disconnect->owner);
    } else if (const auto* left = std::get_if<tracker::LeaveOwner>(&*action)) {
      leave_owner(core, left->owner);
    } else if (const auto* released = std::get_if<tracker::ReleaseOwner>(&*action)) {
      leave_owner(core, released->owner);
    } else if (auto* message = std::get_if<tracker::SendToOwner>(&*action)) {
      const std::uint32_t connection = core.owner_connections[message->owner];
      if (connection != 0) send_owner(EventKind::kToOwner, connection, std::move(message->message));
    } else {
      core.session.add_found(node::found_peers(std::get<tracker::FoundPeers>(*action).peers), now_);
    }
  }
  core.announcer_wake_at = core.announcer->next_timeout();
}

void World::send_owner(EventKind kind, std::uint32_t id, tracker::Message message) {
  OwnerConnection& connection = owner_connection(id);
  std::optional<HostIndex> from = sessions_[connection.session].host;
  std::optional<HostIndex> to = owners_[connection.owner].host;
  if (kind == EventKind::kFromOwner) std::swap(from, to);
  if (auto* const announce = std::get_if<tracker::Announce>(&message); announce && scenario_.nat)
    announce->local = hosts_[*from].endpoint;
  const Duration delay = transmit(from, to, kPacketBytes + wire_bytes(message));
  if (kind == EventKind::kFromOwner) transmit(to, from, kPacketBytes);

  Time& arrives = kind == EventKind::kToOwner ? connection.at_owner : connection.at_host;
  arrives = std::max(arrives, passable_from(from, to) + scenario_.latency + delay);
  events_.push(arrives, kind, owner_in_flight_.put({id, std::move(message)}));
}

void World::connect_owner(SessionIndex index, std::uint32_t owner) {
  const Session& session = sessions_[index];
  const Handshake attempt = shake_hands(session.host, owners_[owner].host, kConnectLatencies);
  events_.push(now_ + attempt.time,
               attempt.succeeds ? EventKind::kOwnerUp : EventKind::kOwnerUnreachable, index, owner,
               session.core->life);
}

// The connection stands, or could not be made.
void World::on_owner_up(SessionIndex index, std::uint32_t owner, std::uint32_t life,
                        bool is_reached) {
  Session& session = sessions_[index];
  if (!session.core || session.core->life != life) return;
  const OwnerNode& node = owners_[owner];
  if (!is_reached || node.owner == nullptr || (node.host && !accept(*node.host))) {
    session.core->announcer->on_owner_disconnected(owner, now_);
    drain_announcer(index);
    return drain(index);
  }
  owner_connections_.push_back({index, life, owner});
  const auto connection = static_cast<std::uint32_t>(owner_connections_.size());
  session.core->owner_connections[owner] = connection;
  const Host& host = hosts_[session.host];
  owners_[owner].owner->on_connected(connection, host.process->self,
                                     address_seen(session.host, node.host, Network::kFirst), now_);
  drain_owner(owner);
  session.core->announcer->on_owner_connected(owner, now_);
  drain_announcer(index);
  drain(index);
}

// The announcer hears that its connection is gone.
void World::on_owner_gone(std::uint32_t id) {
  const OwnerConnection connection = owner_connection(id);
  Session& session = sessions_[connection.session];
  if (!session.core || session.core->life != connection.life) return;
  if (session.core->owner_connections[connection.owner] != id) return;
  session.core->owner_connections[connection.owner] = 0;
  session.core->announcer->on_owner_disconnected(connection.owner, now_);
  drain_announcer(connection.session);
  drain(connection.session);
}

void World::close_at_owner(OwnerConnection& connection) {
  const std::optional<HostIndex> host = owners_[connection.owner].host;
  if (std::exchange(connection.open, false) && host) --hosts_[*host].connections;
}

// The owner hears that its connection is gone.
void World::on_owner_lost(std::uint32_t id) {
  OwnerConnection& connection = owner_connection(id);
  if (!connection.open) return;
  close_at_owner(connection);
  owners_[connection.owner].owner->on_disconnected(id, now_);
  drain_owner(connection.owner);
}

// The host's side ends it; the owner hears of it when what was said before has arrived.
void World::drop_owner_connection(std::uint32_t id) {
  OwnerConnection& connection = owner_connection(id);
  if (!connection.open) return;
  const Time leaves =
      passable_from(sessions_[connection.session].host, owners_[connection.owner].host);
  events_.push(std::max(leaves + scenario_.latency, connection.at_owner), EventKind::kOwnerLost,
               id);
}

void World::on_to_owner(const OwnerInFlight& message) {
  const OwnerConnection& connection = owner_connection(message.connection);
  if (!connection.open || owners_[connection.owner].owner == nullptr) return;
  owners_[connection.owner].owner->on_message(message.connection, message.message, now_);
  drain_owner(connection.owner);
}

void World::on_from_owner(const OwnerInFlight& message) {
  const OwnerConnection& connection = owner_connection(message.connection);
  Session& session = sessions_[connection.session];
  if (!session.core || session.core->life != connection.life) return;
  if (session.core->owner_connections[connection.owner] != message.connection) return;
  session.core->announcer->on_message(connection.owner, message.message, now_);
  const auto* handout = std::get_if<tracker::Handout>(&message.message);
  if (scenario_.origin && handout != nullptr && handout->peers.empty())
    session.core->session.on_alone(now_);
  drain_announcer(connection.session);
  drain(connection.session);
}

void World::drain_owner(std::uint32_t index) {
  OwnerNode& node = owners_[index];
  while (auto action = node.owner->poll_action()) {
    if (auto* message = std::get_if<tracker::SendMessage>(&*action)) {
      send_owner(EventKind::kFromOwner, static_cast<std::uint32_t>(message->connection),
                 std::move(message->message));
    } else {
      const auto& close = std::get<tracker::CloseConnection>(*action);
      const auto id = static_cast<std::uint32_t>(close.connection);
      OwnerConnection& connection = owner_connection(id);
      const Session& session = sessions_[connection.session];
      // What a host left behind is no loss.
      if (session.core && session.core->life == connection.life &&
          session.core->owner_connections[connection.owner] == id)
        broken(connection.session, absl::StrCat("an owner closes its connection: ", close.reason));
      close_at_owner(connection);
    }
  }
  const Time wake = node.owner->next_timeout();
  if (wake >= node.wake_at) return;
  node.wake_at = std::max(wake, now_);
  events_.push(node.wake_at, EventKind::kOwnerTimer, index);
}

void World::on_owner_timer(std::uint32_t index) {
  OwnerNode& node = owners_[index];
  if (node.wake_at != now_) return;
  node.wake_at = kNever;
  if (node.owner == nullptr) return;
  node.owner->on_timeout(now_);
  drain_owner(index);
}

}  // namespace p2p::sim
