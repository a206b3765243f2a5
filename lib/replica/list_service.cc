#include "replica/list_service.h"

#include "engine/network.h"
#include "replica/authority.h"
#include "replica/lister.h"
#include "replica/planner_links.h"
#include "replica/request_service.h"
#include "replica/status_json.h"
#include "replica/withdrawal_plan.h"

namespace p2p::replica {
namespace {

// A listing is sent in parts, since the socket's buffer is limited.
constexpr std::size_t kLocationsAtOnce = 2000;
constexpr Duration kListingPause = std::chrono::milliseconds(20);
// For a query that concerns every planner.
constexpr Duration kOthersConnectTime = std::chrono::milliseconds(500);

class ListSession : public agent::PacedSession {
 public:
  ListSession(node::Node& node, std::vector<HostPort> trackers, const Query& query,
              ContactWatch watch, agent::Tell tell)
      : tell_(std::move(tell)),
        // With gossip, further planners may still be found.
        lister_(query, query.extra != Query::Extra::kNone ? kOthersConnectTime : Duration::zero(),
                node.gossip() == nullptr ? std::optional(trackers.size()) : std::nullopt),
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
    if (is_client_behind()) return timer_.arm(net::Loop::now() + kListingPause);

    const Listing& listing = *lister_.outcome();
    for (const auto& [session, response] : lister_.responses())
      if (response.overview.is_refused)
        return tell_(refused_error(
            Cause::kPermissionDenied,
            "retiring a host needs an operator's key, and a clock within 10 minutes of the "
            "tracker's; run this where `p2p init` was run, or pass --operator-key FILE"));
    for (std::size_t sent = 0; next_row_ < listing.rows.size() + listing.hosts.size();
         ++next_row_, ++sent) {
      if (sent >= kLocationsAtOnce) return timer_.arm(net::Loop::now() + kListingPause);
      if (next_row_ >= listing.rows.size()) {
        const HostRow& host = listing.hosts[next_row_ - listing.rows.size()];
        ListedHost listed{row_of(host)};
        if (host.capacity != UINT64_MAX) listed.capacity_bytes = host.capacity;
        tell_(agent::event_of("host", listed));
        continue;
      }
      const Listing::Row& row = listing.rows[next_row_];
      LinkedRequest listed{{row_of(row.tally, listing.overview)}, row.tally.request->link};
      for (const Location& each : row.locations) listed.hosts.push_back(row_of(each));
      sent += row.locations.size();
      tell_(agent::event_of("request", listed));
    }
    tell_(agent::event_of("done", summary()));
  }

  agent::ClusterSummary summary() const {
    const auto seconds = [](const Overview& of) {
      return static_cast<std::int64_t>(of.unix_ms / 1000);
    };
    const Overview& best = lister_.outcome()->overview;
    agent::ClusterSummary end{best.hosts, best.space, best.used, seconds(best), best.is_settled};
    for (const SignerId& id : best.operators) end.operators.push_back(id.hex());
    for (const auto& [session, response] : lister_.responses()) {
      const Overview& overview = response.overview;
      const auto age = static_cast<std::int64_t>(to_seconds(net::Loop::now() - response.received));
      end.planners.push_back({links_.address_of(session), overview.state_problem,
                              seconds(overview) + age - engine::wall_clock_seconds(),
                              /*knows_hosts=*/true, overview.enforces});
      end.retired_followers += overview.retired_followers;
      end.running_followers += overview.running_followers;
    }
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
                             const agent::HostsRequest& request, const agent::Tell& tell) {
  P2P_ASSIGN(auto trackers, planning_trackers(engine, request.trackers));
  Query query{.text = request.retire, .extra = extra, .address = request.address};
  if (extra == Query::Extra::kNone || request.requests) query.kind = Query::Kind::kPage;
  if (extra == Query::Extra::kHosts && !query.text.empty()) query.extra = Query::Extra::kRetire;
  if (const auto seed = Secret::parse(request.signer))
    sign_retire_order(query, Signer::from_seed(*seed), engine::wall_clock_seconds());
  const ContactWatch watch =
      request.timeout > Duration::zero() ? ContactWatch(request.timeout) : ContactWatch();
  return std::make_unique<ListSession>(engine.network().node(), std::move(trackers), query, watch,
                                       tell);
}

}  // namespace

agent::Service replicas_service(engine::LocalEngine& engine) {
  return agent::typed_service<agent::HostsRequest>(
      std::bind_front(start_listing, std::ref(engine), Query::Extra::kNone));
}

agent::Service hosts_service(engine::LocalEngine& engine) {
  return agent::typed_service<agent::HostsRequest>(
      std::bind_front(start_listing, std::ref(engine), Query::Extra::kHosts));
}

}  // namespace p2p::replica
