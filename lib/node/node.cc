#include "node/node.h"

#include <sys/socket.h>
#include <unistd.h>

#include <string>
#include <string_view>

#include "absl/container/flat_hash_set.h"
#include "absl/strings/str_join.h"
#include "base/check.h"
#include "base/too_old.h"
#include "base/transformed.h"
#include "crypto/keys.h"
#include "net/log.h"
#include "net/sockets/address.h"
#include "node/link_owners.h"

namespace p2p::node {
Node::Node(net::Loop& loop, net::TransportConfig config)
    : loop_(loop),
      random_(random_seed()),
      first_message_timeout_(config.timeouts.first_message),
      transport_(loop, config, [this](const net::Event& event) { on_event(event); }),
      owners_(loop, transport_, random_.fork("owners"), transport_.max_connections() / 2),
      silent_timer_(loop, [this] { close_silent(); }) {
  transport_.set_cluster_keys(std::move(config.accepted_psks));
}

void Node::answer_announces(tracker::OwnerConfig config, std::optional<redis::StoreAddress> store) {
  owner_service_.emplace(loop_, transport_, config, random_.fork("owner"), std::move(store));
}

HostedSwarm& Node::host(SessionConfig config, SessionHandlers handlers) {
  const SwarmId id = config.swarm;
  const auto [place, added] =
      swarms_.try_emplace(id, loop_, transport_, owners_, scheduler_, std::move(config),
                          std::move(handlers), random_.fork(id.hex()));
  P2P_CHECK(added && swarms_.size() <= kMaxHostedSwarms + kMaxHostedBlobs);
  unsettled_[id] = &place->second;
  add_served(place->second);
  for (const Secret& psk : place->second.session().psks()) on_served_changed(psk);
  return place->second;
}

void Node::add_served(HostedSwarm& swarm) {
  for (const Secret& psk : swarm.session().psks())
    served_[swarm.session().id_under(psk)] = {&swarm, psk};
}

void Node::drop(const SwarmId& swarm) {
  const auto found = swarms_.find(swarm);
  P2P_CHECK(found != swarms_.end());
  payload_of_dropped_ += found->second.payload();
  found->second.stop();
  for (auto& [id, connection] : opened_) {
    if (connection.swarm != &found->second) continue;
    transport_.close(id);
    connection.closing = true;
    connection.swarm = nullptr;
  }
  const SwarmSession& session = found->second.session();
  for (const Secret& psk : session.psks()) {
    const SwarmId id = session.id_under(psk);
    served_.erase(id);
    on_served_changed(psk);
    if (owner_service_) owner_service_->forget_self(id);
  }
  unsettled_.erase(swarm);
  swarms_.erase(found);  // and `swarm` with it, where that is the swarm's own id
}

void Node::on_served_changed(const Secret& psk) {
  if (transport_.cluster_keys().is_current(psk)) return;
  constexpr std::size_t kFewSwarms = 16;
  swarms_.size() <= kFewSwarms ? accept_psks() : psk_timer_.arm(net::Loop::now());
}

PayloadBytes Node::payload() const {
  PayloadBytes sum = payload_of_dropped_;
  for (const auto& [id, swarm] : swarms_) sum += swarm.payload();
  return sum;
}

Result<Endpoint> Node::join_cluster(GossipConfig config, std::uint16_t service_port) {
  P2P_CHECK(owner_service_ || config.observer);
  GossipHandlers handlers;
  handlers.on_change = [this] {
    net::log_debug("members of the cluster: " +
                   std::to_string(gossip_->membership().table().live()));
    for (auto& [id, swarm] : swarms_) swarm.rank_members();
    if (handover_) handover_->on_cluster_changed();
  };
  if (service_port != 0 && !config.advertised && !transport_.local().address.is_any())
    config.service_address = transport_.local().address;
  gossip_.emplace(loop_, std::move(config), transport_.self(), random_.fork("cluster"),
                  std::move(handlers));
  if (owner_service_)
    handover_.emplace(loop_, owner_service_->owner().names(), *gossip_, owners_,
                      transport_.cluster_keys());
  watch_addresses();
  return gossip_->start(service_port);
}

void Node::watch_addresses() {
  if (!address_watch_)
    address_watch_.emplace(loop_, [this](const std::vector<IpAddress>& now, bool any_gone) {
      on_moved(now, any_gone);
    });
}

// All who are told where this host is hear it anew.
void Node::on_moved(const std::vector<IpAddress>& addresses, bool any_gone) {
  if (addresses.front().is_loopback()) {
    net::log_warn("this host has lost its network address; waiting for a new one");
  } else {
    const auto texts = transformed(addresses, &IpAddress::to_string);
    net::log_info("this host's address is now " + absl::StrJoin(texts, ", ") +
                  "; notifying trackers and peers");
  }
  if (gossip_) gossip_->on_moved(addresses.front());
  for (auto& [id, swarm] : swarms_) swarm.on_moved();
  refresh_announcers();
  owners_.on_moved(any_gone);
  if (any_gone) transport_.check_addresses();
}

void Node::announce(HostedSwarm& swarm, const LinkOwners& owners) {
  watch_addresses();
  swarm.announce(owners, owners.has_members ? gossip() : nullptr);
  swarm.refresh(owner_service());  // so that the first announce says how it stands
  swarm.tell_whether_alone();
}

// Contents that are closed by the cluster's key share one.
void Node::accept_psks() {
  std::vector<Secret> accepted;
  absl::flat_hash_set<std::string_view> known;
  const auto accept = [&](const Secret& psk) {
    if (known.insert(text_of(psk.view())).second) accepted.push_back(psk);
  };
  for (const Secret& psk : transport_.cluster_keys().current()) accept(psk);
  for (const auto& [id, served] : served_) accept(served.psk);
  for (const Secret& psk : probe_psks_) accept(psk);
  transport_.set_accepted_psks(std::move(accepted));
}

std::shared_ptr<void> Node::expect_connect_back(const Secret& psk) {
  probe_psks_.push_back(psk);
  accept_psks();
  return {nullptr, [this, psk](void*) {
            std::erase(probe_psks_, psk);
            accept_psks();
          }};
}

void Node::set_cluster_keys(const Keyring& keys) {
  transport_.set_cluster_keys(keys.secrets());
  if (gossip_) gossip_->set_keys(keys);
  const std::map<SwarmId, Served> before = std::exchange(served_, {});
  for (auto& [id, swarm] : swarms_) {
    add_served(swarm);
    swarm.on_keys_changed();
  }
  for (const auto& [id, served] : before)
    if (owner_service_ && !served_.contains(id)) owner_service_->forget_self(id);
  if (tracker_monitor_) tracker_monitor_->set_keys(keys);
  if (handover_) handover_->on_cluster_changed();
  accept_psks();
  refresh_announcers();
}

void Node::refresh_announcers() {
  for (auto& [id, swarm] : swarms_) swarm.refresh(owner_service());
}

void Node::tick() {
  auto next = swarms_.upper_bound(last_in_turn_);
  for (std::size_t i = 0; i < std::min(kSettledSwarmsPerTick, swarms_.size()); ++i, ++next) {
    if (next == swarms_.end()) next = swarms_.begin();
    last_in_turn_ = next->first;
    unsettled_[next->first] = &next->second;
  }

  for (const auto& [id, swarm] : unsettled_) {
    swarm->refresh(owner_service());
    swarm->expire_fetchers(owner_service());
  }
  std::erase_if(unsettled_, [](const auto& each) { return each.second->is_settled(); });
}

// Asked once for each connection.
HostedSwarm* Node::dialler_of(net::ConnectionId id) {
  // Downloads make most of the dials.
  for (const auto& [swarm_id, swarm] : unsettled_)
    if (swarm->peer_handler().owns(id)) return swarm;
  for (auto& [swarm_id, swarm] : swarms_)
    if (swarm.peer_handler().owns(id)) return &swarm;
  return nullptr;
}

void Node::stop() {
  tracker_monitor_.reset();
  handover_.reset();
  for (auto& [id, swarm] : swarms_) swarm.stop();
  if (gossip_) gossip_->leave();
  for (const auto& [id, connection] : opened_) transport_.close(id);
}

bool Node::has_pending_results() const {
  return std::ranges::any_of(swarms_,
                             [](const auto& each) { return each.second.has_pending_result(); });
}

bool Node::has_said_all() const {
  return (!gossip_ || gossip_->left()) &&
         std::ranges::all_of(opened_, [](const auto& entry) { return entry.second.flushed; });
}

void Node::on_event(const net::Event& event) {
  const net::ConnectionId id = event.connection;
  if (const auto* opened = std::get_if<net::Opened>(&event.what)) return on_opened(id, *opened);
  if (const auto* received = std::get_if<net::Received>(&event.what))
    return on_received(id, received->message);
  if (const auto* closed = std::get_if<net::Closed>(&event.what)) return on_closed(id, closed->why);
  const auto found = opened_.find(id);
  if (found == opened_.end()) return;
  if (std::holds_alternative<net::Flushed>(event.what))
    found->second.flushed = true;
  else if (found->second.swarm)
    found->second.swarm->session().on_transfer(event);
}

void Node::on_opened(net::ConnectionId id, const net::Opened& opened) {
  OpenConnection& connection = opened_.emplace(id, OpenConnection{opened}).first->second;
  const Time deadline = net::Loop::now() + first_message_timeout_;
  if (unheard_.empty()) silent_timer_.arm(deadline);
  unheard_.emplace_back(deadline, id);
  if (opened.outbound ? connect_backs_.end(id, true)
                      : std::ranges::count(probe_psks_, opened.psk) > 0)
    return close(id, connection, "only tests a port");
  if (!opened.outbound) return;
  connection.to_owner = owners_.owns(id);
  connection.family = connection.to_owner ? net::Family::kAnnounce : net::Family::kSwarm;
  if (connection.to_owner) return owners_.on_opened(id, opened);
  connection.swarm = dialler_of(id);
  if (!connection.swarm) return close(id, connection, "the swarm is no longer active");
  connection.swarm->peer_handler().on_opened(id, opened);
}

void Node::on_received(net::ConnectionId id, const net::WireMessage& message) {
  const auto found = opened_.find(id);
  if (found == opened_.end() || found->second.closing) return;
  OpenConnection& connection = found->second;
  const net::Family family = net::family_of(message);
  if (!connection.opened.abilities.has(Ability::kSupported))
    return refuse_as_too_old(id, connection, family);
  if (connection.family.value_or(family) != family)
    return close(id, connection, "announces and swarm messages on one connection");
  connection.family = family;
  const auto* swarm = std::get_if<peer::Message>(&message);
  connection.settled |= !swarm || std::holds_alternative<peer::Join>(*swarm);
  hand_on(id, connection, message);
}

// Every release shows the text of these two messages to its user.
void Node::refuse_as_too_old(net::ConnectionId id, OpenConnection& connection, net::Family family) {
  const IpAddress& address = connection.opened.remote.address;
  if (transport_.may_log_refusal(address))
    net::log_warn("refused a connection: ", too_old_text(address.to_string()));

  const std::string text = too_old_text("your host");
  if (family == net::Family::kAnnounce)
    transport_.send(id, tracker::Message(tracker::Refusal{{}, text}));
  else
    transport_.send(id, peer::Message(peer::Bye{peer::ByeReason::kVersion, text}));
  close(id, connection, "too old");
}

// A member keeps lists for the whole cluster, and the secret of a link opens only its own.
bool Node::may_announce(const Secret& psk, const tracker::Message& message) const {
  if (!gossip_ || transport_.cluster_keys().is_current(psk)) return true;
  const auto found = served_.find(std::visit([](const auto& each) { return each.swarm; }, message));
  return found != served_.end() && found->second.psk == psk;
}

void Node::hand_on(net::ConnectionId id, OpenConnection& connection,
                   const net::WireMessage& message) {
  const net::Opened& from = connection.opened;
  if (const auto* announce = std::get_if<tracker::Message>(&message)) {
    if (connection.to_owner) return owners_.on_message(id, *announce);
    if (!may_announce(from.psk, *announce))
      return close(id, connection, "announce for another swarm without a cluster key");
    if (owner_service_) {
      if (!std::exchange(connection.announces, true)) owner_service_->on_opened(id, from);
      if (const auto* request = std::get_if<tracker::ConnectBack>(announce)) {
        if (std::exchange(connection.asked_connect_back, true))
          return close(id, connection, "asks for a second connect-back");
        return connect_backs_.start(id, from.remote.address, *request);
      }
      owner_service_->on_message(id, *announce);
      if (const auto* heard = std::get_if<tracker::Announce>(announce)) on_announce(from, *heard);
      return;
    }
    transport_.send(
        id, tracker::Message(tracker::Refusal{{}, "this is a fetching peer, not a tracker"}));
    return close(id, connection, "announce to a peer that keeps no peer lists");
  }
  const auto& said = std::get<peer::Message>(message);
  if (!connection.swarm && !find_swarm(id, connection, said)) return;
  // Of our own dials only the session's are to peers.
  if (from.outbound && !connection.swarm->peer_handler().owns(id))
    return close(id, connection, "swarm message on an announce connection");
  connection.swarm->peer_handler().on_message(id, from, said);
}

void Node::on_announce(const net::Opened& from, const tracker::Announce& announce) {
  if (announce.word) {
    if (handover_) handover_->on_announce(announce.swarm);
    return;
  }

  const auto served = served_.find(announce.swarm);
  if (served == served_.end() || from.peer == transport_.self()) return;
  if (FetcherList* const fetchers = served->second.swarm->session().fetchers())
    fetchers->on_announce(from.peer, from.remote.address.to_string(), announce, net::Loop::now());
}

// By the first message of one who connected. False: there is none, or it is not for him.
bool Node::find_swarm(net::ConnectionId id, OpenConnection& connection,
                      const peer::Message& first) {
  if (std::holds_alternative<peer::Peers>(first)) return false;  // does not say why it came
  const auto refuse = [&](peer::Bye bye, const std::string& why) {
    transport_.send(id, peer::Message(std::move(bye)));
    close(id, connection, why);
    return false;
  };
  if (swarms_.empty())
    return refuse({peer::ByeReason::kNotServed, "this is a tracker, or a host without contents"},
                  "no content is served here");
  const auto* join = std::get_if<peer::Join>(&first);
  if (!join)
    return refuse({peer::ByeReason::kViolation, "message before Join"}, "message before Join");
  if (join->version != peer::kProtocolVersion)
    return refuse(peer::other_version_bye(), "incompatible protocol version");
  const auto found = served_.find(join->swarm);
  if (found == served_.end())
    return refuse({peer::ByeReason::kNotServed, ""}, "the requested content is not served here");
  // The cluster's keys open the table, which knows swarms by their ids alone; a content is for
  // those who have its own key.
  if (found->second.psk != connection.opened.psk) {
    close(id, connection, "wrong key for the swarm");
    return false;
  }
  connection.swarm = found->second.swarm;
  return true;
}

void Node::close(net::ConnectionId id, OpenConnection& connection, const std::string& why) {
  connection.closing = true;
  net::log_debug("closing " + connection.opened.remote.to_string() + ": " + why);
  transport_.close(id);
}

void Node::on_closed(net::ConnectionId id, const Error& why) {
  owners_.on_closed(id, why);
  connect_backs_.end(id, false);
  const auto closed = opened_.extract(id);
  HostedSwarm* const swarm = closed ? closed.mapped().swarm : dialler_of(id);
  if (!closed && why.code != ErrorCode::kUnreachable)
    net::log_debug("connection failed: " + why.message);
  if (owner_service_) owner_service_->on_closed(id);
  if (swarm) swarm->peer_handler().on_closed(id, why);
}

void Node::close_silent() {
  const Time now = net::Loop::now();
  while (!unheard_.empty() && unheard_.front().first <= now) {
    const auto found = opened_.find(unheard_.front().second);
    if (found != opened_.end() && !found->second.settled && !found->second.closing)
      close(found->first, found->second, "timed out waiting for the first message");
    unheard_.pop_front();
  }
  if (!unheard_.empty()) silent_timer_.arm(unheard_.front().first);
}

net::TransportConfig transport_config(const PeerConfig& config) {
  net::TransportConfig transport{.keys = config.identity,
                                 .lanes = config.lanes,
                                 .timeouts = config.timeouts,
                                 .limits = config.limits};
  if (!config.gossip) return transport;
  transport.accepted_psks = config.gossip->keys.secrets();
  transport.max_connections = kMaxMemberConnections;
  return transport;
}

Endpoint default_listen_endpoint() {
  const int probe = socket(AF_INET6, SOCK_STREAM | SOCK_CLOEXEC, 0);
  sockaddr_storage any = net::sockaddr_of(Endpoint{*IpAddress::parse("::"), 0});
  const bool v6 =
      probe >= 0 && bind(probe, reinterpret_cast<sockaddr*>(&any), sizeof(sockaddr_in6)) == 0;
  if (probe >= 0) ::close(probe);
  return Endpoint{*IpAddress::parse(v6 ? "::" : "0.0.0.0"), 0};
}

std::vector<Endpoint> reachable_endpoints(const Endpoint& local) {
  if (!local.address.is_any()) return {local};
  std::vector<Endpoint> endpoints;
  for (const IpAddress& address : net::host_addresses())
    if (!local.address.is_v4() || address.is_v4()) endpoints.push_back({address, local.port});
  if (endpoints.empty()) endpoints.push_back({*IpAddress::parse("127.0.0.1"), local.port});
  return endpoints;
}

}  // namespace p2p::node
