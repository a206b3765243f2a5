#include "agent/queries.h"

#include <fcntl.h>

#include <algorithm>
#include <memory>
#include <nlohmann/json.hpp>
#include <thread>
#include <utility>

#include "absl/strings/str_cat.h"
#include "base/units.h"
#include "engine/options_json.h"
#include "net/lifetime.h"
#include "node/member_state.h"
#include "node/queries.h"
#include "os/rooted.h"

namespace p2p::agent {
namespace {

template <typename Address>
Status append_addresses(const nlohmann::json& request, const char* key, std::vector<Address>& to) {
  const auto texts = request.value(key, std::vector<std::string>());
  if (texts.size() > kMaxQueryAddresses)
    return Error{ErrorCode::kMalformed,
                 absl::StrCat("'", key, "' has more than ", kMaxQueryAddresses, " addresses")};
  for (const std::string& text : texts) {
    P2P_ASSIGN(Address address, Address::parse(text));
    to.push_back(std::move(address));
  }
  return {};
}

nlohmann::json member_row(const gossip::MemberTable::Member& member) {
  return {{"id", member.claim->id.hex()},
          {"address", member.claim->endpoint.to_string()},
          {"status", gossip::name_of(member.status)}};
}

Result<nlohmann::json> query_members(net::SteppedLoop& loop, const node::QueryConfig& config,
                                     const nlohmann::json& request) {
  P2P_ASSIGN(
      const auto list,
      node::list_members(loop, config, request.value("statuses", std::vector<std::string>())));
  nlohmann::json rows = nlohmann::json::array();
  for (const auto& member : list.members) {
    nlohmann::json& row = rows.emplace_back(member_row(member));
    row["service_port"] = member.claim->service_port;
    row["epoch"] = member.claim->epoch;
    row["incarnation"] = member.claim->incarnation;
    row["seconds"] = to_seconds(node::age_of(member));
  }
  return nlohmann::json{{"rows", std::move(rows)}, {"warnings", list.warnings}};
}

Result<nlohmann::json> query_reachability(net::SteppedLoop& loop, const node::QueryConfig& config) {
  P2P_ASSIGN(const auto list, node::find_silent_members(loop, config));
  nlohmann::json rows = nlohmann::json::array();
  for (const auto& member : list.members) rows.push_back(member_row(member));
  return nlohmann::json{
      {"rows", std::move(rows)}, {"warnings", list.warnings}, {"pinged", list.pinged}};
}

Result<nlohmann::json> query_peers(net::SteppedLoop& loop, const node::QueryConfig& config,
                                   const nlohmann::json& request) {
  P2P_ASSIGN(Link link, Link::parse(request.at("link").get<std::string>()));
  // These count as the link's own, but its text may have no space for them.
  P2P_TRY(append_addresses(request, "trackers", link.trackers));
  P2P_TRY(append_addresses(request, "members", link.members));
  std::vector<HostPort> host_trackers;
  P2P_TRY(append_addresses(request, "host_trackers", host_trackers));
  P2P_ASSIGN(const auto found, node::look_up_peers(loop, config, link, host_trackers));

  nlohmann::json rows = nlohmann::json::array();
  bool responded = false;
  for (const auto& owner : found.owners) {
    responded |= owner.responded;
    rows.push_back({{"owner", owner.name},
                    {"address", owner.address.to_string()},
                    {"status", owner.status},
                    {"swarm", found.swarm.hex()},
                    {"asked", owner.asked},
                    {"answered", owner.responded},
                    {"said", owner.response}});
  }
  for (const auto& [endpoint, peer] : found.peers) {
    rows.push_back({{"peer", endpoint.to_string()},
                    {"complete", peer.complete},
                    {"have_percent", nullptr},
                    {"told_by", peer.told_by}});
    if (peer.have_percent) rows.back()["have_percent"] = *peer.have_percent;
  }
  return nlohmann::json{{"rows", std::move(rows)},
                        {"warnings", found.warnings},
                        {"swarm", found.swarm.hex()},
                        {"responded", responded}};
}

// Creating a loop aborts the process if no descriptor is left. Queries that were just accepted may
// not have taken theirs yet, so all of them are counted.
bool has_descriptors_for(std::size_t queries) {
  constexpr std::size_t kDescriptorsPerQuery = 16;
  std::vector<Fd> probes(queries * kDescriptorsPerQuery);
  for (Fd& probe : probes) {
    probe = Fd(::open("/", O_PATH | O_CLOEXEC));
    if (!probe) return false;
  }
  return true;
}

// Runs one query on a thread of its own, and sends the result page by page.
class QuerySession : public Session {
 public:
  QuerySession(net::Loop& loop, const nlohmann::json& request, Query query, Tell tell,
               std::shared_ptr<std::size_t> sessions)
      : tell_(std::move(tell)),
        sessions_(std::move(sessions)),
        page_rows_(
            std::clamp<std::size_t>(request.value("page_rows", kMaxPageRows), 1, kMaxPageRows)) {
    const auto finish = lifetime_.guard([this](Result<nlohmann::json> result) {
      if (!result) return tell_(result.error());
      result_ = *std::move(result);
      send_page();
    });
    thread_ = std::jthread([&loop, query = std::move(query), finish](const std::stop_token& stop) {
      auto result = run(stop, query);
      if (stop.stop_requested()) return;
      loop.post([then = finish, result = std::move(result)]() mutable { then(std::move(result)); });
    });
    ++*sessions_;
  }
  ~QuerySession() override { --*sessions_; }

  Status on_message(const nlohmann::json& /*message*/) override {
    if (!result_.contains("rows"))
      return Error{ErrorCode::kUsage, "the query has no page to acknowledge"};
    send_page();
    return {};
  }

