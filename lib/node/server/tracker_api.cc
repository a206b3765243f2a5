#include "node/server/tracker_api.h"

#include <algorithm>
#include <cmath>
#include <tuple>
#include <utility>

#include "absl/strings/escaping.h"
#include "base/hex_id.h"
#include "net/json_text.h"
#include "tracker/follower_state.h"
#include "tracker/swarm_view.h"

namespace p2p::node {
namespace {

// Every second one goes; the first and the last stay.
void thin_out(std::vector<NamePoint>& points) {
  std::size_t kept = 1;
  for (std::size_t i = 2; i < points.size(); i += 2) points[kept++] = std::move(points[i]);
  if (points.size() % 2 == 0) points[kept++] = std::move(points.back());
  points.resize(kept);
}

using tracker::PeerView;
using tracker::SwarmHistory;
using tracker::SwarmSummary;
using tracker::SwarmView;

double rounded(double value, double steps) { return std::round(value * steps) / steps; }

// [[seconds since the first, completion]...], the last as it is now where somebody fetches.
void write_curve(net::JsonWriter& json, const SwarmHistory& history,
                 const std::optional<double>& completion, const SwarmSummary& summary,
                 std::size_t most) {
  json.key("curve").begin_array();
  if (!history.points().empty()) {
    auto points = history.points();
    if (completion && summary.fetchers > summary.finished)
      points.push_back({net::Loop::now(), *completion});
    const std::size_t step = (points.size() + most - 1) / most;
    for (std::size_t i = 0; i < points.size(); ++i) {
      if (i % step != 0 && i + 1 != points.size()) continue;
      json.begin_array()
          .value(rounded(to_seconds(points[i].at - points.front().at), 10))
          .value(rounded(points[i].completion, 1000))
          .end_array();
    }
  }
  json.end_array();
}

void write_swarm(net::JsonWriter& json, const SwarmView& view, const SwarmHistory& past,
                 std::size_t points) {
  const SwarmSummary& summary = view.summary;
  json.field("id", summary.swarm.hex()).field("name", view.name);
  json.field("bytes", view.bytes).field("chunks", view.chunks);
  json.field("peers", summary.peers).field("complete", summary.complete);
  json.field("seeders", summary.peers - summary.fetchers);
  json.field("fetchers", past.fetchers(summary));
  json.field("finished", past.finished(summary));
  json.field("fetching", summary.fetchers - summary.finished);
  json.field("reporting", view.reporting).field("no_source", view.lacks_source);
  json.key("completion");
  const std::optional<double> completion = past.completion(summary);
  completion ? json.value(rounded(*completion, 1000)) : json.null();
  json.field("down", std::round(view.down)).field("up", std::round(view.up));
  json.key("limit");
  view.limit ? json.value(std::round(*view.limit)) : json.null();
  write_curve(json, past, completion, summary, points);
}

void write_rollout(net::JsonWriter& json, const tracker::NameView& view) {
  json.key("rollout").begin_object().field("release", view.newest);
  if (const auto& rollout = view.rollout) {
    json.field("state", rollout->has_failed  ? "failed"
                        : rollout->stage > 0 ? "canary"
                                             : "promoted");
    json.field("stage", unsigned{rollout->stage}).field("stages", unsigned{rollout->stages});
    json.field("bake_left_seconds", rollout->bake_left);
  }
  json.field("failed", view.failed).field("behind", view.behind).field("halted", view.is_halted);
  json.field("stalled_seconds", std::round(to_seconds(view.stalled))).key("problems").begin_array();
  for (const auto& [host, why] : view.problems)
    json.begin_object().field("host", host).field("why", why).end_object();
  json.end_array().end_object();
}

void write_peer(net::JsonWriter& json, const PeerView& peer) {
  json.begin_object().field("id", peer.peer.short_hex());
  json.field("endpoint", peer.endpoint.port == 0 ? peer.endpoint.address.to_string()
                                                 : peer.endpoint.to_string());
  json.field("zone", peer.zone).field("complete", peer.complete).field("seeds", peer.seeds);
  json.key("percent");
  peer.percent ? json.value(*peer.percent) : json.null();
  json.field("reports", peer.report.has_value());
  json.field("down", std::round(peer.down)).field("up", std::round(peer.up));
  json.field("behind", peer.behind).field("slow", peer.slow);
  // Two hexadecimal digits a column.
  const std::string_view columns = peer.report ? text_of(peer.report->columns) : "";
  json.field("columns", absl::BytesToHexString(absl::string_view(columns.data(), columns.size())));
  json.end_object();
}

}  // namespace

TrackerApi::TrackerApi(net::Loop& loop, Node& node)
    : node_(node), timer_(loop, [this] { sample(); }) {
  sample();
}

void TrackerApi::sample() {
  const Time now = net::Loop::now();
  const tracker::Owner& owner = node_.owner_service()->owner();
  histories_.sample(owner.table(), now);
  names_ = owner.names().views(kMaxShownNames, now);
  name_histories_.add(names_, now);
  timer_.arm(now + tracker::kFirstHistorySpacing);
}

std::vector<SwarmSummary> TrackerApi::choose() const {
  std::size_t position = 0;
  std::vector<SwarmSummary> all =
      node_.owner_service()->owner().table().summaries(position, kMaxSwarmsToChoose);
  const std::size_t shown = std::min(all.size(), kMaxListedSwarms);
  std::partial_sort(all.begin(), all.begin() + static_cast<std::ptrdiff_t>(shown), all.end(),
                    [](const SwarmSummary& a, const SwarmSummary& b) {
                      return std::tuple(a.fetchers - a.finished, a.peers, a.swarm) >
                             std::tuple(b.fetchers - b.finished, b.peers, b.swarm);
                    });
  all.resize(shown);
  return all;
}

std::string TrackerApi::swarms() {
  const Time now = net::Loop::now();
  if (listed_ != Time::min() && now - listed_ < kListKept) return list_;
  listed_ = now;
  OwnerService& service = *node_.owner_service();
  const std::vector<SwarmSummary> chosen = choose();
  for (std::size_t i = 0; i < std::min(chosen.size(), tracker::kMaxWatchedSwarms); ++i)
    service.watch(chosen[i].swarm);
  const tracker::PeerTable& table = service.owner().table();
  net::JsonWriter json;
  json.begin_object().field("swarm_count", table.swarm_count());
  json.field("peers", table.entry_count()).field("complete", table.complete_count());
  json.key("swarms").begin_array();
  for (const SwarmSummary& summary : chosen) {
    // Of those that are not watched nothing is known but this.
    std::optional<SwarmView> view = SwarmView{summary};
    if (service.owner().watched(summary.swarm)) view = view_of(service.owner(), summary.swarm, now);
    if (!view) continue;
    json.begin_object();
    write_swarm(json, *view, histories_.of(summary.swarm), kListedPoints);
    json.end_object();
  }
  return list_ = json.end_array().end_object().take();
}

std::string TrackerApi::names() const {
  const Time now = net::Loop::now();
  net::JsonWriter json;
  json.begin_object().key("names").begin_array();
  for (const tracker::NameView& view : names_) {
    json.begin_object().field("id", view.name.hex()).field("name", view.shown_name);
    write_rollout(json, view);
    json.field("hosts", view.hosts).key("releases").begin_array();
    for (const auto& [release, hosts] : view.releases) {
      json.begin_object().field("number", release);
      json.field(text_of(FollowerState::kCurrent), running_hosts(hosts));
      std::size_t others = 0;  // in a state that a later version has
      for (const auto& [number, count] : hosts.states) {
        const auto state = static_cast<FollowerState>(number);
        const char* const text = text_of(state);
        if (text == nullptr)
          others += count;
        else if (state != FollowerState::kCurrent)
          json.field(text, count);
      }
      json.field("others", others).end_object();
    }
    json.end_array().key("curve").begin_array();
    const std::vector<NamePoint>& points = name_histories_.points(view.name);
    for (const NamePoint& point : points) {
      json.begin_array().value(rounded(to_seconds(point.at - now), 10)).begin_array();
      for (const auto& [release, hosts] : point.hosts)
        json.begin_array().value(release).value(hosts).end_array();
      json.end_array().end_array();
    }
    json.end_array().end_object();
  }
  return json.end_array().end_object().take();
}

std::optional<std::string> TrackerApi::swarm(std::string_view hex) {
  const auto id = id_of_hex<SwarmId>(hex);
  if (!id) return std::nullopt;
  OwnerService& service = *node_.owner_service();
  service.watch(*id);
  const auto view = view_of(service.owner(), *id, net::Loop::now());
  if (!view) return std::nullopt;
  net::JsonWriter json;
  json.begin_object();
  write_swarm(json, *view, histories_.of(*id), tracker::kMaxHistoryPoints);
  json.key("members").begin_array();
  for (const PeerView& peer : view->peers) write_peer(json, peer);
  return json.end_array().end_object().take();
}

std::size_t running_hosts(const tracker::NameView::Hosts& hosts) {
  const auto current = hosts.states.find(static_cast<std::uint8_t>(FollowerState::kCurrent));
  return hosts.others + (current == hosts.states.end() ? 0 : current->second);
}

void NameHistories::add(const std::vector<tracker::NameView>& views, Time now) {
  std::map<SwarmId, std::vector<NamePoint>> still;
  for (const tracker::NameView& view : views) {
    std::vector<NamePoint>& points = still[view.name] = std::move(histories_[view.name]);
    NamePoint point{now, {}};
    for (const auto& [release, hosts] : view.releases)
      if (const std::size_t running = running_hosts(hosts); running > 0)
        point.hosts[release] = running;
    if (!points.empty() && points.back().hosts == point.hosts) continue;
    if (points.size() == kMaxNamePoints) thin_out(points);
    points.push_back(std::move(point));
  }
  histories_ = std::move(still);
}

const std::vector<NamePoint>& NameHistories::points(const SwarmId& name) const {
  static const std::vector<NamePoint> kNone;
  const auto found = histories_.find(name);
  return found == histories_.end() ? kNone : found->second;
}

}  // namespace p2p::node
