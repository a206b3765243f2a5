#include "agent/queries.h"

#include <fcntl.h>

#include <algorithm>
#include <memory>
#include <nlohmann/json.hpp>
#include <thread>
#include <utility>

#include "base/too_old.h"
#include "base/units.h"
#include "net/lifetime.h"
#include "node/member_state.h"
#include "node/queries.h"
#include "os/rooted.h"

namespace p2p::agent {
namespace {

MemberRow member_row(const gossip::MemberTable::Member& member) {
  const gossip::Claim& claim = *member.claim;
  return {claim.id.hex(),
          claim.endpoint.to_string(),
          std::string(gossip::name_of(member.status)),
          claim.service_port,
          claim.epoch,
          claim.incarnation};
}

Result<QueryResult> query_members(net::SteppedLoop& loop, const node::QueryConfig& config,
                                  const QueryRequest& request) {
  P2P_ASSIGN(const auto list, node::list_members(loop, config, request.statuses));
  QueryResult result{.warnings = list.warnings};
  for (const auto& member : list.members) {
    MemberRow row = member_row(member);
    row.seconds = to_seconds(node::age_of(member));
    result.rows.push_back(row);
  }

  P2P_ASSIGN(const auto too_old, node::find_too_old_members(loop, config.keys, list));
  for (const HostPort& member : too_old)
    result.warnings.push_back(too_old_text("the member at " + member.to_string()));
  return result;
}

Result<QueryResult> query_reachability(net::SteppedLoop& loop, const node::QueryConfig& config) {
  P2P_ASSIGN(const auto list, node::find_silent_members(loop, config));
  QueryResult result{.warnings = list.warnings, .pinged = list.pinged};
  for (const auto& member : list.members) result.rows.push_back(member_row(member));
  return result;
}

Result<QueryResult> query_peers(net::SteppedLoop& loop, const node::QueryConfig& config,
                                const QueryRequest& request) {
  // These count as the link's own, but its text may have no space for them.
  Link link = request.link;
  link.trackers.insert(link.trackers.end(), request.trackers.begin(), request.trackers.end());
  link.members.insert(link.members.end(), request.members.begin(), request.members.end());
  P2P_ASSIGN(const auto found, node::look_up_peers(loop, config, link, request.host_trackers));

  QueryResult result{.warnings = found.warnings, .swarm = found.swarm.hex(), .responded = false};
  for (const auto& owner : found.owners) {
    result.responded |= owner.responded;
    result.rows.push_back(LookupRow{owner.name, owner.address.to_string(), owner.status,
                                    result.swarm, owner.response, owner.asked, owner.responded});
  }
  for (const auto& [endpoint, peer] : found.peers) {
    LookupRow row{.peer = endpoint.to_string(),
                  .complete = peer.complete,
                  .have_percent = peer.have_percent,
                  .told_by = peer.told_by,
                  .fresh = peer.figures && peer.figures->is_fresh};
    if (peer.figures && peer.figures->rates) {
      row.down_bytes_per_second = peer.figures->rates->down;
      row.up_bytes_per_second = peer.figures->rates->up;
    }
    result.rows.push_back(row);
  }
  result.unlisted = found.unlisted;
  return result;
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
  QuerySession(net::Loop& loop, std::size_t page_rows, Query query, Tell tell,
               std::shared_ptr<std::size_t> sessions)
      : tell_(std::move(tell)),
        sessions_(std::move(sessions)),
        page_rows_(page_rows == 0 ? kMaxPageRows : std::min(page_rows, kMaxPageRows)) {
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
    if (!result_.contains("rows")) return usage_error("the query has no page to acknowledge");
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
      return io_error("the agent cannot run the query: ", problem.what());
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

Result<QueryResult> answer_query(net::SteppedLoop& loop, const QueryRequest& request,
                                 const Keyring& keys) {
  if (std::max({request.join.size(), request.known.size(), request.trackers.size(),
                request.host_trackers.size(), request.members.size()}) > kMaxQueryAddresses)
    return malformed_error("a list of the query has more than ", kMaxQueryAddresses, " addresses");
  // With the same bounds as --stall-timeout.
  P2P_ASSIGN(const double seconds, parse_seconds(std::to_string(request.timeout)));
  const node::QueryConfig config{keys, request.join, request.known, from_seconds(seconds),
                                 request.watches};
  if (request.op == "lookup") return query_peers(loop, config, request);
  if (config.join.empty() && config.known.empty())
    return malformed_error("the query has no member address");
  return request.op == "members" ? query_members(loop, config, request)
                                 : query_reachability(loop, config);
}

}  // namespace

QueryRequest query_request(const ClusterQuery& query) {
  QueryRequest request{.op = kQueryOps[static_cast<std::size_t>(query.kind)],
                       .timeout = query.timeout_seconds,
                       .join = query.join,
                       .trackers = query.trackers,
                       .members = query.join,
                       .statuses = query.statuses,
                       .link = query.link,
                       .watches = query.watches};
  const bool names_owners =
      query.kind == ClusterQuery::Kind::kLookup &&
      !(query.trackers.empty() && query.link.trackers.empty() && query.link.seeders.empty());
  if (!names_owners && query.join.empty()) request.known = node::known_on_this_host();
  return request;
}

Result<QueryResult> run_query(const ClusterQuery& query, const Keyring& keys) {
  net::SteppedLoop loop;
  return answer_query(loop, query_request(query), keys);
}

Service query_service(net::Loop& loop, std::function<Keyring()> keys) {
  return typed_service<QueryRequest>([start = query_threads(loop), keys = std::move(keys)](
                                         const QueryRequest& request, const Tell& tell) {
    const auto query = [request, ring = keys()](net::SteppedLoop& steps,
                                                const std::stop_token&) -> Result<nlohmann::json> {
      P2P_ASSIGN(const QueryResult result, answer_query(steps, request, ring));
      return nlohmann::json(result);
    };
    return start(request.page_rows, query, tell);
  });
}

QueryThreads query_threads(net::Loop& loop) {
  return [&loop, sessions = std::make_shared<std::size_t>(0)](std::size_t page_rows, Query query,
                                                              const Tell& tell) -> Started {
    if (*sessions >= kMaxQueries)
      return unreachable_error(Cause::kServerBusy, "the agent is already running ", kMaxQueries,
                               " queries; try again later");
    if (!has_descriptors_for(*sessions + 1))
      return unreachable_error(
          Cause::kOutOfResources,
          "the agent has too few file descriptors left for a query; raise its open file limit");
    try {
      return std::make_unique<QuerySession>(loop, page_rows, std::move(query), tell, sessions);
    } catch (const std::system_error& problem) {
      return io_error(Cause::kOutOfResources, "the agent cannot start a thread: ", problem.what());
    }
  };
}

}  // namespace p2p::agent