 private:
  static Result<nlohmann::json> run(const std::stop_token& stop, const Query& query) {
    try {
      net::SteppedLoop loop(stop);
      return query(loop, stop);
    } catch (const std::exception& problem) {
      // A lack of threads or memory must not end the agent.
      return Error{ErrorCode::kIo,
                   absl::StrCat("the agent cannot run the query: ", problem.what())};
    }
  }

  void send_page() {
    nlohmann::json& rows = result_.at("rows");
    if (sent_rows_ == rows.size()) {
      result_.erase("rows");
      return tell_(result_);
    }
    nlohmann::json page = nlohmann::json::array();
    while (page.size() < page_rows_ && sent_rows_ < rows.size())
      page.push_back(std::move(rows[sent_rows_++]));
    tell_(nlohmann::json{{"event", "rows"}, {"rows", std::move(page)}});
  }

  Tell tell_;
  std::shared_ptr<std::size_t> sessions_;
  std::size_t page_rows_, sent_rows_ = 0;
  nlohmann::json result_;
  net::Lifetime lifetime_;
  std::jthread thread_;
};

Result<nlohmann::json> answer_query(net::SteppedLoop& loop, const nlohmann::json& request,
                                    const Keyring& keys) {
  try {
    node::QueryConfig config;
    config.keys = keys;
    // With the same bounds as --patience.
    P2P_ASSIGN(const double seconds,
               parse_seconds(std::to_string(request.at("timeout").get<double>())));
    config.timeout = from_seconds(seconds);
    P2P_TRY(append_addresses(request, "join", config.join));
    P2P_TRY(append_addresses(request, "known", config.known));
    if (request.at("op") == "lookup") return query_peers(loop, config, request);
    if (config.join.empty() && config.known.empty())
      return Error{ErrorCode::kMalformed, "the query has no member address"};
    return request.at("op") == "members" ? query_members(loop, config, request)
                                         : query_reachability(loop, config);
  } catch (const nlohmann::json::exception& problem) {
    return Error{ErrorCode::kMalformed, absl::StrCat("malformed query: ", problem.what())};
  }
}

nlohmann::json query_json(const ClusterQuery& query) {
  nlohmann::json request = {{"op", kQueryOps[static_cast<std::size_t>(query.kind)]},
                            {"join", engine::texts_of(query.join)},
                            {"timeout", query.timeout_seconds}};
  if (query.kind == ClusterQuery::Kind::kMembers) request["statuses"] = query.statuses;
  bool names_owners = !query.join.empty();
  if (query.kind == ClusterQuery::Kind::kLookup) {
    request["link"] = query.link.to_string();
    request["trackers"] = engine::texts_of(query.trackers);
    request["members"] = engine::texts_of(query.join);
    names_owners |=
        !query.trackers.empty() || !query.link.trackers.empty() || !query.link.seeders.empty();
  }
  if (!names_owners) request["known"] = engine::texts_of(node::known_on_this_host());
  return request;
}

nlohmann::json with_agent_network(nlohmann::json request, const nlohmann::json& status) {
  // A link may name another cluster, whose members must not be mixed with the agent's.
  if (request.at("join").empty()) {
    request["join"] = status.at("join");
    if (status.contains("gossip")) request["join"].push_back(status.at("gossip"));
  }
  const bool adds_trackers = request.at("op") == "lookup" && !status.at("trackers").empty();
  if (adds_trackers) request["host_trackers"] = status.at("trackers");
  if (adds_trackers || !request.at("join").empty()) request.erase("known");
  return request;
}

}  // namespace

Result<nlohmann::json> run_query(const ClusterQuery& query, const Keyring& keys) {
  net::SteppedLoop loop;
  return answer_query(loop, query_json(query), keys);
}

Result<nlohmann::json> run_query(const Client& agent, const ClusterQuery& query) {
  const nlohmann::json request = query_json(query);
  P2P_TRY(agent.understands(request));
  nlohmann::json rows = nlohmann::json::array();
  const auto on_event = [&](const nlohmann::json& event, Connection& connection) {
    if (event.at("event") != "rows") return;
    for (const nlohmann::json& row : event.at("rows")) rows.push_back(row);
    connection.send(nlohmann::json::object());
  };
  auto result = agent.ask(with_agent_network(request, agent.status()), on_event);
  if (result) (*result)["rows"] = std::move(rows);
  return result;
}

Service query_service(net::Loop& loop, std::function<Keyring()> keys) {
  return [start = query_threads(loop), keys = std::move(keys)](const nlohmann::json& request,
                                                               const Tell& tell) {
    const auto query = [request, ring = keys()](net::SteppedLoop& steps, const std::stop_token&) {
      return answer_query(steps, request, ring);
    };
    return start(request, query, tell);
  };
}

QueryThreads query_threads(net::Loop& loop) {
  return [&loop, sessions = std::make_shared<std::size_t>(0)](
             const nlohmann::json& request, Query query, const Tell& tell) -> Started {
    if (*sessions >= kMaxQueries)
      return Error{
          ErrorCode::kUnreachable,
          absl::StrCat("the agent is already running ", kMaxQueries, " queries; try again later"),
          Cause::kServerBusy};
    if (!has_descriptors_for(*sessions + 1))
      return Error{
          ErrorCode::kUnreachable,
          "the agent has too few file descriptors left for a query; raise its open file limit",
          Cause::kOutOfResources};
    try {
      return std::make_unique<QuerySession>(loop, request, std::move(query), tell, sessions);
    } catch (const std::system_error& problem) {
      return Error{ErrorCode::kIo,
                   absl::StrCat("the agent cannot start a thread: ", problem.what()),
                   Cause::kOutOfResources};
    }
  };
}

}  // namespace p2p::agent
