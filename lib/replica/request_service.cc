#include "replica/request_service.h"

#include <nlohmann/json.hpp>
#include <utility>

#include "base/transformed.h"
#include "base/units.h"
#include "engine/network.h"
#include "os/host_name.h"
#include "replica/imports.h"
#include "replica/items.h"
#include "replica/planner.h"
#include "replica/planner_links.h"
#include "replica/requester.h"
#include "replica/status_json.h"
#include "replica/version_pruner.h"

namespace p2p::replica {
namespace {

// The seeder may be a throw-away machine, which the holders would dial for ever.
std::string link_for_holders(Link link, const engine::LocalEngine& engine) {
  const bool is_announced = !link.trackers.empty() ||
                            (!link.members.empty() && engine.network().config().gossip.has_value());
  if (is_announced) link.seeders.clear();
  link.members.clear();
  return link.to_string();
}

Status read_data(const engine::LocalEngine& engine, const ReplicateOrder& order, Request& request) {
  request.name = order.name;
  request.id = request_id(order.key);
  request.is_image = order.image;
  request.resolved = order.resolved;
  if (order.link) {
    request.id = request_id(order.link->content);
    request.items = {{order.link->content, order.bytes}};
    if (!request.is_withdrawn()) request.link = link_for_holders(*order.link, engine);
  }
  for (const ContentId& content : order.stored) {
    P2P_ASSIGN(Item item, item_of(engine, content));
    if (!item.blob) {
      P2P_ASSIGN(const Link link, engine.link_of(content));
      request.link = link_for_holders(link, engine);
    }
    if (order.key.empty()) {
      request.id = request_id(content);
      request.name = engine.report(content)->record.name;
    }
    request.items.push_back(std::move(item));
  }
  if (request.items.size() > kMaxItems)
    return limit_error(request.name, " has ", request.items.size(),
                       " parts, above a replica's limit of ", kMaxItems);
  request.owner = order.owner.substr(0, kMaxOwnerBytes);
  if (!order.owner_key.empty() && request.content())
    request.id = request_id(*request.content(), order.owner_key);
  request.name.resize(std::min(request.name.size(), kMaxRequestNameBytes));
  return {};
}

Result<Change> change_of(const engine::LocalEngine& engine, const ReplicateOrder& order) {
  static_assert(kAllHosts == UINT32_MAX);
  const auto duration = [](double seconds) { return from_seconds(std::clamp(seconds, 0.0, 1e9)); };
  Change change{.request = {.copies = order.copies, .zone = order.zone, .purges = order.purge},
                .text = order.text,
                .lifetime = duration(order.lifetime_seconds),
                .waits = order.wait,
                .timeout = duration(order.timeout_seconds),
                .needs_all = !order.owner_key.empty(),
                .sender = host_name(),
                .is_by_operator = order.is_by_operator,
                .is_seed = order.is_seed,
                .source = order.source,
                .series = order.series};
  if (const auto seed = Secret::parse(order.signer)) change.signer = Signer::from_seed(*seed);
  if (const auto seed = Secret::parse(order.own_signer))
    change.own_signer = Signer::from_seed(*seed);
  Request& request = change.request;
  P2P_TRY(read_data(engine, order, request));
  change.is_only_source =
      !order.stored.empty() && (!engine.config().is_daemon ||
                                engine.report(request.items.front().content)->record.is_transient);
  // An import stands only with all its copies. Its tag follows them, and so needs no lease.
  const bool has_data = !order.stored.empty() || !order.source.empty();
  change.is_import = is_import(request) && has_data && !request.is_withdrawn();
  if (change.is_import) change.needs_all = change.is_only_source = !is_import_tag(request);
  // A planner would close the session on a request that it cannot decode.
  Request checked = request;
  const bool gets_items = !change.text.empty() || !change.source.empty();
  if (gets_items && !request.is_withdrawn()) checked.items = {{{}, 0, Item::Blob()}};
  P2P_TRY(Request::decode(checked.encode()));
  return change;
}

class ReplicateSession : public agent::Session {
 public:
  ReplicateSession(engine::LocalEngine& engine, std::vector<HostPort> trackers,
                   ReplicateOrder order, agent::Tell tell)
      : engine_(engine),
        trackers_(std::move(trackers)),
        order_(std::move(order)),
        tell_(std::move(tell)) {}

