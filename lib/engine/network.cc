#include "engine/network.h"

#include <thread>

#include "net/transport/lane.h"
#include "node/own_address.h"
#include "os/resources.h"

namespace p2p::engine {
namespace {

constexpr Duration kStoreCloseTimeout = 2 * net::kCloseTimeout;
constexpr Duration kStorePoll = std::chrono::milliseconds(2);

}  // namespace

Network::Network(net::Loop& loop, NetworkConfig config) : loop_(loop), config_(std::move(config)) {}

Status Network::listen(const Endpoint& where) {
  if (where.port == 0 && config_.preferred_port != 0 &&
      node_->transport().listen({where.address, config_.preferred_port}))
    return {};
  return node_->transport().listen(where);
}

Status Network::start(bool is_daemon) {
  config_.answers_announces |= is_daemon;
  const bool is_seeder = config_.answers_announces;
  auto& gossip = config_.gossip;
  if (gossip && !config_.listen) gossip->observer = true;
  net::TransportConfig transport = node::transport_config(
      {gossip, config_.identity, config_.threads, config_.limits, config_.timeouts});
  // A single worker thread would only take turns with this one, at two wake-ups for each message.
  if (transport.lanes == 1) transport.lanes = 0;
  if (!config_.cluster_keys.empty()) transport.accepted_psks = config_.cluster_keys.secrets();
  if (is_seeder) transport.max_connections = node::kMaxMemberConnections;
  node_ = std::make_unique<node::Node>(loop_, std::move(transport));
  if (config_.listen) P2P_TRY(listen(*config_.listen));
  if (is_seeder) node::warn_without_network(config_.advertised, node_->transport().local());
  if (is_seeder || (gossip && !gossip->observer)) {
    tracker::OwnerConfig owner;
    owner.own_swarms_only = !gossip;  // a member owns what the hash table assigns to it
    owner.trust_advertised = config_.trusts_advertised || (gossip && gossip->is_closed);
    // The rest is for peers, and for the hosts that come back to announce.
    owner.kept_connections = node_->transport().max_connections() / 4;
    node_->answer_announces(owner);
  }
  if (gossip) P2P_TRY(node_->join_cluster(*gossip, config_.listen ? addresses().front().port : 0));
  return {};
}

std::vector<HostPort> Network::addresses() const {
  return node::own_addresses(config_.advertised, node_->transport().local());
}

void Network::set_cluster_keys(const Keyring& keys) {
  config_.cluster_keys = keys;
  node_->set_cluster_keys(keys);
  for (const auto& handler : on_new_keys_) handler(keys);
}

void Network::set_limits(const net::BandwidthLimits& limits) {
  config_.limits = limits;
  node_->transport().set_limits(limits);
}

Secret Network::public_psk() const {
  return config_.cluster_keys.empty() ? open_blob_key() : config_.cluster_keys[0];
}

bool Network::can_find_peers(const EntryRecord& record) const {
  return config_.gossip || !config_.trackers.empty() || !record.trackers.empty() ||
         !record.seeders.empty();
}

node::LinkOwners Network::owners_of(const EntryRecord& record) const {
  return {record.trackers, config_.trackers, record.seeders,
          config_.cluster_keys.empty() ? open_tracker_key() : config_.cluster_keys[0]};
}

node::SessionConfig Network::session_config(const EntryRecord& record) const {
  node::SessionConfig session{
      {record.content}, swarm_id_of(record.content, record.psk), record.psk};
  const Endpoint& local = node_->transport().local();
  session.listen_port = local.port;
  if (!config_.advertised.empty()) {  // behind a port mapping, others dial the mapped port
    session.listen_port = addresses().front().port;
    session.advertised = node::own_endpoints(config_.advertised, local);
  }
  if (local.port != 0) session.addresses = node::own_endpoints(config_.advertised, local);
  session.zone = config_.zone;
  session.added = static_cast<std::uint32_t>(record.added);
  session.schedule.max_window_bytes = pool_sizes().window_bytes;
  if (record.is_blob()) {
    session.may_read_origin = false;
    session.shown_name = record.name;
    session.edition = record.blob()->edition;
  }
  return session;
}

Link Network::link_of(const EntryRecord& record) const {
  Link link{record.content, config_.trackers, addresses(), {}, {}};
  if (record.has_link_secret) link.secret = record.psk;
  add_addresses(link.trackers, record.trackers);
  add_addresses(link.seeders, record.seeders);
  if (config_.gossip) link.members = node::member_addresses(*node_->gossip(), config_.gossip->join);
  add_addresses(link.members, record.members);
  return link;
}

std::shared_ptr<const void> Network::store_token(const ContentId& content) {
  const auto token = std::make_shared<char>();
  open_stores_.emplace(content, token);
  return token;
}

std::function<void()> Network::wait_until_closed(const ContentId& content) const {
  std::vector<std::weak_ptr<const void>> stores;
  for (auto [each, end] = open_stores_.equal_range(content); each != end; ++each)
    stores.push_back(each->second);
  return [stores = std::move(stores)] {
    const Time deadline = net::Loop::now() + kStoreCloseTimeout;
    for (const auto& store : stores)
      while (!store.expired() && net::Loop::now() < deadline)
        std::this_thread::sleep_for(kStorePoll);
  };
}

void Network::pass_on_stores(const ContentId& content, const ContentId& heir) {
  if (content == heir) return;
  while (auto store = open_stores_.extract(content))
    open_stores_.emplace(heir, std::move(store.mapped()));
}

void Network::tick() {
  node_->tick();
  std::erase_if(open_stores_, [](const auto& store) { return store.second.expired(); });
}

}  // namespace p2p::engine
