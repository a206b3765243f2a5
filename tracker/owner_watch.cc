// Reports of the peers of swarms that somebody looks at.
#include <algorithm>
#include <span>

#include "tracker/owner.h"
#include "tracker/swarm_view.h"

namespace p2p::tracker {
namespace {

// Asked again when less than this is left.
constexpr Duration kAskAhead = kWatchFor / 2;
// The newest of a rate counts so much.
constexpr double kNewestWeight = 0.5;

PeerFigures figures_of(const PeerView& peer, Time now) {
  using State = PeerFigures::State;
  PeerFigures figures{.endpoint = peer.endpoint,
                      .tag = get_u32(peer.peer.view().data()),
                      .state = peer.complete   ? State::kComplete
                               : peer.has_part ? State::kPart
                                               : State::kFetching,
                      .percent = peer.percent.value_or(0),
                      .is_fresh = peer.report && now - peer.reported <= kMaxFigureAge};
  if (figures.is_fresh && peer.has_rates)
    figures.rates = {peer.report->down_rate, peer.report->up_rate};
  return figures;
}

}  // namespace

void Owner::watch(const SwarmId& swarm, Time now, Duration lease) {
  advance(now);
  if (table_.swarm_size(swarm) == 0) return;
  if (!watched_.contains(swarm) && watched_.size() >= kMaxWatchedSwarms)
    watched_.erase(
        std::ranges::min_element(watched_, {}, [](const auto& each) { return each.second.until; }));
  WatchedSwarm& watched = watched_.try_emplace(swarm).first->second;
  watched.until = now_ + kWatchFor;
  if (now_ < watched.look_at) return;
  watched.look_at = now_ + kWatchLook;
  ask_for_reports(swarm, watched, lease);
}

void Owner::choose_watched(const SwarmId& swarm, WatchedSwarm& watched) {
  std::erase_if(watched.peers, [&](const auto& item) {
    const auto entry = table_.find(swarm, item.first);
    return !entry || entry->connection != item.second.connection || !is_connected(*entry);
  });
  std::size_t in_all = 0;
  for (const auto& [id, each] : watched_) in_all += each.peers.size();
  const auto has_room = [&] {
    return watched.peers.size() < kMaxWatchedPeers && in_all < kMaxWatchedPeersInAll;
  };
  const auto add = [&](const TableEntry& entry) {
    if (has_room() && is_connected(entry))
      in_all += watched.peers.try_emplace(entry.peer, WatchedPeer{entry.connection, now_}).second;
  };

  // In a crowd, the last hosts to finish take the places of complete ones.
  std::vector<PeerId> complete;
  for (const auto& [peer, known] : watched.peers)
    if (table_.find(swarm, peer)->complete) complete.push_back(peer);
  for (const TableEntry& entry : table_.incomplete(swarm, kMaxWatchedPeers)) {
    if (entry.has_part || watched.peers.contains(entry.peer) || !is_connected(entry)) continue;
    if (!has_room() && !complete.empty()) {
      in_all -= watched.peers.erase(complete.back());
      complete.pop_back();
    }
    add(entry);
  }

  if (const std::size_t size = table_.swarm_size(swarm); has_room()) {
    const std::size_t first = size > kMaxWatchedPeers ? random_.below(size) : 0;
    std::ranges::for_each(table_.page(swarm, first, kMaxWatchedPeers), add);
  }
}

void Owner::ask_for_reports(const SwarmId& swarm, WatchedSwarm& watched, Duration lease) {
  choose_watched(swarm, watched);
  for (auto& [peer, of] : watched.peers) {
    if (of.asked_until - now_ > kAskAhead) continue;
    of.asked_until = now_ + lease;
    send(of.connection, Watch{swarm, lease});
  }
}

void Owner::send_figures(ConnectionId id, const Connection& to, const SwarmId& swarm) {
  watch(swarm, now_);
  std::vector<PeerFigures> all;
  if (const auto view = view_of(*this, swarm, now_))
    for (const PeerView& peer : view->peers)
      if (peer.endpoint.is_dialable() &&
          (!peer.endpoint.address.is_loopback() || to.observed.is_loopback()))
        all.push_back(figures_of(peer, now_));

  const auto unlisted = static_cast<std::uint32_t>(table_.swarm_size(swarm) - all.size());
  std::span<const PeerFigures> rest = all;
  do {
    const auto some = rest.first(std::min(rest.size(), kFiguresInMessage));
    rest = rest.subspan(some.size());
    send(id, Figures{swarm, unlisted, {some.begin(), some.end()}});
  } while (!rest.empty());
}

void Owner::on_report(ConnectionId id, const Connection& connection, const Report& report) {
  const auto swarm = watched_.find(report.swarm);
  if (swarm == watched_.end()) return;
  const auto found = swarm->second.peers.find(connection.peer);
  if (found == swarm->second.peers.end() || found->second.connection != id) return;
  WatchedPeer& peer = found->second;
  if (peer.report && now_ - peer.reported < kMinReportGap) return;
  // The rates of a first report are zero, unless another owner has asked before.
  const bool follows = peer.report && now_ - peer.reported <= kMaxFigureAge;
  const double weight = follows && peer.has_rates ? kNewestWeight : 1;
  peer.has_rates = follows || report.down_rate > 0 || report.up_rate > 0;
  peer.down += weight * (static_cast<double>(report.down_rate) - peer.down);
  peer.up += weight * (static_cast<double>(report.up_rate) - peer.up);
  peer.best_down = std::max(peer.best_down, report.down_rate);
  peer.best_up = std::max(peer.best_up, report.up_rate);
  peer.reported = now_;
  peer.report = report;
  if (report.chunks > 0)
    table_.set_have_percent(report.swarm, connection.peer,
                            static_cast<std::uint8_t>(std::uint64_t{report.have_chunks} *
                                                      kFullPercent / report.chunks));
}

}  // namespace p2p::tracker