  // Blobs have no source but this host. They are held against eviction, and must be sealed first.
  void start() {
    engine::Events events;
    events.on_complete = [this](const engine::FetchProgress&) {
      if (++sealed_ == sources_.size()) submit();
    };
    events.on_failed = [this](const Error& why) {
      if (!requester_) end(why);
    };
    for (const ContentId& id : order_.stored)
      if (engine_.report(id) && engine_.report(id)->record.is_blob())
        sources_.push_back(engine_.open({engine::StoredSource{id.hex()}}, events));
    if (sources_.empty()) submit();
  }

  Status on_message(const nlohmann::json& message) override {
    if (!message.contains("interrupt")) return Session::on_message(message);
    const Error interrupted{ErrorCode::kInterrupted, "interrupted"};
    if (!requester_) return interrupted;
    requester_->give_up(interrupted, net::Loop::now());
    links_->wake();
    return {};
  }

 private:
  void submit() {
    auto change = change_of(engine_, order_);
    if (!change) return end(change.error());
    requester_.emplace(*std::move(change), net::Loop::now());
    watch_ = ContactWatch();
    notice_at_ = net::Loop::now() + kHandoverTime;
    links_.emplace(engine_.network().node(), trackers_, *requester_, [this] { on_change(); });
  }

  void on_change() {
    if (has_ended_) return;
    if (auto lost = watch_.check(*links_)) requester_->give_up(*std::move(lost), net::Loop::now());
    if (auto changed = find_changed_path())
      requester_->give_up(*std::move(changed), net::Loop::now());
    if (const auto& outcome = requester_->outcome()) return end(*outcome);
    if (!requester_->has_submitted() && links_->connected() > 0 && net::Loop::now() >= notice_at_) {
      notice_at_ = kNever;
      tell_(nlohmann::json{
          {"event", "waiting"},
          {"message", "the tracker or member may have just started; waiting up to " +
                          format_duration(kAgentReturnTime) + " for agents to report"}});
    }
    if (!requester_->progress()) return;
    const nlohmann::json event = agent::event_of("progress", row_of(*requester_->progress()));
    if (std::exchange(last_progress_, event) != event) tell_(event);
  }

  // Otherwise each agent in turn would fail on it, and the cluster would get the blame.
  std::optional<Error> find_changed_path() const {
    for (const ContentId& id : order_.stored) {
      const auto entry = engine_.report(id);
      if (entry && entry->record.is_seeded() &&
          entry->problem_kind == engine::Problem::Kind::kDamaged)
        return corrupt_error(entry->problem);
    }
    return std::nullopt;
  }

  void end(const Result<Tally>& outcome) {
    has_ended_ = true;
    sources_.clear();
    if (!outcome) return tell_(outcome.error());
    // This agent may not report to the trackers that the command has named.
    if (order_.purge) purge_items(engine_, *outcome->request);
    const RequestPtr& previous = requester_->previous();
    agent::ReplicateResult result{row_of(*outcome), order_.purge, requester_->was_requested()};
    for (const RequestPtr& other : requester_->others())
      result.other_owners.push_back({other->id.hex(), other->owner_text(),
                                     other->owner.empty() && other->content() &&
                                         other->id == request_id(*other->content()) && !previous});
    for (const RequestPtr& other : requester_->replaced())
      result.replaced.push_back(other->owner_text());
    if (const auto& down = outcome->down_hosts) {
      result.down_host_count = down->count;
      result.down_hosts = transformed(down->named, [](const HostLabel& host) {
        return agent::ReplicateResult::DownHost{host.name, host.address, host.zone};
      });
    }
    tell_(agent::event_of("done", result));
  }

