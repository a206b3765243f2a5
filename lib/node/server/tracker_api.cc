#include "node/server/tracker_api.h"

#include <algorithm>
#include <cmath>
#include <nlohmann/json.hpp>
#include <tuple>
#include <utility>

#include "absl/strings/escaping.h"
#include "base/hex_id.h"
#include "base/json.h"
#include "base/utf8.h"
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

using Json = nlohmann::json;

// To a multiple of 1 / `steps`. A whole number is printed as 5, not as 5.0.
Json rounded(double value, double steps = 1) {
  value = std::round(value * steps) / steps;
  const bool is_whole = value == std::floor(value) && std::abs(value) < 0x1p63;
  return is_whole ? Json(static_cast<std::int64_t>(value)) : Json(value);
}

// [[seconds since the first, completion]...], the last as it is now where somebody fetches.
Json curve_json(const SwarmHistory& history, const std::optional<double>& completion,
                const SwarmSummary& summary, std::size_t most) {
  Json curve = Json::array();
  if (history.points().empty()) return curve;
  auto points = history.points();
  if (completion && summary.fetchers > summary.finished)
    points.push_back({net::Loop::now(), *completion});
  const std::size_t step = (points.size() + most - 1) / most;
  for (std::size_t i = 0; i < points.size(); ++i)
    if (i % step == 0 || i + 1 == points.size())
      curve.push_back(Json::array({rounded(to_seconds(points[i].at - points.front().at), 10),
                                   rounded(points[i].completion, 1000)}));
  return curve;
}

Json brief_json(const SwarmView& view) {
  const SwarmSummary& summary = view.summary;
  return {{"id", summary.swarm.hex()},
          {"name", valid_utf8(view.name)},
          {"added", view.added == 0 ? Json() : Json(view.added)},
          {"bytes", view.bytes},
          {"chunks", view.chunks},
          {"peers", summary.peers},
          {"complete", summary.complete},
          {"fetching", summary.fetchers - summary.finished}};
}

Json swarm_json(const SwarmView& view, const SwarmHistory& past, std::size_t points) {
  const SwarmSummary& summary = view.summary;
  const std::optional<double> completion = past.completion(summary);
  Json json = {
      {"seeders", summary.peers - summary.fetchers - summary.parts},
      {"fetchers", past.fetchers(summary)},
      {"finished", past.finished(summary)},
      {"reporting", view.reporting},
      {"slow", std::ranges::count_if(
                   view.peers, [](const PeerView& peer) { return peer.slow || peer.behind; })},
      {"no_source", view.lacks_source},
      {"completion", completion ? rounded(*completion, 1000) : Json()},
      {"down", rounded(view.down)},
      {"up", rounded(view.up)},
      {"limit", view.limit ? rounded(*view.limit) : Json()},
      {"curve", curve_json(past, completion, summary, points)}};
  json.update(brief_json(view));
  return json;
}

Json rollout_json(const tracker::NameView& view) {
  Json json = {{"release", view.newest},
               {"failed", view.failed},
               {"behind", view.behind},
               {"halted", view.is_halted},
               {"stalled_seconds", rounded(to_seconds(view.stalled))},
               {"problems", Json::array()}};
  if (const auto& rollout = view.rollout) {
    json["state"] = rollout->has_failed ? "failed" : rollout->stage > 0 ? "canary" : "promoted";
    json["stage"] = rollout->stage;
    json["stages"] = rollout->stages;
    json["bake_left_seconds"] = rollout->bake_left;
  }
  for (const auto& [host, why] : view.problems)
    json["problems"].push_back(Json{{"host", valid_utf8(host)}, {"why", valid_utf8(why)}});
  return json;
}

Json release_json(std::uint64_t release, const tracker::NameView::Hosts& hosts) {
  Json json = {{"number", release}, {text_of(FollowerState::kCurrent), running_hosts(hosts)}};
  std::size_t others = 0;  // in a state that a later version has
  for (const auto& [number, count] : hosts.states) {
    const auto state = static_cast<FollowerState>(number);
    const char* const text = text_of(state);
    if (text == nullptr)
      others += count;
    else if (state != FollowerState::kCurrent)
      json[text] = count;
  }
  json["others"] = others;
  return json;
}

Json peer_json(const PeerView& peer) {
  // Two hexadecimal digits a column.
  const std::string columns(peer.report ? text_of(peer.report->columns) : "");
  return {{"id", peer.peer.short_hex()},
          {"endpoint",
           peer.endpoint.port == 0 ? peer.endpoint.address.to_string() : peer.endpoint.to_string()},
          {"zone", valid_utf8(peer.zone)},
          {"complete", peer.complete},
          {"seeds", peer.seeds},
          {"part", peer.has_part},
          {"percent", peer.percent ? Json(*peer.percent) : Json()},
          {"reports", peer.report.has_value()},
          {"down", rounded(peer.down)},
          {"up", rounded(peer.up)},
          {"behind", peer.behind},
          {"slow", peer.slow},
          {"columns", absl::BytesToHexString(columns)}};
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
  const std::size_t shown = std::min(all.size(), kMaxLabelledSwarms);
  std::partial_sort(all.begin(), all.begin() + static_cast<std::ptrdiff_t>(shown), all.end(),
                    [](const SwarmSummary& a, const SwarmSummary& b) {
                      return std::tuple(a.fetchers - a.finished, a.peers, a.swarm) >
                             std::tuple(b.fetchers - b.finished, b.peers, b.swarm);
                    });
  all.resize(shown);
  return all;
}

