#include "replica/planner_links.h"

#include <algorithm>
#include <utility>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "crypto/digest.h"
#include "gossip/ownership.h"
#include "node/link_owners.h"
#include "node/node.h"

namespace p2p::replica {
namespace {

constexpr Duration kTickInterval = std::chrono::milliseconds(250);
// While no planner has responded, as when a command has just joined the cluster.
constexpr Duration kSearchInterval = std::chrono::milliseconds(40);
constexpr Duration kRejoinDelay = std::chrono::milliseconds(500);
// An owner without a planner may get a cluster key.
constexpr Duration kTrackerRetry = std::chrono::seconds(10);
constexpr Duration kMemberRetry = std::chrono::minutes(1);

// Long enough for a restart of the tracker.
constexpr Duration kLostContactTimeout = std::chrono::seconds(90);
constexpr std::size_t kMaxLinkedMembers = 20'000;

}  // namespace

PlannerLinks::PlannerLinks(node::Node& node, std::vector<HostPort> trackers, Client& client,
                           std::function<void()> on_change, Members members)
    : node_(node),
      trackers_(node::new_trackers({}, trackers)),
      client_(client),
      on_change_(std::move(on_change)),
      members_(members),
      timer_(node.loop(), [this] {
        const Time now = net::Loop::now();
        if (now >= next_tick_) tick();
        if (now >= client_.next_timeout()) client_.on_timeout(now);
        flush();
      }) {
  wake();
}

PlannerLinks::~PlannerLinks() {
  for (auto& [where, link] : links_) leave(link);
}

void PlannerLinks::tick() {
  const Time now = net::Loop::now();
  next_tick_ =
      now + (connected() == 0 && node_.gossip() != nullptr ? kSearchInterval : kTickInterval);
  const Secret key = node_.transport().cluster_keys().current().front();
  const bool has_new_key = std::exchange(key_, key) != key;
  const std::vector<HostPort> members = member_planners();
  for (const HostPort& tracker : trackers_) links_[tracker].is_tracker = true;
  for (const HostPort& member : members) links_[member];
  for (auto each = links_.begin(); each != links_.end();) {
    auto& [where, link] = *each;
    if (!link.is_tracker && std::ranges::count(members, where) == 0) {
      leave(link);
      each = links_.erase(each);
      continue;
    }
    if (link.waiting_since != kNever && now - link.waiting_since > tracker::kAnswerTimeout) {
      link.problem = unreachable_error(Cause::kTimeout, where.to_string() + " is not responding");
      node_.owner_connections().give_up(link.place);
      leave(link);
    }
    if (has_new_key) leave(link);
    if (link.place == 0 && now >= link.retry_at) join(where, link);
    ++each;
  }
}

std::vector<HostPort> PlannerLinks::member_planners() {
  node::GossipService* const gossip = node_.gossip();
  if (gossip == nullptr) return {};
  static const SwarmId swarm{Hasher::derive("p2p 1 replica planners").finish().bytes};
  const Time now = net::Loop::now();
  std::vector<HostPort> planners;
  std::map<HostPort, Time> refusing;
  std::size_t willing = 0;
  const std::size_t wanted = members_ == Members::kAll ? kMaxLinkedMembers : gossip::kOwners;
  const std::size_t count = 2 * (wanted + refusing_members_.size());
  if (!ranking_ || ranking_->count() != count) ranking_.emplace(swarm, count);
  for (const gossip::ClaimPtr& member : gossip->all_owners_of(*ranking_)) {
    if (willing == wanted) break;
    Endpoint endpoint{member->endpoint.address, member->service_port};
    // This host may be unable to reach the address that it advertises.
    if (member->id == gossip->membership().self().id) {
      endpoint = node_.transport().local();
      if (endpoint.address.is_any()) endpoint.address = *IpAddress::parse("127.0.0.1");
    }
    const HostPort where{endpoint.address.to_string(), endpoint.port};
    const auto refusal = refusing_members_.find(where);
    const bool refuses = refusal != refusing_members_.end();
    // A retry comes on top of the others, so that no working planner is left for it.
    if (!refuses || now >= refusal->second) planners.push_back(where);
    if (refuses) refusing.insert(*refusal);
    willing += !refuses;
  }
  refusing_members_ = std::move(refusing);
  return planners;
}

void PlannerLinks::join(const HostPort& where, Link& link) {
  link.stream.emplace(SwarmId::from_bytes(Secret::random().view()).value());
  node::PlaceHandlers handlers;
  handlers.on_open = [this, &where, &link] {
    on_open(link);
    flush();
  };
  handlers.on_message = [this, &where, &link](const tracker::Message& message) {
    if (const auto* frame = std::get_if<tracker::ReplicaFrame>(&message))
      on_frame(where, link, *frame);
    flush();
  };
  handlers.on_lost = [this, &link](const Error& why) {
    link.problem = why;
    end_session(link);
    flush();
  };
  link.place = node_.owner_connections().join({where, *key_, link.is_tracker}, link.stream->id(),
                                              std::move(handlers));
}

void PlannerLinks::leave(Link& link) {
  if (link.place == 0) return;
  node::OwnerConnections& connections = node_.owner_connections();
  if (link.session != 0)
    connections.send(link.place, tracker::ReplicaFrame{link.stream->id(), 0, true});
  connections.leave(std::exchange(link.place, 0));
  end_session(link);
}

void PlannerLinks::end_session(Link& link) {
  link.has_responded = false;
  link.waiting_since = kNever;
  if (link.session != 0) client_.on_closed(std::exchange(link.session, 0), net::Loop::now());
}

void PlannerLinks::on_open(Link& link) {
  end_session(link);
  link.stream = Stream(link.stream->id());
  link.session = next_session_++;
  client_.on_connected(link.session, net::Loop::now());
}

void PlannerLinks::on_frame(const HostPort& where, Link& link, const tracker::ReplicaFrame& frame) {
  if (link.session == 0) return;
  const Time now = net::Loop::now();
  if (frame.closes && !link.has_responded)
    return on_refused(where, link, " is not a tracker, agent or node with a cluster key");
  const auto messages = link.stream->read(frame);
  if (frame.closes || !messages) {
    link.problem =
        unreachable_error(Cause::kConnectionLost, where.to_string() + " closed the session");
    link.retry_at = now + kRejoinDelay;
    return leave(link);
  }
  link.has_responded = true;
  link.problem.reset();
  link.waiting_since = kNever;
  refusing_members_.erase(where);
  for (const Message& message : *messages) client_.on_message(link.session, message, now);
}

void PlannerLinks::on_refused(const HostPort& where, Link& link, const std::string& why) {
  link.problem = refused_error(where.to_string() + why);
  link.retry_at = net::Loop::now() + (link.is_tracker ? kTrackerRetry : kMemberRetry);
  leave(link);
  if (link.is_tracker) return;
  refusing_members_[where] = link.retry_at;
  next_tick_ = net::Loop::now();
}

void PlannerLinks::flush() {
  on_change_();
  for (auto& [where, link] : links_) {
    if (link.session == 0) continue;
    const SessionId session = link.session;
    while (auto frame = link.stream->poll_frame([&] { return client_.poll(session); }))
      node_.owner_connections().send(link.place, *std::move(frame));
    if (link.stream->awaits_ack())
      link.waiting_since = std::min(link.waiting_since, net::Loop::now());
  }
  timer_.arm(std::min(next_tick_, client_.next_timeout()));
}

std::size_t PlannerLinks::connected() const {
  return static_cast<std::size_t>(
      std::ranges::count_if(links_, [](const auto& each) { return each.second.has_responded; }));
}

std::string PlannerLinks::address_of(SessionId session) const {
  for (const auto& [where, link] : links_)
    if (link.session == session) return where.to_string();
  return "";
}

Error PlannerLinks::problem() const {
  std::vector<std::string> problems;
  bool all_refuse = node_.gossip() == nullptr && !links_.empty();
  for (const auto& [where, link] : links_) {
    all_refuse &= link.problem && link.problem->code == ErrorCode::kRefused;
    problems.push_back(link.problem ? link.problem->message
                                    : where.to_string() + " is not responding");
  }
  if (const node::GossipService* gossip = node_.gossip(); gossip != nullptr && problems.empty())
    problems.emplace_back(
        gossip->is_alone()
            ? "no other member was found; check --join, UDP between the hosts, and the cluster key"
            : "no member is an agent or node that supports replicas");
  return {all_refuse ? ErrorCode::kRefused : ErrorCode::kUnreachable,
          absl::StrCat("no tracker or member accepts replica requests: ",
                       absl::StrJoin(problems, "; "))};
}

std::optional<Error> ContactWatch::check(const PlannerLinks& links) {
  const Time now = net::Loop::now();
  if (links.connected() > 0) {
    deadline_ = now + kLostContactTimeout;
    had_contact_ = true;
    return std::nullopt;
  }
  Error problem = links.problem();
  const bool is_final = now >= deadline_ || (problem.code == ErrorCode::kRefused && !had_contact_);
  return is_final ? std::optional(std::move(problem)) : std::nullopt;
}

}  // namespace p2p::replica