  engine::LocalEngine& engine_;
  const std::vector<HostPort> trackers_;
  const ReplicateOrder order_;
  const agent::Tell tell_;
  std::vector<std::unique_ptr<engine::Handle>> sources_;
  std::size_t sealed_ = 0;
  std::optional<Requester> requester_;
  std::optional<PlannerLinks> links_;
  ContactWatch watch_;
  Time notice_at_ = kNever;
  nlohmann::json last_progress_;
  bool has_ended_ = false;
};

agent::PruneResult result_of(const PrunePlan& plan) {
  agent::PruneResult result{plan.exempt};
  for (const RequestPtr& request : plan.kept) {
    if (request->expires != 0) continue;
    ++result.lasting;
    result.lasting_bytes += request->bytes();
    result.oldest = request->id.hex();
  }
  return result;
}

class PruneSession : public agent::Session {
 public:
  PruneSession(node::Node& node, std::vector<HostPort> trackers, Change change, std::uint64_t keep,
               agent::Tell tell)
      : tell_(std::move(tell)),
        pruner_(std::move(change), keep, net::Loop::now()),
        links_(node, std::move(trackers), pruner_, [this] { on_change(); }) {}

  Status on_message(const nlohmann::json& message) override {
    if (!message.contains("interrupt")) return Session::on_message(message);
    return interrupted_error("interrupted");
  }

 private:
  void on_change() {
    pruner_.advance(links_.size());
    for (const RequestPtr& request : pruner_.take_withdrawn()) {
      const std::string content = request->content() ? request->content()->hex() : "";
      tell_(agent::event_of("withdrawn",
                            agent::PrunedVersion{request->name, content, requested_at(*request)}));
    }

    const auto& outcome = pruner_.outcome();
    if (!outcome || std::exchange(has_ended_, true)) return;
    if (!*outcome) return tell_(outcome->error());
    tell_(agent::event_of("done", result_of(**outcome)));
  }

  const agent::Tell tell_;
  VersionPruner pruner_;
  PlannerLinks links_;
  bool has_ended_ = false;
};

agent::Started start_change(engine::LocalEngine& engine, const ReplicateOrder& order,
                            const agent::Tell& tell) {
  // Every user can read a replica.
  for (const ContentId& id : order.stored)
    if (order.user) P2P_TRY(engine.find(id.hex(), order.user));
  P2P_ASSIGN(auto trackers,
             planning_trackers(engine, order.trackers, order.link.value_or(Link()).trackers));
  if (order.keep) {
    P2P_ASSIGN(Change change, change_of(engine, order));
    return std::make_unique<PruneSession>(engine.network().node(), std::move(trackers),
                                          std::move(change), *order.keep, tell);
  }
  auto session = std::make_unique<ReplicateSession>(engine, std::move(trackers), order, tell);
  session->start();
  return session;
}

}  // namespace

agent::Service replicate_service(engine::LocalEngine& engine) {
  return agent::typed_service<ReplicateOrder>(std::bind_front(start_change, std::ref(engine)));
}

Result<std::vector<HostPort>> planning_trackers(const engine::LocalEngine& engine,
                                                const std::vector<std::string>& of_op,
                                                const std::vector<HostPort>& of_link) {
  const engine::NetworkConfig& network = engine.network().config();
  if (network.cluster_keys.empty()) return usage_error("replicas need a cluster key");
  P2P_ASSIGN(std::vector<HostPort> trackers, parse_addresses(of_op));
  add_addresses(trackers, network.trackers);
  if (trackers.empty() && !network.gossip) trackers = of_link;
  if (trackers.empty() && !network.gossip)
    return usage_error("trackers and members keep the replica requests; pass --tracker or --join");
  return trackers;
}

// ---- clients ----

std::unique_ptr<client::Call> start_order(const client::Callee& callee, ReplicateOrder order,
                                          client::CallHandlers handlers) {
  order.is_by_operator = order.owner_key.empty();
  return std::make_unique<client::Call>(callee, order, std::move(handlers), replicate_service,
                                        client::Call::OnInterrupt::kForward);
}

Status check_agent(const client::Client& agent) {
  if (agent.is_remote())
    return usage_error(Cause::kUnsupported,
                       "this command needs the agent's own socket, not its grant port");
  if (!agent.status().key_hints.empty()) return {};
  return usage_error("replicas need a cluster key, and this host's agent has no --cluster-key");
}

}  // namespace p2p::replica
