#include "replica/request_service.h"

#include <nlohmann/json.hpp>
#include <utility>

#include "absl/strings/str_cat.h"
#include "agent/fetch_json.h"
#include "base/hex_id.h"
#include "base/units.h"
#include "engine/network.h"
#include "os/host_name.h"
#include "replica/items.h"
#include "replica/planner.h"
#include "replica/planner_links.h"
#include "replica/requester.h"
#include "replica/status_json.h"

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

Status read_data(const engine::LocalEngine& engine, const nlohmann::json& json, Request& request) {
  request.name = json.value("name", "");
  request.id = request_id(json.value("key", ""));
  request.is_image = json.value("image", false);
  request.resolved = json.value("resolved", std::int64_t{0});
  if (json.contains("link")) {
    P2P_ASSIGN(const Link link, Link::parse(json.at("link").get<std::string>()));
    request.id = request_id(link.content);
    request.items = {{link.content, json.value("bytes", std::uint64_t{0})}};
    if (!request.is_withdrawn()) request.link = link_for_holders(link, engine);
  }
  for (const std::string& text : json.value("stored", std::vector<std::string>())) {
    const auto content = id_of_hex<ContentId>(text);
    if (!content)
      return Error{ErrorCode::kUsage, "invalid content id: expected 64 hexadecimal digits"};
    P2P_ASSIGN(Item item, item_of(engine, *content));
    if (!item.blob) {
      P2P_ASSIGN(const Link link, engine.link_of(*content));
      request.link = link_for_holders(link, engine);
    }
    if (!json.contains("key")) {
      request.id = request_id(*content);
      request.name = engine.entry(*content)->record.name;
    }
    request.items.push_back(std::move(item));
  }
  if (request.items.size() > kMaxItems)
    return Error{ErrorCode::kLimit, absl::StrCat(request.name, " has ", request.items.size(),
                                                 " parts, above a replica's limit of ", kMaxItems)};
  request.owner = json.value("owner", "").substr(0, kMaxOwnerBytes);
  if (const std::string key = json.value("owner_key", ""); !key.empty() && request.content())
    request.id = request_id(*request.content(), key);
  request.name.resize(std::min(request.name.size(), kMaxRequestNameBytes));
  return {};
}

Result<Change> change_of(const engine::LocalEngine& engine, const nlohmann::json& json) try {
  Change change;
  Request& request = change.request;
  request.copies = json.value("all", false) ? kAllHosts : json.value("copies", std::uint32_t{0});
  request.purges = json.value("purge", false);
  request.zone = json.value("zone", "");
  change.text = json.value("text", "");
  const auto duration = [&](const char* key) {
    return from_seconds(std::clamp(json.value(key, 0.0), 0.0, 1e9));
  };
  change.lifetime = duration("seconds");
  change.timeout = duration("timeout");
  change.sender = host_name();
  change.is_by_operator = json.value("operator", false);
  change.waits = json.value("wait", false);
  P2P_TRY(read_data(engine, json, request));
  change.is_only_source = json.contains("stored") && !request.items.empty() &&
                          (!engine.config().is_daemon ||
                           engine.entry(request.items.front().content)->record.is_transient);
  change.needs_all = !json.value("owner_key", "").empty();
  // A planner would close the session on a request that it cannot decode.
  Request checked = request;
  if (!change.text.empty() && !request.is_withdrawn()) checked.items = {{{}, 0, Item::Blob()}};
  P2P_TRY(Request::decode(checked.encode()));
  return change;
} catch (const nlohmann::json::exception& problem) {
  return Error{ErrorCode::kUsage, absl::StrCat("malformed request: ", problem.what())};
}

