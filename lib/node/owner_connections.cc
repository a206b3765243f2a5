#include "node/owner_connections.h"

#include <algorithm>
#include <utility>

#include "absl/strings/ascii.h"
#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "crypto/keys.h"
#include "crypto/rendezvous.h"
#include "net/sockets/address.h"
#include "node/node.h"
#include "tracker/owner.h"

namespace p2p::node {
namespace {

// One announce for each of them, as at a shutdown, must fit into the send queue.
constexpr std::size_t kSwarmsPerOwnerConnection = 1024;
static_assert(kSwarmsPerOwnerConnection <= tracker::kMaxSwarmsPerConnection);

std::string key_problem(const Secret& psk) {
  return psk == open_tracker_key()
             ? "requires a cluster key; pass --cluster-key FILE"
             : "rejected this host's cluster key; pass the same --cluster-key FILE to both";
}

std::string outage_reason(const Error& why, const Secret& psk) {
  return why.code == ErrorCode::kRefused ? "it " + key_problem(psk) : why.message;
}

bool is_on_one_network(const Endpoint& listener) {
  return listener.is_dialable() && !listener.address.is_loopback();
}

// The listener takes only IPv4, and the owner is reached by IPv6.
bool is_other_family(const IpAddress& owner, const Endpoint& listener) {
  return listener.port != 0 && listener.address.is_v4() && !listener.address.is_loopback() &&
         !owner.is_v4() && !owner.is_loopback();
}

std::vector<Endpoint> listening_addresses(const Endpoint& listener) {
  std::vector<Endpoint> all = reachable_endpoints(listener);
  all.resize(std::min(all.size(), tracker::kMaxAdvertised));
  return all;
}

// Our listener on the network that leads to the owner. None if other hosts cannot dial it there.
std::optional<Endpoint> listener_towards(const Endpoint& owner, const Endpoint& listener) {
  if (listener.port == 0 || owner.address.is_loopback()) return std::nullopt;
  const std::optional<IpAddress> source = net::source_address(owner);
  if (!source) return std::nullopt;
  const bool listens_there = listener.address.is_any()
                                 ? source->is_v4() || !listener.address.is_v4()
                                 : listener.address == *source;
  const Endpoint local{*source, listener.port};
  if (!listens_there || !local.is_dialable()) return std::nullopt;
  return local;
}

// Debian maps a host's own name to 127.0.1.1. An owner lists a peer at the source address of its
// connection, so over loopback this host would be hidden from all others. Returns the owner at our
// network address, unless the user has asked for loopback.
std::optional<Endpoint> avoiding_loopback(const std::string& name, const Endpoint& resolved,
                                          const Endpoint& listener) {
  if (!resolved.address.is_loopback() || listener.port == 0) return std::nullopt;
  if (IpAddress::parse(name) || absl::StrContains(absl::AsciiStrToLower(name), "localhost"))
    return std::nullopt;

  const IpAddress own = reachable_endpoints(listener).front().address;
  if (own.is_loopback()) return std::nullopt;
  return Endpoint{own, resolved.port};
}

}  // namespace

Error explain_refusal(const OwnerAddress& owner, Error why) {
  if (owner.is_tracker && why.code == ErrorCode::kRefused)
    why.message = absl::StrCat("tracker ", owner.where.to_string(), " ", key_problem(owner.psk));
  return why;
}

bool OwnerConnections::may_name(const IpAddress& owner, const IpAddress& peer) {
  if (owner.is_loopback()) return true;
  return !peer.is_loopback() && (!peer.is_link_local() || owner.is_link_local());
}

net::TransportConfig short_messages() { return {.lanes = 0, .short_messages = true}; }

OwnerConnections::OwnerConnections(net::Loop& loop, net::Transport& transport, Random random,
                                   std::size_t max_connections)
    : loop_(loop), transport_(transport), random_(random), max_connections_(max_connections) {}

// ---- places ----

PlaceId OwnerConnections::join(const OwnerAddress& address, const SwarmId& swarm,
                               PlaceHandlers handlers) {
  const PlaceId id = next_id_++;
  const OwnerId owner_id = owner_for(address, swarm);
  Owner& owner = owners_.at(owner_id);
  owner.address.is_tracker |= address.is_tracker;
  owner.places.emplace(swarm, id);
  places_.emplace(id, Place{owner_id, swarm, std::move(handlers)});
  remind(id);
  if (owner.failure && owner.retry_at != kNever) {  // somebody may have just started it
    owner.retry_at = std::min(owner.retry_at, owner.tried_at + tracker::kFirstRetry);
    arm();
  }
  return id;
}

// A swarm has one place on a connection: two lists of owners may name the same one, and what one of
// them tells it does not count for the other.
OwnerConnections::OwnerId OwnerConnections::owner_for(const OwnerAddress& address,
                                                      const SwarmId& swarm) {
  std::string name = owner_name(address.where);
  for (const auto& [id, owner] : owners_)
    if (owner.name == name && owner.address.psk == address.psk && !owner.places.contains(swarm) &&
        owner.places.size() < kSwarmsPerOwnerConnection)
      return id;
  const OwnerId id = next_id_++;
  Owner& owner = owners_[id];
  owner.address = address;
  owner.name = std::move(name);
  owner.retry_at = net::Loop::now();
  arm();
  return id;
}

bool OwnerConnections::is_open(PlaceId place) const {
  const auto found = places_.find(place);
  return found != places_.end() && found->second.open;
}

void OwnerConnections::remind(PlaceId id) {
  const Place& place = places_.at(id);
  Owner& owner = owners_.at(place.owner);
  if (!owner.open) {
    // Another owner can stand in meanwhile.
    if (owner.failure) tell_lost({id}, *owner.failure);
  } else if (!place.open && std::ranges::count(owner.waiting, id) == 0) {
    owner.waiting.push_back(id);
    later([this, owner_id = place.owner] { open_next(owner_id); });
  }
}

void OwnerConnections::send(PlaceId id, tracker::Message message) {
  if (!is_open(id)) return;
  Place& place = places_.at(id);
  Owner& owner = owners_.at(place.owner);
  auto* announce = std::get_if<tracker::Announce>(&message);
  const bool is_answered = announce && announce->event != tracker::Event::kStopped;
  const bool announces_listener = is_answered && announce->port != 0;
  if (announces_listener && !announce->word) announce->local = owner.local;
  // The owner would list the source address of this connection, where nothing listens.
  if (announces_listener && announce->advertised.empty() && !owner.local &&
      (is_on_one_network(transport_.local()) || is_other_family(owner.at, transport_.local())))
    announce->advertised = listening_addresses(transport_.local());
  if (announces_listener && announce->advertised.empty() && owner.local && announce->reachable &&
      transport_.cluster_keys().is_current(owner.address.psk)) {
    announce->others = listening_addresses(transport_.local());
    std::erase(announce->others, *owner.local);
  }
  if (is_answered && place.answered && !place.accepted) {
    if (!place.again) owner.waiting.push_back(id);
    place.again = std::move(message);
    return later([this, owner_id = place.owner] { open_next(owner_id); });
  }
  const bool is_frame = std::holds_alternative<tracker::ReplicaFrame>(message);
  if (!is_answered && !is_frame && place.swarm != kProbeSwarm) count(owner);
  transport_.send(owner.connection, net::WireMessage(std::move(message)));
}

// Lets the next have its turn.
void OwnerConnections::shut(Place& place) {
  if (!std::exchange(place.open, false)) return;
  Owner& owner = owners_.at(place.owner);
  place.again.reset();
  if (std::exchange(place.accepted, false)) --owner.accepted;
  if (place.answered) return;
  --owner.opening;
  if (!owner.waiting.empty()) later([this, owner_id = place.owner] { open_next(owner_id); });
}

void OwnerConnections::leave(PlaceId id) {
  const auto found = places_.find(id);
  if (found == places_.end()) return;
  shut(found->second);
  const OwnerId owner_id = found->second.owner;
  Owner& owner = owners_.at(owner_id);
  owner.places.erase(found->second.swarm);
  places_.erase(found);
  if (!owner.places.empty()) return;
  if (owner.connection != 0) {
    by_connection_.erase(owner.connection);
    transport_.close(owner.connection);
  }
  owners_.erase(owner_id);
}

void OwnerConnections::give_up(PlaceId id) {
  const auto found = places_.find(id);
  if (found == places_.end()) return;
  const bool was_asked = found->second.open && !found->second.again;
  shut(found->second);
  const Owner& owner = owners_.at(found->second.owner);
  if (was_asked && owner.open && net::Loop::now() - owner.heard_at >= tracker::kAnswerTimeout)
    fail(found->second.owner,
         unreachable_error(Cause::kTimeout, owner.address.where.to_string(), " is not responding"));
}

void OwnerConnections::on_moved(bool any_gone) {
  for (auto& [id, owner] : owners_) {
    if (any_gone && owner.connection != 0)
      fail(id, unreachable_error(owner.address.where.to_string(),
                                 ": reconnecting, since this host's address changed"));
    owner.retry.reset();
    if (owner.retry_at != kNever) owner.retry_at = net::Loop::now();
  }
  arm();
}

void OwnerConnections::open_next(OwnerId id) {
  while (true) {
    const auto found = owners_.find(id);
    if (found == owners_.end()) return;
    Owner& owner = found->second;
    if (!owner.open || owner.waiting.empty() || !may_open(owner)) return;
    const auto next = places_.find(owner.waiting.front());
    owner.waiting.pop_front();
    if (next == places_.end()) continue;  // it has left
    Place& place = next->second;
    if (place.open && !place.again) continue;  // it has had its turn
    place.answered = false;
    ++owner.opening;
    if (place.again) {
      transport_.send(owner.connection,
                      net::WireMessage(*std::exchange(place.again, std::nullopt)));
      continue;
    }
    place.open = true;
    const auto on_open = place.handlers.on_open;  // which may leave
    on_open();
  }
}

bool OwnerConnections::may_open(Owner& owner) {
  owner.next_turn_at = kNever;
  if (owner.opening >= std::min(kOpeningPlaces, kFirstPlaces + owner.accepted)) return false;
  // Half of what is allowed: the rest is for what those who are announced have to say.
  const Time turn = owner.announced_until - tracker::kAnnounceAhead / 2;
  if (turn <= net::Loop::now()) return true;
  owner.next_turn_at = turn;
  arm();
  return false;
}

// As tracker::Owner::admit() does.
void OwnerConnections::count(Owner& owner) {
  const auto swarms = static_cast<Duration::rep>(owner.accepted + 1);
  owner.announced_until =
      std::max(owner.announced_until, net::Loop::now()) + tracker::kAnnounceGap / swarms;
}

// ---- connections ----

void OwnerConnections::arm() {
  Time next = kNever;
  for (const auto& [id, owner] : owners_)
    next = std::min({next, owner.retry_at, owner.next_turn_at});
  timer_.arm(next);
}

void OwnerConnections::dial_due() {
  const Time now = net::Loop::now();
  std::vector<OwnerId> due, turns;
  for (auto& [id, owner] : owners_) {
    if (owner.retry_at <= now) due.push_back(id);
    if (owner.next_turn_at > now) continue;
    owner.next_turn_at = kNever;
    turns.push_back(id);
  }
  for (const OwnerId id : due) dial(id);
  for (const OwnerId id : turns) open_next(id);
  arm();
}

void OwnerConnections::dial(OwnerId id) {
  Owner& owner = owners_.at(id);
  owner.retry_at = kNever;
  owner.tried_at = net::Loop::now();
  const std::size_t attempt = ++owner.attempts;
  loop_.resolve(owner.address.where,
                lifetime_.guard([this, id, attempt](Result<std::vector<Endpoint>> found) {
                  on_resolved(id, attempt, std::move(found));
                }));
}

void OwnerConnections::on_resolved(OwnerId id, std::size_t attempt,
                                   Result<std::vector<Endpoint>> found) {
  const auto at = owners_.find(id);
  if (at == owners_.end()) return;
  Owner& owner = at->second;
  if (!found) return fail(id, found.error());
  if (!make_space_for(owner))
    return fail(id, limit_error(owner.address.where.to_string(), ": all ", max_connections_,
                                " connections for trackers and members are in use"));

  // An owner lists this host at the source address of the connection.
  std::stable_partition(found->begin(), found->end(), [this](const Endpoint& each) {
    return !is_other_family(each.address, transport_.local());
  });
  const Endpoint& resolved = (*found)[(attempt - 1) % found->size()];
  const auto better = avoiding_loopback(owner.address.where.host, resolved, transport_.local());
  owner.fallback = better ? std::optional(resolved) : std::nullopt;
  owner.connection = transport_.dial(better.value_or(resolved), owner.address.psk);
  by_connection_[owner.connection] = id;
}

// False: those that have a connection have as many contents, or more.
bool OwnerConnections::make_space_for(const Owner& owner) {
  if (by_connection_.size() < max_connections_) return true;
  const auto fewer = [this](const auto& a, const auto& b) {
    return owners_.at(a.second).places.size() < owners_.at(b.second).places.size();
  };
  const auto least = std::min_element(by_connection_.begin(), by_connection_.end(), fewer);
  if (least == by_connection_.end()) return false;
  const OwnerId id = least->second;
  if (owners_.at(id).places.size() >= owner.places.size()) return false;
  fail(id,
       limit_error(
           "connection limit reached; closed in favour of a tracker or member with more contents"));
  return true;
}

// The connection is gone, or ends here; or there was none.
void OwnerConnections::fail(OwnerId id, Error why) {
  Owner& owner = owners_.at(id);
  why = explain_refusal(owner.address, std::move(why));
  if (owner.connection != 0 && by_connection_.erase(owner.connection) != 0)
    transport_.close(owner.connection);
  owner.connection = 0;
  owner.open = false;
  owner.waiting.clear();
  owner.opening = owner.accepted = 0;
  owner.announced_until = Time{};
  owner.next_turn_at = kNever;
  owner.retry_at = net::Loop::now() + with_jitter(owner.retry.next(), random_);
  std::vector<PlaceId> lost;
  for (const auto& [swarm, place] : owner.places) {
    Place& closed = places_.at(place);
    closed.open = closed.accepted = false;
    closed.again.reset();
    lost.push_back(place);
  }
  owner.failure = why;
  if (!std::exchange(owner.has_responded, false)) owner.health = why;
  tell_lost(std::move(lost), std::move(why));
  arm();
}

void OwnerConnections::tell_lost(std::vector<PlaceId> places, Error why) {
  later([this, places = std::move(places), why = std::move(why)] {
    for (const PlaceId id : places) {
      const auto found = places_.find(id);
      if (found == places_.end() || found->second.open) continue;
      const auto on_lost = found->second.handlers.on_lost;  // which may leave
      on_lost(why);
    }
  });
}

void OwnerConnections::later(std::function<void()> task) {
  loop_.post(lifetime_.guard(std::move(task)));
}

net::ServiceChecks OwnerConnections::tracker_checks() const {
  net::ServiceChecks checks;
  for (const auto& [id, owner] : owners_) {
    if (!owner.address.is_tracker) continue;
    std::optional<std::string>& problem = checks[owner.address.where.to_string()];
    if (!owner.health || problem == "") continue;
    problem = *owner.health ? "" : outage_reason(owner.health->error(), owner.address.psk);
  }
  return checks;
}

// ---- events ----

void OwnerConnections::on_opened(net::ConnectionId id, const net::Opened& opened) {
  const OwnerId owner_id = by_connection_.at(id);
  Owner& owner = owners_.at(owner_id);
  owner.at = opened.remote.address;
  owner.local = listener_towards(opened.remote, transport_.local());

  const Endpoint& listener = transport_.local();
  const bool sees_other_address =
      is_other_family(owner.at, listener) ||
      (is_on_one_network(listener) && !owner.at.is_loopback() && !owner.local);
  if (sees_other_address && owner.address.is_tracker && transport_.cluster_keys().current().empty())
    net::log_warn("tracker ", owner.address.where.to_string(),
                  " sees this host at another address than that of --listen, so peers "
                  "may not reach it; listen on :",
                  listener.port, ", or use a cluster key");
  owner.open = true;
  owner.failure.reset();
  owner.said.reset();
  owner.heard_at = net::Loop::now();
  for (const auto& [swarm, place] : owner.places) owner.waiting.push_back(place);
  std::sort(owner.waiting.begin(), owner.waiting.end());
  open_next(owner_id);
}

void OwnerConnections::on_message(net::ConnectionId id, const tracker::Message& message) {
  const auto connection = by_connection_.find(id);
  if (connection == by_connection_.end()) return;  // it was left, and says more
  const OwnerId owner_id = connection->second;
  Owner& owner = owners_.at(owner_id);
  owner.heard_at = net::Loop::now();
  const SwarmId swarm = std::visit([](const auto& each) { return each.swarm; }, message);
  std::optional<bool> accepts;  // where it is an answer
  if (const auto* handout = std::get_if<tracker::Handout>(&message)) {
    if (handout->interval != Duration::zero()) accepts = true;
    owner.retry.reset();
    owner.has_responded = true;
    owner.health = Status();
  } else if (const auto* refusal = std::get_if<tracker::Refusal>(&message)) {
    accepts = false;
    owner.health = limit_error("it rejects requests: " + refusal->text);
    if (swarm == SwarmId()) owner.said = refusal->text;
  } else if (std::holds_alternative<tracker::ReplicaFrame>(message)) {
    owner.retry.reset();
    owner.has_responded = true;
  } else if (!std::holds_alternative<tracker::Watch>(message) &&
             !std::holds_alternative<tracker::Reports>(message)) {
    return fail(owner_id, malformed_error(owner.address.where.to_string(),
                                          ": unexpected message on an announce connection"));
  }
  if (accepts) count(owner);
  const auto found = owner.places.find(swarm);
  if (found == owner.places.end()) return;  // it has left
  Place& place = places_.at(found->second);
  if (!place.open) return;
  // A replica stream needs a turn to open, but is outside the owner's rate limit.
  if (std::holds_alternative<tracker::ReplicaFrame>(message)) accepts = false;
  if (accepts) {
    if (!std::exchange(place.answered, true)) --owner.opening;
    if (swarm == kProbeSwarm) accepts = false;  // only announced swarms raise the allowed rate
    owner.accepted += *accepts ? 1 : 0;
    owner.accepted -= std::exchange(place.accepted, *accepts) ? 1 : 0;
  }
  const auto on_message = place.handlers.on_message;  // which may leave
  tracker::Message heard = message;
  if (auto* handout = std::get_if<tracker::Handout>(&heard))
    std::erase_if(handout->peers, [at = owner.at](const tracker::PeerRecord& peer) {
      return !may_name(at, peer.endpoint.address);
    });
  on_message(heard);
  open_next(owner_id);
}

void OwnerConnections::on_closed(net::ConnectionId id, const Error& why) {
  const auto connection = by_connection_.find(id);
  if (connection == by_connection_.end()) return;
  const OwnerId owner_id = connection->second;
  by_connection_.erase(connection);
  Owner& owner = owners_.at(owner_id);
  if (const auto fallback = std::exchange(owner.fallback, std::nullopt); fallback && !owner.open) {
    owner.connection = transport_.dial(*fallback, owner.address.psk);
    by_connection_[owner.connection] = owner_id;
    return;
  }
  if (!owner.said) return fail(owner_id, why);
  fail(owner_id, why.reworded(owner.address.where.to_string(), ": ", *owner.said));
}

}  // namespace p2p::node
