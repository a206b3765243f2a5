#include "node/name_history.h"

#include <algorithm>
#include <utility>

#include "tracker/follower_state.h"

namespace p2p::net {
namespace {

// Every second one goes; the first and the last stay.
void thin_out(std::vector<NamePoint>& points) {
  std::size_t kept = 1;
  for (std::size_t i = 2; i < points.size(); i += 2) points[kept++] = std::move(points[i]);
  if (points.size() % 2 == 0) points[kept++] = std::move(points.back());
  points.resize(kept);
}

}  // namespace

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

}  // namespace p2p::net
