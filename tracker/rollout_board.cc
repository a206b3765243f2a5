#include "tracker/rollout_board.h"

#include <utility>

#include "tracker/follower_state.h"

namespace p2p::tracker {

void RolloutBoard::on_publisher() {
  if (connected_ > 0) settled_at_ = Time::min();
}

bool RolloutBoard::on_report(const PeerId& id, const FollowerReport& report, std::uint64_t record,
                             Time changed, Time now) {
  const RolloutMark mark = report.mark.value_or(RolloutMark());
  Follower& follower = followers_[id];
  if (!follower.is_connected && connected_++ == 0) settled_at_ = now + kReconnectTime;
  for (Hosts* hosts : {&waiting_, &holding_, &latest_}) {
    remove(*hosts, follower);
    hosts->erase(mark.turn.host);
  }
  follower = {mark.turn, changed, true};
  if (report.mark) latest_[mark.turn.host] = &follower;
  if (mark.turn.state != Turn::State::kNone)
    (mark.turn.state == Turn::State::kWaiting ? waiting_ : holding_)[mark.turn.host] = &follower;
  if (mark.record != record ||
      mark.progress <= (mark.release == outcome_.release ? outcome_.progress : 0))
    return false;
  outcome_ = {mark.release, mark.progress, report.sealed};
  return true;
}

void RolloutBoard::remove(Hosts& hosts, const Follower& follower) {
  if (const auto found = hosts.find(follower.turn.host);
      found != hosts.end() && found->second == &follower)
    hosts.erase(found);
}

void RolloutBoard::disconnect(const PeerId& id) {
  const auto found = followers_.find(id);
  if (found == followers_.end() || !std::exchange(found->second.is_connected, false)) return;
  remove(waiting_, found->second);
  if (--connected_ == 0) settled_at_ = kNever;
}

void RolloutBoard::erase(const PeerId& id) {
  disconnect(id);
  if (const auto node = followers_.extract(id))
    for (Hosts* hosts : {&holding_, &latest_}) remove(*hosts, node.mapped());
}

bool RolloutBoard::is_replaced(const PeerId& id) const {
  const Follower& follower = followers_.at(id);
  const auto latest = latest_.find(follower.turn.host);
  return !follower.is_connected && latest != latest_.end() && latest->second != &follower;
}

bool RolloutBoard::is_connected(const PeerId& id) const {
  const auto found = followers_.find(id);
  return found != followers_.end() && found->second.is_connected;
}

bool RolloutBoard::has_turn(const PeerId& id) const {
  const Follower& follower = followers_.at(id);
  const auto held = holding_.find(follower.turn.host);
  return held != holding_.end() && held->second == &follower &&
         follower.turn.serial != Turn::kStopped;
}

RolloutStatus RolloutBoard::status(const PeerId& asker, Time now) const {
  RolloutStatus status{.followers = connected_, .is_settled = now >= settled_at_};
  const auto found = followers_.find(asker);
  if (found == followers_.end()) return status;
  const Turn& own = found->second.turn;
  status.serial = own.serial;
  if (own.serial == 0) return status;
  const auto is_live = [&](const Follower& other) {
    return other.is_connected && now - other.changed <= kHostSilence;
  };
  // The hosts that an earlier release has taken down, or made roll back, must not block its fix.
  for (const auto& [host, other] : holding_)
    if (other->turn.serial != Turn::kStopped || now - other->changed <= kHostSilence)
      status.taken +=
          host != own.host && (other->turn.release == own.release ||
                               (other->turn.state == Turn::State::kSwitching && is_live(*other)));
  for (const auto& [host, other] : waiting_) {
    if (host >= own.host) break;
    status.ahead += other->turn.release == own.release && is_live(*other);
  }
  return status;
}

}  // namespace p2p::tracker
