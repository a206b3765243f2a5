#include "tracker/owner.h"

#include <algorithm>

#include "absl/strings/str_cat.h"
#include "base/check.h"
#include "base/take_front.h"

namespace p2p::tracker {
namespace {

// The endpoint with the most points; the first of equals, none where no points are given.
template <typename Points>
const Endpoint* best_of(const std::vector<Endpoint>& endpoints, Points points) {
  const Endpoint* best = nullptr;
  int most = 0;
  for (const Endpoint& endpoint : endpoints) {
    const int given = endpoint.is_dialable() ? points(endpoint.address) : 0;
    if (given > most) best = &endpoint, most = given;
  }
  return best;
}

// Of one that is not complete: never all, whatever it says.
std::uint8_t percent_of(std::uint16_t permille) {
  return static_cast<std::uint8_t>(std::min(permille / 10, kFullPercent - 1));
}

// A source has places for about this many, and finds the fast hosts only among those that dial it.
constexpr std::size_t kMaxSwarmAtSource = 100;

// A random list may lack a source, and a host that its peers supply would never ask for one.
void include_source(std::vector<PeerRecord>& peers, PeerTable& table, const Announce& announce,
                    const IpAddress& asker) {
  if (peers.empty() || table.swarm_size(announce.swarm) > kMaxSwarmAtSource) return;
  if (peers.front().far || std::ranges::any_of(peers, &PeerRecord::complete)) return;

  for (const TableEntry& source : table.sample_sources(announce.swarm, asker))
    if (announce.zone.empty() || source.zone == announce.zone)
      peers.front() = {source.endpoint, true};
}

bool same_family(const IpAddress& a, const IpAddress& b) { return a.is_v4() == b.is_v4(); }

}  // namespace

Owner::Owner(OwnerConfig config, Random random, Time now)
    : config_(std::move(config)),
      random_(random.fork("owner")),
      now_(now),
      names_(config_.limits, now),
      table_(config_.limits, random),
      announces_(config_.announces) {}

void Owner::advance(Time now) {
  now_ = std::max(now_, now);
  table_.expire(now_);
  unfollow_unasked();
  close_useless();
  std::erase_if(watched_, [&](const auto& swarm) { return swarm.second.until <= now_; });
}

void Owner::on_timeout(Time now) { advance(now); }

void Owner::on_connected(ConnectionId connection, const PeerId& peer, const IpAddress& observed,
                         Time now) {
  advance(now);
  const Time useless_at = end_of_life(config_.min_interval);
  P2P_CHECK(
      connections_
          .try_emplace(connection, Connection{peer, observed, {}, Time::min(), useless_at, false})
          .second);
  looks_.emplace_back(useless_at, connection);
}

void Owner::on_disconnected(ConnectionId connection, Time now) {
  advance(now);
  forget(connection);
}

void Owner::forget(ConnectionId id) {
  const auto found = connections_.find(id);
  if (found == connections_.end()) return;
  const Connection& connection = found->second;
  for (const SwarmId& swarm : connection.swarms) {
    stop_waiting(id, swarm);
    names_.leave(swarm, id, connection.peer);
    const auto entry = table_.find(swarm, connection.peer);
    if (!entry || entry->connection != id) continue;
    table_.expire_by(swarm, connection.peer, now_ + kDisconnectGrace);
    store(swarm, connection.peer);
    if (entry->gateway) dismiss(swarm, connection.peer);
  }
  end_subscriptions(connection, connection.swarms.size());
  connections_.erase(found);
}

// Each is looked at once in the shortest life, so that the order of looks is that in which they
// were noted down. It takes two of them to close one: when our host slept, what its peers have sent
// meanwhile is read only now.
void Owner::close_useless() {
  while (!looks_.empty() && looks_.front().first <= now_) {
    const ConnectionId id = looks_.front().second;
    looks_.pop_front();
    const auto found = connections_.find(id);
    if (found == connections_.end()) continue;
    Connection& connection = found->second;
    const bool useless = connection.useless_at <= now_;
    if (!useless || !std::exchange(connection.doubted, true)) {
      connection.doubted = useless;
      looks_.emplace_back(end_of_life(config_.min_interval), id);
      continue;
    }
    forget(id);
    actions_.push_back(CloseConnection{id, "timed out without an accepted request"});
  }
}

void Owner::note_use(Connection& connection, Duration interval) {
  connection.useless_at = std::max(connection.useless_at, end_of_life(interval));
  connection.doubted = false;
}

Time Owner::end_of_life(Duration interval) const {
  return now_ + std::chrono::duration_cast<Duration>(interval * kLifeIntervals);
}

void Owner::on_message(ConnectionId connection, const Message& message, Time now) {
  advance(now);
  const auto found = connections_.find(connection);
  if (found == connections_.end()) return;
  count(message);
  if (!admit(connection, found->second, message)) return;
  if (const auto* announce = std::get_if<Announce>(&message)) {
    on_announce(connection, found->second, *announce);
  } else if (const auto* lookup = std::get_if<Lookup>(&message)) {
    on_lookup(connection, found->second, *lookup);
  } else if (const auto* report = std::get_if<Report>(&message)) {
    on_report(connection, found->second, *report);
  } else if (const auto* request = std::get_if<ReportsRequest>(&message)) {
    send(connection, names_.reports(*request, now_, found->second.peer));
  } else if (const auto* frame = std::get_if<ReplicaFrame>(&message)) {
    if (keeps_replicas_)
      note_use(found->second, config_.min_interval);
    else if (!frame->closes)
      send(connection, ReplicaFrame{frame->swarm, 0, true});
  } else {
    forget(connection);
    actions_.push_back(CloseConnection{connection, "unexpected message from a peer"});
  }
}

bool Owner::admit(ConnectionId id, Connection& connection, const Message& message) {
  if (config_.announces.per_second == 0) return true;
  if (connection.observed.is_loopback() && !config_.limits_loopback) return true;
  const auto* announce = std::get_if<Announce>(&message);
  const auto* lookup = std::get_if<Lookup>(&message);
  const bool asks = std::holds_alternative<ReportsRequest>(message);
  const bool reports = std::holds_alternative<Report>(message) || asks;
  if (announce == nullptr && lookup == nullptr && !reports) return true;
  const auto due = static_cast<Duration::rep>(connection.swarms.size() + 1);
  Time& until = connection.announced_until;
  until = std::max(until, now_) + kAnnounceGap / due / (asks ? kReportsRequestsAsOne : 1);
  if (until - now_ > 2 * kAnnounceAhead) {
    forget(id);
    actions_.push_back(CloseConnection{id, "repeatedly exceeded the announce rate limit"});
    return false;
  }
  if (reports) return until - now_ <= kAnnounceAhead;
  const bool of_address = announces_.allow(connection.observed, now_);
  // The end of an entry is less work than its refusal, and is not answered.
  if (announce != nullptr && announce->event == Event::kStopped) return true;
  const SwarmId& swarm = announce != nullptr ? announce->swarm : lookup->swarm;
  if (until - now_ > kAnnounceAhead) {
    refuse(id, swarm, "too many announces on one connection");
    return false;
  }
  if (!of_address)
    refuse(id, swarm,
           absl::StrCat("too many announces from one address (",
                        announces_.per_second(connection.observed), " per second)"));
  return of_address;
}

void Owner::on_announce(ConnectionId id, Connection& connection, const Announce& announce) {
  if (!serves(announce.swarm)) return refuse(id, announce.swarm, "not served here");
  if (announce.event == Event::kStopped) return on_stopped(id, connection, announce.swarm);
  if (announce.word) return on_follower(id, connection, announce, draw_interval());
  const bool complete = announce.complete || announce.event == Event::kCompleted;
  const Duration interval = draw_interval(complete ? connection.swarms.size() : 0);
  const bool self = is_self(announce.swarm, connection.peer);
  const bool newcomer =
      !self && announce.event == Event::kStarted && !table_.find(announce.swarm, connection.peer);
  if (!self && !keep(id, connection, announce, interval)) return;
  if (config_.share) follow(id, announce, complete);
  if (!self) store(announce.swarm, connection.peer);

  note_use(connection, interval);
  Handout answer{announce.swarm, interval, {}};
  if (!complete) answer.peers = peers_for(announce, connection);
  if (newcomer && !complete) include_source(answer.peers, table_, announce, connection.observed);
  if (announce.reachable.has_value()) {  // it is left out beside a word
    if (complete && *announce.reachable) table_.set_reachable(announce.swarm, connection.peer);
    if (!complete && announce.starving && !newcomer)
      add_sources(answer.peers, announce, connection);
    else if (!complete)
      add_other_family(answer.peers, announce.swarm, connection);
    answer.disconnect =
        connections_.size() > config_.kept_connections && connection.swarms.size() == 1;
  }
  if (answer.disconnect)
    end_subscriptions(connection, std::erase(connection.swarms, announce.swarm));
  send(id, std::move(answer));
  if (newcomer) push_news(announce.swarm, connection.peer);
  if (!self && !complete && (newcomer || announce.starving))
    tell_complete(announce.swarm, connection.peer);
}

void Owner::tell_followers(const SwarmId& name, std::optional<ConnectionId> but) {
  for (const ConnectionId follower : names_.followers(name))
    if (follower != but)
      send(follower, Handout{name, Duration::zero(), {}, names_.signed_record(name)});
}

// It fetches nothing, and is in no peer table.
void Owner::on_follower(ConnectionId id, Connection& connection, const Announce& announce,
                        Duration interval) {
  if (!has_place(id, connection, announce.swarm)) return;
  auto word = hear_word(id, connection, announce);
  if (!word) return;
  note_swarm(connection, announce.swarm);
  if (announce.report)
    names_.report(announce.swarm, connection.peer, *announce.report,
                  founder_at(connection.observed), now_, id);
  note_use(connection, interval);
  send(id, Handout{announce.swarm, interval, {}, std::move(word)});
}

std::optional<Bytes> Owner::hear_word(ConnectionId id, const Connection& connection,
                                      const Announce& announce) {
  const SwarmId& name = announce.swarm;
  if (config_.share && names_.followers(name).empty()) actions_.push_back(StoreReadWord{name});
  // A publisher reads before it writes, and sends no report.
  const bool is_publisher = !announce.report && names_.followers(name).contains(id);
  switch (names_.hear(name, *announce.word, id, founder_at(connection.observed), now_)) {
    case NameTable::Heard::kFalse:
      refuse(id, name, "the record is not signed by this name's publisher");
      return std::nullopt;
    case NameTable::Heard::kFull:
      refuse(id, name, "too many names are followed here");
      return std::nullopt;
    case NameTable::Heard::kNews:
      if (is_publisher) names_.on_publisher(name);
      tell_followers(name, id);
      if (config_.share) actions_.push_back(StoreWord{name, *announce.word});
      return Bytes();
    case NameTable::Heard::kNothing:
      break;
  }
  const Bytes& last = names_.signed_record(name);
  return last == *announce.word ? Bytes() : last;
}

bool Owner::has_place(ConnectionId id, const Connection& connection, const SwarmId& swarm) {
  const auto network = founder_at(connection.observed);
  const auto own = network ? subscriptions_of_.find(*network) : subscriptions_of_.end();
  const std::size_t hosts = connection.observed.is_v4() ? 1 : kHostsOfNetwork;
  const char* excess = nullptr;
  if (connection.swarms.size() >= kMaxSwarmsPerConnection)
    excess = "too many contents announced on one connection";
  else if (own != subscriptions_of_.end() &&
           own->second >= config_.limits.subscriptions_per_address * hosts)
    excess = "too many contents and names announced from one address";
  else if (subscriptions_ >= config_.limits.subscriptions)
    excess = "too many contents and names announced here";
  if (excess == nullptr || std::ranges::count(connection.swarms, swarm) > 0) return true;
  refuse(id, swarm, excess);
  return false;
}

void Owner::note_swarm(Connection& connection, const SwarmId& swarm) {
  if (std::ranges::count(connection.swarms, swarm) > 0) return;
  connection.swarms.push_back(swarm);
  ++subscriptions_;
  ++subscriptions_of_[connection.observed.network()];
}

void Owner::end_subscriptions(const Connection& connection, std::size_t count) {
  if (count == 0) return;
  subscriptions_ -= count;
  const auto own = subscriptions_of_.find(connection.observed.network());
  own->second -= count;
  if (own->second == 0) subscriptions_of_.erase(own);
}

bool Owner::keep(ConnectionId id, Connection& connection, const Announce& announce,
                 Duration interval) {
  if (!has_place(id, connection, announce.swarm)) return false;
  TableEntry entry;
  entry.peer = connection.peer;
  entry.endpoint = endpoint_of(connection, announce);
  entry.complete = announce.complete || announce.event == Event::kCompleted;
  entry.expires = end_of_life(interval);
  entry.connection = id;
  entry.zone = announce.zone;
  if (announce.local) {
    const SiteAddress site{connection.observed, *announce.local};
    if (accepts_site(site, entry.endpoint)) entry.site = site;
  }
  entry.has_part = is_finished_part(announce.have_permille, entry.complete);
  if (!entry.complete && !entry.has_part) entry.have_percent = percent_of(announce.have_permille);
  Status kept = table_.put(announce.swarm, entry, connection.observed);
  if (!kept) {
    refuse(id, announce.swarm, std::move(kept).error().message);
    return false;
  }
  if (config_.trust_advertised)
    connection.addresses = announce.advertised.size() > 1 ? announce.advertised : announce.others;
  note_swarm(connection, announce.swarm);
  return true;
}

void Owner::on_stopped(ConnectionId id, Connection& connection, const SwarmId& swarm) {
  end_subscriptions(connection, std::erase(connection.swarms, swarm));
  if (connection.swarms.size() < connection.swarms.capacity() / 4)
    connection.swarms.shrink_to_fit();
  stop_waiting(id, swarm);
  names_.leave(swarm, id, connection.peer);
  const auto entry = table_.find(swarm, connection.peer);
  if (!entry) return;
  if (entry->connection != id && connections_.contains(entry->connection)) return;
  if (entry->gateway) dismiss(swarm, connection.peer);
  table_.remove(swarm, connection.peer);
  store_removal(swarm, connection.peer);
}

void Owner::on_lookup(ConnectionId id, Connection& connection, const Lookup& lookup) {
  if (!serves(lookup.swarm)) return refuse(id, lookup.swarm, "not served here");
  const Duration interval = draw_interval();
  note_use(connection, interval);
  if (lookup.watches) send_figures(id, connection, lookup.swarm);
  send(id, Handout{lookup.swarm, interval, handout(lookup.swarm, connection, lookup.want, true)});
}

void Owner::count(const Message& message) {
  if (const auto* announce = std::get_if<Announce>(&message))
    ++stats_.announces[static_cast<std::size_t>(announce->event)];
  else if (std::holds_alternative<Lookup>(message))
    ++stats_.lookups;
}

void Owner::send(ConnectionId id, Message message) {
  if (const auto* handout = std::get_if<Handout>(&message))
    ++(handout->interval == Duration::zero() ? stats_.news : stats_.handouts);
  else if (std::holds_alternative<Refusal>(message))
    ++stats_.refusals;
  actions_.push_back(SendMessage{id, std::move(message)});
}

void Owner::refuse(ConnectionId id, const SwarmId& swarm, std::string text) {
  send(id, Refusal{swarm, std::move(text)});
}

void Owner::push_news(const SwarmId& swarm, const PeerId& newcomer) {
  const auto entry = table_.find(swarm, newcomer);
  if (!entry || !entry->endpoint.is_dialable()) return;
  push_site_news(swarm, *entry);
  // In a crowd, all have neighbours enough, and a seeder needs its uplink for the data.
  if (selves_.contains(swarm) && table_.swarm_size(swarm) > kMaxPeersInMessage) return;
  const PeerRecord near{entry->endpoint, entry->complete};
  const PeerRecord far{entry->endpoint, entry->complete, true};
  if (entry->zone.empty()) {
    for (const PeerId& peer : table_.sample_incomplete(swarm, newcomer, kNewsPeers)) {
      const auto reader = table_.find(swarm, peer);
      if (reader->zone.empty() || reader->gateway)
        push(swarm, peer, reader->zone.empty() ? near : far);
    }
    return;
  }
  for (const PeerId& peer : table_.sample_incomplete_near(swarm, newcomer, kNewsPeers))
    push(swarm, peer, near);
  if (!entry->gateway) return;
  for (const PeerId& peer : table_.sample_gateways(swarm, newcomer, kNewsPeers))
    push(swarm, peer, far);
}

void Owner::tell_complete(const SwarmId& swarm, const PeerId& seeker) {
  const auto entry = table_.find(swarm, seeker);
  if (!entry || !entry->endpoint.is_dialable()) return;
  const PeerRecord record{entry->endpoint};
  const bool near = !entry->zone.empty() && !entry->gateway;
  for (const PeerId& peer : near ? table_.sample_complete_near(swarm, seeker, kReachingPeers)
                                 : table_.sample_complete(swarm, kReachingPeers))
    push(swarm, peer, record);
}

void Owner::push(const SwarmId& swarm, const PeerId& to, const PeerRecord& record) {
  const ConnectionId id = table_.find(swarm, to)->connection;
  const auto connection = connections_.find(id);
  if (connection == connections_.end()) return;  // gone, and in its grace
  if (record.endpoint.address.is_loopback() && !connection->second.observed.is_loopback()) return;
  send(id, Handout{swarm, Duration::zero(), {record}});
}

// A gateway goes: the first of a few others that is connected takes its place.
void Owner::dismiss(const SwarmId& swarm, const PeerId& peer) {
  table_.dismiss(swarm, peer);
  for (const PeerId& next : table_.sample_incomplete_near(swarm, peer, kNewsPeers)) {
    const auto entry = table_.find(swarm, next);
    const auto connection = connections_.find(entry->connection);
    if (entry->gateway || connection == connections_.end()) continue;
    table_.appoint(swarm, next, false, now_);
    auto far = table_.sample_far(swarm, next, connection->second.observed, kFarPeers);
    if (!has_self_in(swarm, entry->zone))
      add_self(far, swarm, connection->second, kFarPeers, 0, true);
    if (!far.empty()) send(entry->connection, Handout{swarm, Duration::zero(), std::move(far)});
    return;
  }
}

bool Owner::serves(const SwarmId& swarm) const {
  return !config_.own_swarms_only || selves_.contains(swarm);
}

bool Owner::is_self(const SwarmId& swarm, const PeerId& peer) const {
  const auto self = selves_.find(swarm);
  return self != selves_.end() && self->second.peer == peer;
}

Endpoint Owner::endpoint_of(const Connection& connection, const Announce& announce) const {
  const IpAddress& observed = connection.observed;
  // Port 0 says that nobody should dial, whatever is advertised.
  const bool is_trusted = config_.trust_advertised || trusted_swarms_.contains(announce.swarm);
  if (is_trusted && announce.port != 0) {
    const Endpoint* best = best_of(announce.advertised, [&](const IpAddress& address) {
      if (address.is_loopback()) return observed.is_loopback() ? 1 : 0;
      return same_family(address, observed) ? 3 : 2;
    });
    if (best != nullptr) return *best;
  }
  return Endpoint{observed, announce.port};
}

std::vector<PeerRecord> Owner::handout(const SwarmId& swarm, const Connection& to, std::size_t want,
                                       bool with_shares) {
  want = std::min(want, kMaxPeersInMessage);
  std::vector<PeerRecord> peers = table_.sample(swarm, to.peer, to.observed, want, with_shares);
  add_self(peers, swarm, to, want, table_.swarm_size(swarm), false, with_shares);
  return peers;
}

std::vector<PeerRecord> Owner::peers_for(const Announce& announce, const Connection& to) {
  const SwarmId& swarm = announce.swarm;
  const auto entry = table_.find(swarm, to.peer);
  auto peers = entry && !entry->zone.empty() ? handout_by_zone(announce, to)
                                             : handout(swarm, to, announce.want);
  // Looked up again: it may have just become a gateway.
  if (entry && entry->site) add_site_peers(peers, swarm, *table_.find(swarm, to.peer));
  return peers;
}

void Owner::add_sources(std::vector<PeerRecord>& peers, const Announce& announce,
                        const Connection& to) {
  const SwarmId& swarm = announce.swarm;
  const auto is_far = [&](std::string_view zone) {
    return !announce.zone.empty() && zone != announce.zone;
  };
  std::vector<PeerRecord> sources;
  for (const TableEntry& entry : table_.sample_sources(swarm, to.observed)) {
    sources.push_back({entry.endpoint, true, is_far(entry.zone)});
    for (const Endpoint& other : other_addresses(entry, to))
      sources.push_back({other, true, is_far(entry.zone)});
  }
  if (const auto self = selves_.find(swarm); self != selves_.end() && self->second.complete)
    add_self(sources, swarm, to, sources.size() + 1, 0, is_far(self->second.zone));

  for (const PeerRecord& source : sources)
    if (std::ranges::count(peers, source.endpoint, &PeerRecord::endpoint) == 0)
      peers.insert(peers.begin(), source);
  peers.resize(std::min(peers.size(), kMaxPeersInMessage));
}

std::vector<PeerRecord> Owner::handout_by_zone(const Announce& announce, const Connection& to) {
  const SwarmId& swarm = announce.swarm;
  const std::size_t want = std::min<std::size_t>(announce.want, kMaxPeersInMessage);
  // One that has just started has not asked anybody yet.
  const bool starves = announce.starving && announce.event != Event::kStarted;
  const bool was_gateway = table_.find(swarm, to.peer)->gateway;
  const bool is_gateway = table_.appoint(swarm, to.peer, starves, now_);
  const bool self_is_near = has_self_in(swarm, table_.find(swarm, to.peer)->zone);

  std::vector<PeerRecord> peers = table_.sample_near(swarm, to.peer, to.observed, want);
  if (self_is_near) add_self(peers, swarm, to, want, table_.zone_size(swarm, to.peer), false);
  if (!is_gateway) return peers;
  std::size_t far_want = std::max(kFarPeers, want - peers.size());
  if (was_gateway) far_want = std::min(far_want, want);
  auto far = table_.sample_far(swarm, to.peer, to.observed, far_want);
  if (!self_is_near) add_self(far, swarm, to, far_want, 0, true);
  peers.resize(std::min(peers.size(), std::max(want, far.size()) - far.size()));
  peers.insert(peers.end(), far.begin(), far.end());
  return peers;
}

bool Owner::has_self_in(const SwarmId& swarm, std::string_view zone) const {
  const auto self = selves_.find(swarm);
  return self != selves_.end() && self->second.zone == zone;
}

void Owner::add_self(std::vector<PeerRecord>& peers, const SwarmId& swarm, const Connection& to,
                     std::size_t want, std::size_t others, bool far, bool with_shares) {
  const auto self = selves_.find(swarm);
  if (self == selves_.end() || self->second.peer == to.peer || want == 0) return;
  const Endpoint* endpoint = best_of(self->second.endpoints, [&](const IpAddress& address) {
    const int family = same_family(address, to.observed) ? 1 : 0;
    if (address.is_loopback()) return to.observed.is_loopback() ? 3 + family : 0;
    return 1 + family;
  });
  if (endpoint == nullptr) return;
  PeerRecord record{*endpoint, self->second.complete, far};
  if (with_shares) record.have_percent = self->second.have_percent;
  if (peers.size() < want) {
    peers.push_back(record);
    std::swap(peers.back(), peers[random_.below(peers.size())]);
  } else if (random_.below(others + 1) < want) {
    // One more member of the swarm, as likely as each of the others to be among those drawn.
    peers[random_.below(peers.size())] = record;
  }
}

void Owner::set_self(const SwarmId& swarm, const PeerId& self, std::vector<Endpoint> endpoints,
                     bool complete, std::string zone, std::uint16_t have_permille) {
  selves_.insert_or_assign(swarm, Self{self, std::move(endpoints), complete, std::move(zone),
                                       complete ? kFullPercent : percent_of(have_permille)});
  if (is_finished_part(have_permille, complete)) selves_.at(swarm).have_percent.reset();
}

// Every entry announces once an interval: entries / interval announces arrive a second.
Duration Owner::draw_interval(std::size_t renewed_swarms) {
  double seconds = to_seconds(config_.max_interval);
  if (config_.announces_per_second > 0)
    seconds =
        std::min(seconds, static_cast<double>(table_.entry_count() + names_.follower_count()) /
                              config_.announces_per_second);
  const double for_connection = std::min(static_cast<double>(renewed_swarms) / kRenewalsPerSecond,
                                         to_seconds(config_.max_interval));
  seconds = std::max({seconds, for_connection, to_seconds(config_.min_interval)});
  seconds *= 1 + kIntervalJitter * (2 * random_.unit() - 1);
  const Duration interval = std::clamp(from_seconds(std::min(seconds, to_seconds(kMaxInterval))),
                                       kMinInterval, kMaxInterval);
  return std::chrono::duration_cast<std::chrono::milliseconds>(interval);
}

std::optional<OwnerAction> Owner::poll_action() { return take_front(actions_); }

}  // namespace p2p::tracker