SwarmView TrackerApi::labelled_view(const SwarmSummary& summary, Time now) {
  const tracker::Owner& owner = node_.owner_service()->owner();
  SwarmView view{summary};
  if (owner.watched(summary.swarm)) view = view_of(owner, summary.swarm, now).value_or(view);

  Label& label = labels_[summary.swarm];
  if (view.chunks > 0) label = {view.name, view.bytes, view.chunks, label.asked, label.added};
  if (view.added != 0 && (label.added == 0 || view.added < label.added)) label.added = view.added;
  view.added = label.added;
  std::tie(view.name, view.bytes, view.chunks) = std::tie(label.name, label.bytes, label.chunks);
  return view;
}

// Running transfers are watched. Idle swarms take turns in the places that are left, with one
// report each, since reports count towards a peer's announce rate.
void TrackerApi::ask_for_reports(const std::vector<SwarmSummary>& chosen, Time now) {
  OwnerService& service = *node_.owner_service();
  std::size_t places = tracker::kMaxWatchedSwarms;
  std::vector<SwarmId> idle;
  for (const SwarmSummary& summary : chosen) {
    if (summary.fetchers == summary.finished && chosen.size() > tracker::kMaxWatchedSwarms) {
      idle.push_back(summary.swarm);
    } else if (places > 0) {
      --places;
      service.watch(summary.swarm);
    }
  }
  if (now < next_idle_round_) return;

  next_idle_round_ = now + tracker::kReportInterval;
  std::ranges::stable_sort(idle, {}, [&](const SwarmId& swarm) { return labels_[swarm].asked; });
  idle.resize(std::min(idle.size(), places));
  for (const SwarmId& swarm : idle) {
    labels_[swarm].asked = now;
    service.watch(swarm, tracker::kReportInterval / 2);
  }
}

std::string TrackerApi::swarms() {
  const Time now = net::Loop::now();
  if (listed_ != Time::min() && now - listed_ < kListKept) return list_;
  listed_ = now;
  const std::vector<SwarmSummary> chosen = choose();
  auto earlier = std::exchange(labels_, {});
  Json list = Json::array(), others = Json::array();
  for (const SwarmSummary& summary : chosen) {
    labels_.insert(earlier.extract(summary.swarm));
    const SwarmView view = labelled_view(summary, now);
    if (list.size() < kMaxListedSwarms)
      list.push_back(swarm_json(view, histories_.of(summary.swarm), kListedPoints));
    else
      others.push_back(brief_json(view));
  }
  ask_for_reports(chosen, now);

  const tracker::PeerTable& table = node_.owner_service()->owner().table();
  return list_ = json_line({{"swarm_count", table.swarm_count()},
                            {"peers", table.entry_count()},
                            {"complete", table.complete_count()},
                            {"swarms", std::move(list)},
                            {"others", std::move(others)}});
}

std::string TrackerApi::names() const {
  const Time now = net::Loop::now();
  Json list = Json::array();
  for (const tracker::NameView& view : names_) {
    Json releases = Json::array(), curve = Json::array();
    for (const auto& [release, hosts] : view.releases)
      releases.push_back(release_json(release, hosts));
    // A map with numbers as keys becomes [[release, hosts]...].
    for (const NamePoint& point : name_histories_.points(view.name))
      curve.push_back(Json::array({rounded(to_seconds(point.at - now), 10), Json(point.hosts)}));
    list.push_back(Json{{"id", view.name.hex()},
                        {"name", valid_utf8(view.shown_name)},
                        {"rollout", rollout_json(view)},
                        {"hosts", view.hosts},
                        {"releases", std::move(releases)},
                        {"curve", std::move(curve)}});
  }
  return json_line({{"names", std::move(list)}});
}

std::optional<std::string> TrackerApi::swarm(std::string_view hex) {
  const auto id = id_of_hex<SwarmId>(hex);
  if (!id) return std::nullopt;
  OwnerService& service = *node_.owner_service();
  service.watch(*id);
  const auto view = view_of(service.owner(), *id, net::Loop::now());
  if (!view) return std::nullopt;
  Json json = swarm_json(*view, histories_.of(*id), tracker::kMaxHistoryPoints);
  Json& members = json["members"] = Json::array();
  for (const PeerView& peer : view->peers) members.push_back(peer_json(peer));
  return json_line(json);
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
