#include "node/gossip_service.h"

#include <algorithm>
#include <string>
#include <utility>

#include "net/log.h"
#include "net/sockets/address.h"

namespace p2p::node {

static_assert(gossip::kMaxPacketBytes <= p2p::kMaxPacketBytes);

namespace {

bool leads_to_socket(const Endpoint& endpoint, const Endpoint& local) {
  if (endpoint.port != local.port || !local.address.is_any()) return endpoint == local;
  return endpoint.address.is_loopback() ||
         std::ranges::count(net::host_addresses(), endpoint.address) > 0;
}

// Judges a --join address by the member table, without a message of its own.
// A result for ServiceChecks. `endpoints` are those that the address resolves to, and `local` is
// this member's socket. An address at which no member is listed may be a load balancer or a second
// interface, so it counts as down only if this host `is_isolated`.
std::optional<std::string> check_join(const std::vector<Endpoint>& endpoints,
                                      const gossip::Membership& membership, const Endpoint& local,
                                      bool is_isolated) {
  // All hosts often share one list, so the first member finds itself in it.
  const auto is_own = [&](const Endpoint& endpoint) {
    return endpoint == membership.self().endpoint || leads_to_socket(endpoint, local);
  };
  if (!endpoints.empty() && std::ranges::all_of(endpoints, is_own)) return "";
  if (is_isolated)
    return "no response, and no other member was found; check that it is running, is reachable "
           "over UDP, and has the same --cluster-key";
  std::optional<std::string> problem;
  for (const auto& member : membership.table().members()) {
    if (std::ranges::count(endpoints, member.claim->endpoint) == 0) continue;
    if (gossip::is_live(member.status)) return "";
    if (member.status == gossip::MemberStatus::kDead) problem = "the cluster has declared it dead";
  }
  return problem;
}

// So that what is due at a time has happened.
constexpr Duration kMoment = std::chrono::milliseconds(10);
// The copies of a datagram under its sender's other keys arrive within this time.
constexpr Duration kCopiesWithin = std::chrono::milliseconds(100);
// A check reads the whole member table, so it runs less often in a large cluster.
constexpr Duration kJoinCheckInterval = std::chrono::seconds(1);
constexpr std::size_t kMembersPerJoinCheck = 1000;

}  // namespace

GossipService::GossipService(net::Loop& loop, GossipConfig config, const PeerId& self,
                             Random random, GossipHandlers handlers)
    : loop_(loop),
      config_(std::move(config)),
      self_(self),
      random_(random),
      handlers_(std::move(handlers)),
      socket_(loop,
              [this](const Endpoint& from, MutableBytes datagram) { on_datagram(from, datagram); }),
      timer_(loop,
             [this] {
               membership_->on_timeout(net::Loop::now());
               drain();
             }),
      resolve_timer_(loop, [this] { resolve(); }),
      change_timer_(loop, [this] { tell_change(); }),
      keep_timer_(loop, [this] { keep_members(); }),
      join_timer_(loop, [this] { check_joins(); }),
      renew_timer_(loop, [this] { renew(); }) {}

Result<Endpoint> GossipService::start(std::uint16_t service_port) {
  P2P_TRY(socket_.bind(config_.listen));
  const Endpoint local = socket_.local();
  gossip::MembershipConfig config{.id = self_,
                                  .epoch = config_.epoch,
                                  .service_port = service_port,
                                  .observer = config_.observer};
  // Of several addresses of this host others may see another one.
  config.endpoint_is_guess = !config_.advertised && local.address.is_any();
  config.endpoint = config_.advertised.value_or(local);
  if (const auto& service = config_.service_address; config.endpoint.address.is_any())
    config.endpoint.address =
        service && (service->is_v4() || !local.address.is_v4()) ? *service : net::main_address();
  if (config.endpoint.port == 0) config.endpoint.port = local.port;
  first_config_ = config;
  be_member(config);
  resolve();
  if (!config_.join.empty()) check_joins();
  if (config_.keep) keep_timer_.arm(net::Loop::now() + kKeepFirstMembers);
  drain();
  return local;
}

void GossipService::be_member(gossip::MembershipConfig config) {
  sealer_.emplace(config.id, config.epoch, config_.keys);
  opener_.emplace(config.id, config.epoch, config_.keys);
  membership_.emplace(config, Secret::random(), random_.fork("gossip"), net::Loop::now());
  tell_seeds();
}

void GossipService::set_keys(const Keyring& keys) {
  config_.keys = keys;
  if (sealer_) sealer_->set_keyring(keys);
  if (opener_) opener_->set_keyring(keys);
  warned_of_key_ = false;
}

void GossipService::on_moved(const IpAddress& address) {
  if (!first_config_.endpoint_is_guess || address.is_loopback() || !membership_) return;
  membership_->set_endpoint({address, membership_->self().endpoint.port}, net::Loop::now());
  drain();
}

void GossipService::doubt(const PeerId& id) {
  membership_->doubt(id, net::Loop::now());
  drain();
}

void GossipService::reach(const PeerId& id) {
  membership_->reach(id, net::Loop::now());
  drain();
}

void GossipService::ask_absent() {
  membership_->ask_absent(net::Loop::now());
  drain();
}

std::vector<gossip::ClaimPtr> GossipService::owners_of(gossip::Ranking& ranking) {
  std::vector<gossip::ClaimPtr> owners = all_owners_of(ranking);
  std::erase_if(owners, [&](const gossip::ClaimPtr& owner) { return owner->id == self_; });
  return owners;
}

std::vector<gossip::ClaimPtr> GossipService::all_owners_of(gossip::Ranking& ranking) {
  std::vector<gossip::ClaimPtr> owners = membership_->owners_of(ranking, net::Loop::now());
  drain();
  return owners;
}

void GossipService::leave() {
  if (!membership_) return;
  is_leaving_ = true;
  renew_timer_.arm(kNever);
  resolve_timer_.arm(kNever);
  change_timer_.arm(kNever);
  change_is_due_ = true;  // changes are nobody's business from here on
  keep_timer_.arm(kNever);
  join_timer_.arm(kNever);
  membership_->leave(net::Loop::now());
  drain();
}

// ---- a new identity ----

// First it leaves, so that nobody takes it for dead, then it is named, then it comes back.
void GossipService::renew() {
  if (is_leaving_) return;
  if (!membership_->left()) {
    // They know it no longer, but it knows them.
    if (std::vector<Endpoint> members = some_members(); !members.empty())
      config_.known = std::move(members);
    membership_->leave(net::Loop::now());
    drain();
    return renew_timer_.arm(net::Loop::now() + gossip::kLeaving + kMoment);
  }
  const auto identity = std::make_shared<gossip::MemberKey>();
  loop_.work(
      [identity, renew = config_.renew, epoch = config_.epoch] {
        // Of a new id any epoch is new.
        *identity = renew ? renew() : gossip::MemberKey{KeyPair::random().public_key, epoch};
      },
      lifetime_.guard([this, identity] {
        if (!is_leaving_) begin_anew(*identity);
      }));
}

void GossipService::begin_anew(const gossip::MemberKey& identity) {
  gossip::MembershipConfig config = first_config_;
  config.id = self_ = identity.id;
  config.epoch = identity.epoch;
  config.endpoint = membership_->self().endpoint;
  config.service_port = membership_->self().service_port;
  renewed_at_ = net::Loop::now();
  told_version_ = ~std::uint64_t{0};  // all has changed
  be_member(config);
  net::log_info("rejoined the cluster with the new identity " + self_.short_hex());
}

// ---- where others may be ----

bool GossipService::is_alone() const {
  return membership_->table().live() <= (config_.observer ? 0 : 1);
}

void GossipService::resolve() {
  for (const HostPort& name : config_.join) {
    Target& target = targets_[name];
    if (std::exchange(target.resolving, true)) continue;  // a slow name server
    loop_.resolve(name, lifetime_.guard([this, name](Result<std::vector<Endpoint>> found) {
      Target& resolved = targets_[name];
      resolved.resolving = false;
      resolved.failure = found ? "" : found.error().message;
      // A name that cannot be looked up for a while keeps what it had.
      if (left() || !found || std::exchange(resolved.endpoints, *found) == *found) return;
      tell_seeds();
    }));
  }
  resolve_timer_.arm(net::Loop::now() + (is_alone() ? kResolveAlone : kResolveInCompany));
}

void GossipService::check_joins() {
  const Time now = net::Loop::now();
  const auto intervals = static_cast<int>(1 + membership_->table().size() / kMembersPerJoinCheck);
  join_timer_.arm(now + intervals * kJoinCheckInterval);
  if (!is_alone()) {
    in_company_at_ = now;
    if (is_isolated_) net::log_info("found other cluster members");
  }
  is_isolated_ = now - in_company_at_ >= kAloneTooLong;
  net::ServiceChecks checks;
  for (const auto& [name, target] : targets_) {
    std::optional<std::string>& problem = checks[name.to_string()] = target.failure;
    if (target.failure.empty())
      problem = check_join(target.endpoints, *membership_, local(), is_isolated_);
    if (!problem) joins_.remove(name.to_string());  // its last state no longer holds
  }
  joins_.update(checks, now);
}

void GossipService::tell_seeds() {
  std::vector<Endpoint> seeds;
  for (const auto& [name, target] : targets_)
    seeds.insert(seeds.end(), target.endpoints.begin(), target.endpoints.end());
  seeds.insert(seeds.end(), config_.known.begin(),
               config_.known.begin() +
                   static_cast<std::ptrdiff_t>(std::min(config_.known.size(), kMaxKnownMembers)));
  std::sort(seeds.begin(), seeds.end());
  seeds.erase(std::unique(seeds.begin(), seeds.end()), seeds.end());
  membership_->set_seeds(std::move(seeds), net::Loop::now());
  drain();
}

// Only those that have answered: others may be nobody's members.
std::vector<Endpoint> GossipService::some_members() {
  std::vector<Endpoint> members;
  for (const auto& member : membership_->table().members())
    if (gossip::is_live(member.status) && member.proven && member.claim->id != self_)
      members.push_back(member.claim->endpoint);
  random_.shuffle(members);
  if (members.size() > kMaxKnownMembers) members.resize(kMaxKnownMembers);
  std::sort(members.begin(), members.end());
  return members;
}

void GossipService::keep_members() {
  std::vector<Endpoint> members = some_members();
  kept_members_ |= !members.empty();
  keep_timer_.arm(net::Loop::now() + (kept_members_ ? kKeepMembers : kKeepFirstMembers));
  if (members.empty()) return;  // those of earlier times are better than none
  loop_.work([keep = config_.keep, members = std::move(members)] { keep(members); }, [] {});
}

// ---- packets ----

void GossipService::on_datagram(const Endpoint& from, MutableBytes datagram) {
  if (left()) return;
  const auto opened = opener_->open(datagram);
  if (const auto* why = std::get_if<DatagramRefusal>(&opened)) return note_refusal(from, *why);
  last_sender_ = from;
  last_opened_at_ = net::Loop::now();
  const auto& good = std::get<OpenedDatagram>(opened);
  const Result<gossip::Packet> packet = gossip::decode_packet(good.packet);
  if (!packet)
    return net::log_debug("gossip from ", from.to_string(), ": ", packet.error().message);
  const bool asked = membership_->asks_owners();
  membership_->on_packet({from, good.sender, good.epoch, good.greeting}, *packet, net::Loop::now());
  drain();
  // All have answered that may own a swarm: who waits to announce it need not wait any longer. But
  // whoever is told may ask others, who answer as soon.
  const Time now = net::Loop::now();
  if (asked && !membership_->asks_owners() && !is_leaving_ && hurried_at_ + kMembersSettle <= now) {
    hurried_at_ = now;
    change_is_due_ = true;
    change_timer_.arm(now);
  }
}

void GossipService::note_refusal(const Endpoint& from, DatagramRefusal why) {
  if (from == last_sender_ && net::Loop::now() < last_opened_at_ + kCopiesWithin) return;
  if (why != DatagramRefusal::kUnknownKey || std::exchange(warned_of_key_, true)) return;
  net::log_warn(
      "dropping datagrams from ", from.to_string(),
      ": wrong cluster key, or not p2p traffic; check that all hosts have the same --cluster-key");
}

void GossipService::tell_change() {
  change_is_due_ = false;
  if (handlers_.on_change) handlers_.on_change();
}

// Members dial the service port at the gossip address, so a host that does not listen there must
// not become an owner. An address that is not this host's belongs to a NAT, which may forward the
// port.
void GossipService::update_service_port() {
  if (!config_.service_address || is_leaving_) return;
  const IpAddress address = membership_->self().endpoint.address;
  const bool listens_elsewhere =
      address != *config_.service_address &&
      (address.is_loopback() || std::ranges::count(net::host_addresses(), address) > 0);
  if (listens_elsewhere && membership_->self().service_port != 0)
    net::log_warn("this member cannot keep peer lists or names, since it gossips at ",
                  address.to_string(), " but listens only at ",
                  config_.service_address->to_string(),
                  "; give --gossip and --listen the same address");
  membership_->set_service_port(listens_elsewhere ? 0 : first_config_.service_port,
                                net::Loop::now());
}

void GossipService::drain() {
  update_service_port();
  while (auto action = membership_->poll_action()) {
    if (const auto* send = std::get_if<gossip::SendPacket>(&*action)) {
      const Bytes packet = gossip::encode_packet(send->packet);
      // The receiver may have any one of the keys.
      std::vector<Bytes> copies;
      socket_.send(
          send->where,
          send->to ? sealer_->seal(packet, session_tag_of(send->to->id, send->to->epoch), &copies)
                   : sealer_->seal_greeting(packet, &copies));
      for (const Bytes& copy : copies) socket_.send(send->where, copy);
    } else if (const auto* reached = std::get_if<gossip::Reached>(&*action)) {
      if (handlers_.on_reached) handlers_.on_reached(reached->id);
    } else if (const auto* known = std::get_if<gossip::AbsentKnown>(&*action)) {
      if (handlers_.on_absent_known) handlers_.on_absent_known(known->answers);
    } else {
      net::log_warn(
          "another process has this member's identity, probably from a copied state folder or "
          "disk; rejoining the cluster with a new identity");
      renew_timer_.arm(std::max(net::Loop::now(), renewed_at_ + kIdentityInterval));
    }
  }
  const std::uint64_t version = membership_->table().version();
  if (version != std::exchange(told_version_, version) && !std::exchange(change_is_due_, true))
    change_timer_.arm(net::Loop::now() + kMembersSettle);
  timer_.arm(membership_->next_timeout());
}

}  // namespace p2p::node
