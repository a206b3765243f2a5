#include "replica/list_service.h"

#include <algorithm>
#include <nlohmann/json.hpp>

#include "engine/network.h"
#include "replica/lister.h"
#include "replica/planner_links.h"
#include "replica/request_service.h"
#include "replica/status_json.h"

namespace p2p::replica {
namespace {

// A listing is sent in parts, since the socket's buffer is limited.
constexpr std::size_t kLocationsAtOnce = 2000;
constexpr Duration kListingPause = std::chrono::milliseconds(20);
// For a query that concerns every planner.
constexpr Duration kOthersConnectTime = std::chrono::milliseconds(500);

class ListSession : public agent::Session {
 public:
  ListSession(node::Node& node, std::vector<HostPort> trackers, const Query& query,
              ContactWatch watch, agent::Tell tell)
      : tell_(std::move(tell)),
        lister_(query, query.extra != Query::Extra::kNone ? kOthersConnectTime : Duration::zero()),
        // Any member may hold the reports of a name.
        links_(
            node, std::move(trackers), lister_, [this] { on_change(); },
            query.extra == Query::Extra::kRetire ? PlannerLinks::Members::kAll
                                                 : PlannerLinks::Members::kPlanners),
        watch_(watch),
        timer_(node.loop(), [this] { send_rows(); }) {}

 private:
  void on_change() {
    if (has_ended_) return;
    const std::optional<Error> lost = watch_.check(links_);
    has_ended_ = lister_.outcome() || lost;
    if (has_ended_) lister_.outcome() ? send_rows() : tell_(*lost);
  }

  void send_rows() {
    const Listing& listing = *lister_.outcome();
    for (std::size_t sent = 0; next_row_ < listing.rows.size() + listing.hosts.size();
         ++next_row_, ++sent) {
      if (sent >= kLocationsAtOnce) return timer_.arm(net::Loop::now() + kListingPause);
      if (next_row_ >= listing.rows.size()) {
        nlohmann::json event = host_json(listing.hosts[next_row_ - listing.rows.size()]);
        event["event"] = "host";
        tell_(event);
        continue;
      }
      const Listing::Row& row = listing.rows[next_row_];
      nlohmann::json event = tally_json(row.tally);
      event["event"] = "request";
      event["hosts"] = nlohmann::json::array();
      for (const Location& each : row.locations) event["hosts"].push_back(location_json(each));
      sent += row.locations.size();
      tell_(event);
    }
    tell_(last_event());
  }

  nlohmann::json last_event() const {
    nlohmann::json end = overview_json(lister_.outcome()->overview);
    end["event"] = "done";
    std::uint32_t retired = 0, running = 0;
    for (const auto& [session, response] : lister_.responses()) {
      const Overview& overview = response.overview;
      const auto age = static_cast<std::int64_t>(to_seconds(net::Loop::now() - response.received));
      end["planners"].push_back(
          {{"address", links_.address_of(session)},
           {"clock_ahead_seconds", static_cast<std::int64_t>(overview.unix_ms / 1000) + age -
                                       engine::wall_clock_seconds()},
           {"knows_hosts", overview.knows_hosts},
           {"state_problem", overview.state_problem}});
      retired += overview.retired_followers;
      running += overview.running_followers;
    }
    end["retired_followers"] = retired;
    end["running_followers"] = running;
    return end;
  }

  const agent::Tell tell_;
  Lister lister_;
  PlannerLinks links_;
  ContactWatch watch_;
  std::size_t next_row_ = 0;
  bool has_ended_ = false;
  net::Timer timer_;
};

agent::Started start_listing(engine::LocalEngine& engine, Query::Extra extra,
                             const nlohmann::json& json, const agent::Tell& tell) {
  P2P_ASSIGN(auto trackers, planning_trackers(engine, json));
  Query query{
      .text = json.value("retire", ""), .extra = extra, .address = json.value("address", "")};
  if (extra == Query::Extra::kNone || json.value("requests", false))
    query.kind = Query::Kind::kPage;
  if (extra == Query::Extra::kHosts && !query.text.empty()) query.extra = Query::Extra::kRetire;
  const double seconds = json.value("timeout", 0.0);
  const ContactWatch watch =
      seconds > 0 ? ContactWatch(from_seconds(std::min(seconds, 1e9))) : ContactWatch();
  return std::make_unique<ListSession>(engine.network().node(), std::move(trackers), query, watch,
                                       tell);
}

}  // namespace

agent::Service replicas_service(engine::LocalEngine& engine) {
  return std::bind_front(start_listing, std::ref(engine), Query::Extra::kNone);
}

agent::Service hosts_service(engine::LocalEngine& engine) {
  return std::bind_front(start_listing, std::ref(engine), Query::Extra::kHosts);
}

std::unique_ptr<agent::Call> list_requests(const agent::Callee& callee,
                                           const std::vector<std::string>& trackers,
                                           agent::CallHandlers handlers) {
  const nlohmann::json request = {{"op", kReplicasOp}, {"trackers", trackers}};
  return std::make_unique<agent::Call>(callee, request, std::move(handlers), replicas_service);
}

std::unique_ptr<agent::Call> list_hosts(const agent::Callee& callee, const HostsQuery& query,
                                        agent::CallHandlers handlers) {
  const nlohmann::json request = {
      {"op", kHostsOp},         {"trackers", query.trackers}, {"requests", query.with_requests},
      {"retire", query.retire}, {"address", query.address},   {"timeout", query.timeout_seconds}};
  return std::make_unique<agent::Call>(callee, request, std::move(handlers), hosts_service);
}

}  // namespace p2p::replica