class ReplicateSession : public agent::Session {
 public:
  ReplicateSession(engine::LocalEngine& engine, std::vector<HostPort> trackers, nlohmann::json json,
                   agent::Tell tell)
      : engine_(engine),
        trackers_(std::move(trackers)),
        json_(std::move(json)),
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
    for (const std::string& id : json_.value("stored", std::vector<std::string>()))
      if (const auto content = engine_.find(id);
          content && engine_.entry(*content)->record.is_blob())
        sources_.push_back(engine_.open({engine::StoredSource{id}}, events));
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
    auto change = change_of(engine_, json_);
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
                          format_duration(kReconnectTime) + " for agents to report"}});
    }
    if (!requester_->progress()) return;
    nlohmann::json event = tally_json(*requester_->progress());
    event["event"] = "progress";
    if (std::exchange(last_progress_, event) != event) tell_(event);
  }

  // Otherwise each agent in turn would fail on it, and the cluster would get the blame.
  std::optional<Error> find_changed_path() const {
    for (const std::string& id : json_.value("stored", std::vector<std::string>())) {
      const auto content = engine_.find(id);
      if (!content) continue;
      const engine::CacheEntry& entry = *engine_.entry(*content);
      if (!entry.record.in_store() && entry.problem.kind == engine::Problem::Kind::kDamaged)
        return Error{ErrorCode::kCorrupt, entry.problem.text};
    }
    return std::nullopt;
  }

  void end(const Result<Tally>& outcome) {
    has_ended_ = true;
    sources_.clear();
    if (!outcome) return tell_(outcome.error());
    // This agent may not report to the trackers that the command has named.
    if (json_.value("purge", false)) purge_items(engine_, *outcome->request);
    nlohmann::json event = tally_json(*outcome);
    event["event"] = "done";
    event["purged"] = json_.value("purge", false);
    event["other_owners"] = nlohmann::json::array();
    for (const RequestPtr& other : requester_->others()) {
      event["other_owners"].push_back({{"id", other->id.hex()}, {"owner", other->owner_text()}});
      if (other->owner.empty() && other->id == request_id(*other->content()) &&
          !requester_->previous())
        event["other_owners"].back()["unowned"] = true;
    }
    event["was_requested"] = requester_->previous() && !requester_->previous()->is_withdrawn();
    tell_(event);
  }

  engine::LocalEngine& engine_;
  const std::vector<HostPort> trackers_;
  const nlohmann::json json_;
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

agent::Started start_change(engine::LocalEngine& engine, const nlohmann::json& json,
                            const agent::Tell& tell) {
  const auto link = Link::parse(json.value("link", ""));
  P2P_ASSIGN(auto trackers,
             planning_trackers(engine, json, link ? link->trackers : std::vector<HostPort>()));
  auto session = std::make_unique<ReplicateSession>(engine, std::move(trackers), json, tell);
  session->start();
  return session;
}

}  // namespace

agent::Service replicate_service(engine::LocalEngine& engine) {
  return std::bind_front(start_change, std::ref(engine));
}

Result<std::vector<HostPort>> planning_trackers(const engine::LocalEngine& engine,
                                                const nlohmann::json& json,
                                                const std::vector<HostPort>& of_link) {
  const engine::NetworkConfig& network = engine.network().config();
  if (network.cluster_keys.empty()) return Error{ErrorCode::kUsage, "replicas need a cluster key"};
  P2P_ASSIGN(std::vector<HostPort> trackers, agent::trackers_of(json));
  add_addresses(trackers, network.trackers);
  if (trackers.empty() && !network.gossip) trackers = of_link;
  if (trackers.empty() && !network.gossip)
    return Error{ErrorCode::kUsage,
                 "trackers and members keep the replica requests; pass --tracker or --join"};
  return trackers;
}

// ---- clients ----

std::unique_ptr<agent::Call> start_order(const agent::Callee& callee, const ReplicateOrder& order,
                                         agent::CallHandlers handlers) {
  nlohmann::json request = {{"op", kReplicateOp},
                            {"seconds", order.lifetime_seconds},
                            {"timeout", order.timeout_seconds},
                            {"zone", order.zone},
                            {"purge", order.purge},
                            {"wait", order.wait},
                            {"trackers", order.trackers},
                            {"bytes", order.bytes},
                            {"name", order.name},
                            {"text", order.text},
                            {"image", order.image_resolved.has_value()},
                            {"resolved", order.image_resolved.value_or(0)}};
  if (order.copies == kAllHosts)
    request["all"] = true;
  else
    request["copies"] = order.copies;
  if (order.link) request["link"] = order.link->to_string();
  if (!order.owner_key.empty()) {
    request["owner"] = order.owner;
    request["owner_key"] = order.owner_key;
  } else {
    request["operator"] = true;
  }
  if (!order.key.empty()) request["key"] = order.key;
  for (const ContentId& id : order.stored) request["stored"].push_back(id.hex());
  return std::make_unique<agent::Call>(callee, request, std::move(handlers), replicate_service,
                                       agent::Call::OnInterrupt::kForward);
}

Status check_agent(const agent::Client& agent, const char* op) {
  P2P_TRY(agent.understands({{"op", op}}));
  if (!agent.status().value("cluster_keys", nlohmann::json::array()).empty()) return {};
  return Error{ErrorCode::kUsage,
               "replicas need a cluster key, and this host's agent has no --cluster-key"};
}

Result<nlohmann::json> holder_status(const agent::Client& agent) {
  P2P_ASSIGN(nlohmann::json status, agent.ask({{"op", "replica_status"}}));
  status.erase("event");
  return status;
}

}  // namespace p2p::replica
