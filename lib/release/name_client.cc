#include "release/name_client.h"

#include <algorithm>
#include <chrono>
#include <set>
#include <utility>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "gossip/ownership.h"
#include "net/log.h"
#include "net/service_health.h"
#include "node/link_owners.h"
#include "node/node.h"
#include "node/observer.h"
#include "os/host_name.h"
#include "release/records.h"
#include "tracker/name_table.h"

namespace p2p::release {
namespace {

// The trackers of one name, and the members that own it.
constexpr std::size_t kMaxConnections = 2 * kMaxLinkAddresses + 2 * gossip::kOwners;
constexpr Duration kDiscoveryPoll = std::chrono::milliseconds(10);
// Under churn the member table may never be in sync, so it is used after this long without growth.
constexpr Duration kTableStable = std::chrono::seconds(5);
constexpr Duration kConnectionPoll = std::chrono::milliseconds(20);
constexpr Duration kPollRetry = std::chrono::milliseconds(200);

}  // namespace

NameClient::NameClient(net::Loop& loop, Keyring keys, SessionRequest request, SessionEvents events)
    : loop_(loop),
      keys_(std::move(keys)),
      request_(std::move(request)),
      events_(std::move(events)),
      swarm_(request_.link.key().swarm()),
      transport_(loop, node::short_messages(),
                 [this](const net::Event& event) { on_event(event); }),
      connections_(loop, transport_, Random(random_seed()), kMaxConnections) {
  transport_.set_cluster_keys(keys_.secrets());
  const std::vector<HostPort>& of_link = request_.link.trackers;
  for (const auto& trackers : {of_link, node::new_trackers(of_link, request_.trackers)})
    if (!trackers.empty()) announce_at(trackers, request_.follows ? node::kTrackerSpread : 0);
  if (!request_.link.members.empty()) join_cluster();
}

Secret NameClient::psk() const { return keys_.empty() ? open_tracker_key() : keys_[0]; }

node::AnnounceClient& NameClient::announce_at(const std::vector<HostPort>& owners,
                                              std::size_t spread) {
  tracker::AnnouncerConfig config{.swarm = swarm_, .spread = spread};
  node::AnnounceClient& client =
      clients_.emplace_back(loop_, connections_, node::rank_trackers(swarm_, owners, psk()), config,
                            Random(random_seed()), [](const std::vector<tracker::PeerRecord>&) {});
  client.set_on_word(
      [this](const HostPort& owner, const auto& record) { on_record(owner, record); });
  client.set_on_reports(
      [this](const HostPort& owner, const auto& reports) { on_reports(owner, reports); });
  client.set_word(request_.known ? request_.known->encode() : Bytes());
  return client;
}

void NameClient::join_cluster() {
  node::GossipConfig config = node::observer_config(keys_, request_.link.members, {});
  config.observer = !request_.follows;
  node::GossipHandlers handlers;
  if (request_.follows) handlers.on_change = [this] { on_members_changed(); };
  gossip_.emplace(loop_, std::move(config), KeyPair::random().public_key, Random(random_seed()),
                  std::move(handlers));
  // Without a service port this member owns nothing.
  if (const auto started = gossip_->start(0); !started) {
    gossip_failure_ = started.error().message;
    gossip_.reset();
  } else if (request_.follows) {
    table_client_ = &announce_at({}, gossip::kOwnersOfOne);
    table_owners_.emplace(*gossip_, swarm_, *table_client_, Random(random_seed()).next());
  } else {
    is_discovering_ = true;
    discovery_timer_.arm(net::Loop::now());
  }
}

// Drops the state of former owners, which would pile up as members come and go.
void NameClient::on_members_changed() {
  table_owners_->rank(psk());
  std::set<HostPort> owners;
  for (const node::AnnounceClient& client : clients_)
    for (const auto& owner : client.standings()) owners.insert(owner.where);
  std::erase_if(acknowledged_, [&](const HostPort& owner) { return !owners.contains(owner); });
}

// Waits for the whole member table: a partial one would give the wrong owners.
void NameClient::discover_owners() {
  const Time now = net::Loop::now();
  const gossip::Membership& membership = gossip_->membership();
  discovery_timer_.arm(now + kDiscoveryPoll);
  if (membership.table().live() > members_) {
    members_ = membership.table().live();
    table_grew_at_ = now;
  }
  const bool is_stable = members_ > 0 && now - table_grew_at_ > kTableStable;
  if (!membership.in_step() && !is_stable) return;
  if (!ranking_) ranking_.emplace(swarm_, gossip::kOwners);
  auto candidates = gossip_->owners_of(*ranking_);
  // A candidate is no owner until it has answered a ping, and the first pings were just sent.
  first_pinged_at_ = std::min(first_pinged_at_, now);
  if (membership.asks_owners() && !(is_stable && now - first_pinged_at_ > kOwnerTimeout)) return;
  discovery_timer_.arm(kNever);
  is_discovering_ = false;
  const auto members = gossip::owners_to_ask(membership.table(), std::move(candidates));
  std::vector<HostPort> owners;
  owners.reserve(members.size());
  for (const gossip::ClaimPtr& member : members)
    owners.push_back({member->endpoint.address.to_string(), member->service_port});
  if (owners.empty())
    gossip_failure_ = "no cluster member stores names; run `p2p node` on some hosts";
  announce_at(node::new_trackers(request_.link.trackers, owners), 0);
}

void NameClient::set_keys(const Keyring& keys) {
  keys_ = keys;
  transport_.set_cluster_keys(keys.secrets());
  for (node::AnnounceClient& client : clients_) client.set_psk(psk());
  if (!gossip_ || keys.empty()) return;
  gossip_->set_keys(keys);
  if (table_owners_) table_owners_->rank(psk());
}

Duration NameClient::stop() {
  events_ = {};
  readings_.clear();
  poll_timer_.arm(kNever);
  discovery_timer_.arm(kNever);
  for (node::AnnounceClient& client : clients_) client.stop();
  if (!table_owners_) return {};
  gossip_->leave();
  return gossip_->left() ? Duration::zero() : 2 * gossip::kLeaving;
}

void NameClient::on_event(const net::Event& event) {
  const net::ConnectionId id = event.connection;
  if (!connections_.owns(id)) return;
  if (const auto* opened = std::get_if<net::Opened>(&event.what)) {
    connections_.on_opened(id, *opened);
  } else if (const auto* closed = std::get_if<net::Closed>(&event.what)) {
    connections_.on_closed(id, closed->why);
  } else if (const auto* received = std::get_if<net::Received>(&event.what)) {
    if (const auto* message = std::get_if<tracker::Message>(&received->message))
      connections_.on_message(id, *message);
  }
}

// Owners are not trusted: every record is verified here.
void NameClient::on_record(const HostPort& owner, const std::optional<Bytes>& encoded) {
  if (!encoded) return;
  first_response_ = std::min(first_response_, net::Loop::now());
  if (encoded->empty()) {
    acknowledged_.insert(owner);
    return;
  }
  const auto verified = verify_record(*encoded, request_.link);
  if (!verified) {
    if (net::Loop::now() < next_warning_) return;
    next_warning_ = net::Loop::now() + net::ServiceHealth::kMinWarningGap;
    return net::log_warn(owner.to_string(), " sent a record for ", request_.link.name,
                         " that its publisher did not sign, or that needs a later version of p2p");
  }
  const bool is_news = !request_.known || verified->record.rank() > request_.known->rank();
  if (is_news) set_known(verified->record);
  acknowledged_.insert(owner);
  if (events_.on_record && (is_news || verified->record != request_.known))
    events_.on_record(*verified);
}

void NameClient::set_known(const SignedRecord& record) {
  request_.known = record;
  acknowledged_.clear();
  for (node::AnnounceClient& client : clients_) client.set_word(record.encode());
}

void NameClient::publish(const SignedRecord& record) {
  if (!request_.known || record.rank() > request_.known->rank()) set_known(record);
}

void NameClient::report(tracker::FollowerReport report, bool to_all_owners, Bytes) {
  if (keys_.empty()) report.shown.reset();
  if (report.shown) report.shown->host = host_name().substr(0, tracker::kMaxShownNameBytes);
  for (node::AnnounceClient& client : clients_) {
    client.set_report(report);
    const std::size_t few = &client == table_client_ ? gossip::kOwnersOfOne : node::kTrackerSpread;
    if (request_.follows) client.set_spread(to_all_owners ? 0 : few);
  }
}

void NameClient::request_reports(FleetView::Scope scope) {
  scope_ = scope;
  readings_.clear();
  begin_poll();
}

void NameClient::begin_poll() {
  const Time now = net::Loop::now();
  const bool may_wait =
      !request_.follows && (first_response_ == kNever || now - first_response_ < kOwnerTimeout);
  std::vector<HostPort> connected;
  bool waits = is_discovering_;
  for (const node::AnnounceClient& client : clients_)
    for (const auto& owner : client.standings()) {
      if (client.is_announced_at(owner.where))
        connected.push_back(owner.where);
      else
        waits |= !owner.failed;
    }
  if (connected.empty() || (waits && may_wait))
    return poll_timer_.arm(now + (request_.follows ? kPollRetry : kConnectionPoll));
  poll_timer_.arm(now + kOwnerTimeout);
  for (const HostPort& owner : connected) ask(owner, readings_[owner] = {});
}

void NameClient::ask(const HostPort& owner, const Reading& reading) {
  const PeerId after =
      reading.step == Reading::Step::kUptime ? tracker::uptime_cursor() : reading.after;
  for (node::AnnounceClient& client : clients_)
    client.ask_reports(owner, after, scope_ == FleetView::Scope::kCanaries);
}

// No owner has responded for a while. One that is over its rate limit drops requests.
void NameClient::continue_poll() {
  const auto is_done = [](const auto& entry) { return entry.second.step == Reading::Step::kDone; };
  if (std::ranges::any_of(readings_, is_done)) {
    // An owner that has lost power closes no connection, and would hold up every poll.
    for (const auto& [owner, reading] : readings_)
      if (reading.step == Reading::Step::kUptime)
        for (node::AnnounceClient& client : clients_) client.give_up(owner);
    return end_poll();
  }
  std::erase_if(readings_, [&](const auto& entry) { return !is_connected(entry.first); });
  if (readings_.empty()) return begin_poll();
  poll_timer_.arm(net::Loop::now() + kOwnerTimeout);
  for (const auto& [owner, reading] : readings_) ask(owner, reading);
}

void NameClient::on_reports(const HostPort& owner, const tracker::Reports& reports) {
  const auto found = readings_.find(owner);
  if (found == readings_.end() || found->second.step == Reading::Step::kDone) return;
  poll_timer_.arm(net::Loop::now() + kOwnerTimeout);
  Reading& reading = found->second;
  const bool is_first = reading.step == Reading::Step::kUptime;
  const std::optional<Duration> uptime = tracker::uptime_in(reports);
  // This responds to a request that a later poll has replaced.
  if (is_first != uptime.has_value()) return;
  bool has_more = scope_ != FleetView::Scope::kStatus;
  if (is_first) {
    reading.uptime = *uptime;
    reading.status = reports.status.value_or(tracker::RolloutStatus());
  } else {
    reading.received += reports.reports.size();
    const std::size_t most =
        scope_ == FleetView::Scope::kAll ? tracker::kMaxReportsOfName : kMaxJudgedHosts;
    has_more = reports.reports.size() == tracker::kReportsInMessage && reading.received < most;
    if (has_more) reading.after = reports.reports.back().follower;
  }
  reading.step = has_more ? Reading::Step::kReports : Reading::Step::kDone;
  if (has_more) ask(owner, reading);
  if (events_.on_report && !reports.outcome.empty())
    events_.on_report(reports.outcome, std::nullopt);
  for (const tracker::Reports::Entry& entry : reports.reports)
    if (events_.on_report && !is_first) events_.on_report(entry.sealed, entry.lease);
  const auto is_done = [](const auto& entry) { return entry.second.step == Reading::Step::kDone; };
  if (!readings_.empty() && std::ranges::all_of(readings_, is_done)) end_poll();
}

void NameClient::end_poll() {
  std::optional<OwnersPoll> poll;
  bool is_complete = true;
  bool is_acknowledged = false, misses_live_owner = false, is_connecting = false;
  const auto readings = std::exchange(readings_, {});
  for (const node::AnnounceClient& client : clients_)
    for (const auto& owner : client.standings()) {
      const auto reading = readings.find(owner.where);
      if (reading == readings.end() || reading->second.step != Reading::Step::kDone) {
        is_complete = false;
        misses_live_owner |= client.is_announced_at(owner.where) && reading != readings.end();
        is_connecting |= !owner.answered && !owner.failed;
        continue;
      }
      is_acknowledged |= acknowledged_.contains(owner.where);
      add_response(poll, reading->second.uptime, reading->second.status);
    }
  // That owner may be the only one that knows of another host's turn.
  connecting_since_ = is_connecting ? std::min(connecting_since_, net::Loop::now()) : kNever;
  misses_live_owner |= is_connecting && net::Loop::now() - connecting_since_ < kOwnerTimeout;
  if (!is_acknowledged) return poll_timer_.arm(net::Loop::now() + kPollRetry);

  poll_timer_.arm(kNever);
  poll->is_complete = is_complete;
  if (misses_live_owner) poll->status.serial = 0;
  if (events_.on_reports_end) events_.on_reports_end(*poll);
}

OwnerStatus NameClient::status() const {
  OwnerStatus status{problem()};
  if (request_.follows) {
    for (const auto& [address, problem] : connections_.tracker_checks())
      if (problem) status.trackers[address] = *problem;
    return status;
  }
  status.members = members_;
  status.all_refused = !is_discovering_ && acknowledged_.empty();
  for (const node::AnnounceClient& client : clients_)
    for (const auto& owner : client.standings()) {
      status.all_refused &= owner.refused;
      if (!acknowledged_.contains(owner.where)) status.lagging.push_back(owner.where.to_string());
    }
  status.all_responded = !is_discovering_ && status.lagging.empty();
  status.all_refused &= !status.lagging.empty();
  return status;
}

bool NameClient::is_connected(const HostPort& owner) const {
  return std::ranges::any_of(clients_,
                             [&](const auto& client) { return client.is_announced_at(owner); });
}

std::string NameClient::problem() const {
  // A follower also needs the next record, so an owner that has gone since does not count.
  for (const HostPort& owner : acknowledged_)
    if (!request_.follows || is_connected(owner)) return "";

  const NameLink& link = request_.link;
  const char* const kind = link.members.empty()    ? "tracker"
                           : link.trackers.empty() ? "member"
                                                   : "tracker or member";
  std::vector<std::string> failures;
  for (const node::AnnounceClient& client : clients_)
    for (const std::string& failure : client.failures(/*needs_peers=*/false))
      if (!failure.empty()) failures.push_back(failure);
  if (!gossip_failure_.empty()) failures.push_back(gossip_failure_);
  if (gossip_ && gossip_->is_alone())
    failures.push_back(absl::StrCat(
        "check that a member is running at ", link.members.front().to_string(),
        ", that it is reachable over UDP, and ",
        keys_.empty() ? "whether it needs a --cluster-key" : "that it has the same cluster key"));
  return absl::StrCat("no ", kind, " is available for ", link.name, ": ",
                      failures.empty() ? "no response" : absl::StrJoin(failures, "; "));
}

}  // namespace p2p::release
