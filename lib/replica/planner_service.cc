#include "replica/planner_service.h"

#include <algorithm>
#include <nlohmann/json.hpp>

#include "base/json.h"
#include "http/metrics.h"
#include "net/log.h"
#include "node/member_state.h"
#include "node/node.h"
#include "replica/holder_file.h"
#include "replica/import_summary.h"
#include "replica/imports.h"
#include "replica/ledger.h"
#include "replica/status_json.h"

namespace p2p::replica {
namespace {

constexpr std::size_t kLabelIdDigits = 12;

Clock clock_now() { return {net::Loop::now(), node::clock_ms()}; }

Bytes key_hints_of(node::Node& node) {
  Bytes hints;
  for (const Secret& key : node.transport().cluster_keys().current())
    for (const std::uint8_t byte : key_hint_of(key)) hints.push_back(byte);
  return hints;
}

bool share_a_key(ByteView hints, ByteView others) {
  constexpr std::size_t kSize = sizeof(KeyHint);
  for (; hints.size() >= kSize; hints = hints.subspan(kSize))
    if (std::search(others.begin(), others.end(), hints.begin(), hints.begin() + kSize) !=
        others.end())
      return true;
  return false;
}

}  // namespace

PlannerService::PlannerService(node::Node& node, Operators operators)
    : node_(node), key_hints_(key_hints_of(node)), timer_(node.loop(), [this] {
        planner_->on_timeout(clock_now());
        drain();
      }) {
  planner_.emplace(
      clock_now(), std::vector<RequestPtr>(),
      [](bool is_loss, const std::string& text) {
        is_loss ? net::log_warn(text) : net::log_info(text);
      },
      std::move(operators));
  load();
  node.owner_service()->set_replica_owner(this);
  timer_.arm(planner_->next_timeout());
}

void PlannerService::load() {
  const std::filesystem::path& folder = node_.owner_service()->state_folder();
  if (folder.empty()) return;
  file_.emplace(node_.loop(), folder / kHolderFileName, [this, last = EncodedRequests()]() mutable {
    return encode_planner_file({key_hints_, planner_->requests()}, &last);
  });
  file_->load([this, folder](ByteView bytes) -> Status {
    P2P_ASSIGN(const PlannerState saved, decode_planner_file(bytes));
    if (saved.requests.empty() || share_a_key(key_hints_, saved.key_hints)) {
      planner_->restore(saved.requests);
      timer_.arm(net::Loop::now());
      return {};
    }
    file_->set_aside("other-key");
    net::log_warn(
        "the replica requests in ", folder.string(),
        " were saved under another cluster key, and are set aside; the agents report their own");
    return {};
  });
}

void PlannerService::on_frame(tracker::ConnectionId connection,
                              const tracker::ReplicaFrame& frame) {
  auto& streams = streams_[connection];
  if (!streams.contains(frame.swarm)) {
    if (frame.closes) return;
    if (streams.size() >= kMaxStreamsOfConnection)
      return node_.transport().send(connection,
                                    tracker::Message(tracker::ReplicaFrame{frame.swarm, 0, true}));
    streams.emplace(frame.swarm, next_session_);
    sessions_.emplace(next_session_++, Session{connection, Stream(frame.swarm)});
  }
  const SessionId id = streams.at(frame.swarm);
  const Status handled = frame.closes ? Status() : read(id, frame);
  if (!handled) {
    net::log_debug(handled.error().message);
    node_.transport().send(connection,
                           tracker::Message(tracker::ReplicaFrame{frame.swarm, 0, true}));
  }
  if (handled && !frame.closes) {
    send(id);
  } else {
    streams.erase(frame.swarm);
    close(id, frame.closes);
  }
  drain();
}

Status PlannerService::read(SessionId id, const tracker::ReplicaFrame& frame) {
  Session& session = sessions_.at(id);
  P2P_ASSIGN(auto messages, session.stream.read(frame));
  const Clock clock = clock_now();
  node::OwnerService& owner = *node_.owner_service();
  bool has_submitted = false;
  for (Message& message : messages) {
    if (auto* submit = std::get_if<Submit>(&message)) {
      has_submitted = true;
      submit->sender = HostLabel{submit->sender.empty() ? "a host" : submit->sender,
                                 owner.owner().address_of(session.connection), ""}
                           .text();
    }
    if (const auto* query = std::get_if<Query>(&message);
        query && query->extra == Query::Extra::kRetire &&
        planner_->authority().may_retire(*query, clock.unix_time()))
      session.retired = owner.retire_followers(query->text);
    P2P_TRY(planner_->on_message(id, message, clock));
  }
  if (!has_submitted || !file_) return {};
  ++session.unsaved;
  saved_changes_ = planner_->changes();
  file_->save([this, id] {
    if (!sessions_.contains(id)) return;
    --sessions_.at(id).unsaved;
    send(id);
  });
  return {};
}

void PlannerService::on_closed(tracker::ConnectionId connection) {
  const auto streams = streams_.extract(connection);
  if (!streams) return;
  for (const auto& [stream, id] : streams.mapped()) close(id);
  drain();
}

void PlannerService::close(SessionId id, bool is_farewell) {
  sessions_.erase(id);
  planner_->on_closed(id, clock_now(), is_farewell);
}

void PlannerService::send(SessionId id) {
  Session& session = sessions_.at(id);
  const auto next = [&] {
    std::optional<Message> message = session.unsaved > 0 ? std::nullopt : planner_->poll(id);
    if (auto* overview = message ? std::get_if<Overview>(&*message) : nullptr) {
      overview->state_problem = node_.owner_service()->state_problem();
      overview->retired_followers = session.retired.removed;
      overview->running_followers = session.retired.connected;
    }
    return message;
  };
  while (auto frame = session.stream.poll_frame(next))
    node_.transport().send(session.connection, tracker::Message(*std::move(frame)));
}

void PlannerService::drain() {
  for (auto ready = planner_->take_ready(); !ready.empty(); ready = planner_->take_ready())
    for (const SessionId id : ready) send(id);
  const Bytes hints = key_hints_of(node_);
  const bool has_new_keys = std::exchange(key_hints_, hints) != hints;
  if (file_ &&
      (std::exchange(saved_changes_, planner_->changes()) != planner_->changes() || has_new_keys))
    file_->save();
  timer_.arm(planner_->next_timeout());
}

std::vector<const Entry*> PlannerService::shortest() const {
  std::vector<const Entry*> entries;
  for (const RequestId& id : planner_->short_requests())
    entries.push_back(&planner_->ledger().entries.at(id));
  std::ranges::stable_sort(entries, {}, [](const Entry* entry) { return entry->complete; });
  entries.resize(std::min(entries.size(), kMaxShownRequests));
  return entries;
}

std::string PlannerService::page_json() const {
  const Overview overview = planner_->overview();
  nlohmann::json json = {
      {"hosts", overview.hosts}, {"space_bytes", overview.space}, {"used_bytes", overview.used}};
  json["requests"] = planner_->request_count();
  json["short_count"] = planner_->short_requests().size();
  json["short"] = nlohmann::json::array();
  for (const Entry* entry : shortest())
    json["short"].push_back(row_of(explain_copies(planner_->ledger(), *entry, net::Loop::now())));
  std::vector<HostRow> hosts = planner_->hosts();
  json["agent_count"] = hosts.size();
  std::ranges::sort(hosts, {}, [](const HostRow& row) {
    return std::tuple(row.state == HostRow::State::kUp && row.problem.empty(), row.host.name,
                      row.host.address);
  });
  hosts.resize(std::min(hosts.size(), kMaxShownHosts));
  json["agents"] = nlohmann::json::array();
  for (const HostRow& row : hosts) json["agents"].push_back(row_of(row));
  json["imports"] = summarize_imports(planner_->ledger());
  return json_line(json);
}

void PlannerService::add_metrics(http::MetricsText& metrics) const {
  const Overview overview = planner_->overview();
  auto short_ids = planner_->short_requests();
  // The first copies of a large import may take longer than the alerts wait.
  std::erase_if(short_ids, [&](const RequestId& id) {
    const Entry& entry = planner_->ledger().entries.at(id);
    if (!entry.is_new || !is_import(*entry.request)) return false;
    const Tally tally = explain_copies(planner_->ledger(), entry, net::Loop::now());
    return tally.shortage == Shortage::kPending && tally.complete + tally.fetching >= tally.wanted;
  });
  const auto unavailable = std::ranges::count_if(short_ids, [&](const RequestId& id) {
    return planner_->ledger().entries.at(id).complete == 0;
  });
  metrics.gauge("p2p_replica_requests", "Contents that the cluster is asked to replicate.",
                planner_->request_count());
  metrics.gauge("p2p_replica_requests_short", "Requests with fewer complete copies than wanted.",
                short_ids.size());
  metrics.gauge("p2p_replica_requests_unavailable",
                "Requests without any complete copy on a host that is up.", unavailable);
  metrics.gauge("p2p_replica_missing_copies",
                "Missing copies per request, for the requests with the fewest copies.");
  for (const Entry* entry : shortest()) {
    const Tally tally = count_copies(planner_->ledger(), *entry);
    metrics.sample(tally.wanted - std::min(tally.wanted, tally.complete),
                   {{"id", entry->request->id.hex().substr(0, kLabelIdDigits)},
                    {"name", entry->request->name}});
  }
  metrics.gauge("p2p_replica_hosts", "Agents that are up and keep replicas.", overview.hosts);
  metrics.gauge("p2p_replica_space_bytes", "Replica space offered by the agents that are up.",
                overview.space);
  metrics.gauge("p2p_replica_used_bytes", "Replica space that is in use.", overview.used);
}

}  // namespace p2p::replica
