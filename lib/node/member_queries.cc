#include <algorithm>
#include <chrono>
#include <set>
#include <tuple>

#include "node/member_state.h"
#include "node/observer.h"
#include "node/queries.h"

namespace p2p::node {

Duration age_of(const gossip::MemberTable::Member& member) {
  if (member.status != gossip::MemberStatus::kAlive) return net::Loop::now() - member.since;
  const std::uint64_t now = clock_ms();
  return std::chrono::milliseconds(now - std::min(now, member.claim->epoch));
}

Result<MemberList> list_members(net::SteppedLoop& loop, const QueryConfig& config,
                                const std::vector<std::string>& statuses) {
  MemberList list;
  Observer observer(loop, observer_config(config.keys, config.join, config.known), config.timeout);
  P2P_TRY(observer.join(list.warnings));
  const bool only_alive = statuses == std::vector<std::string>{"alive"};
  if (const Status known = observer.learn_absent(); !known) {
    if (known.error().code == ErrorCode::kInterrupted || (!only_alive && !statuses.empty()))
      return known.error();
    if (!only_alive) list.warnings.push_back(known.error().message);
  }
  for (const auto& member : observer.table().members())
    if (statuses.empty() || std::ranges::count(statuses, gossip::name_of(member.status)) > 0)
      list.members.push_back(member);
  std::sort(list.members.begin(), list.members.end(), [](const auto& a, const auto& b) {
    return std::tie(a.claim->endpoint, a.claim->id) < std::tie(b.claim->endpoint, b.claim->id);
  });
  return list;
}

Result<MemberList> find_silent_members(net::SteppedLoop& loop, const QueryConfig& config) {
  MemberList list;
  Observer observer(loop, observer_config(config.keys, config.join, config.known), config.timeout);
  P2P_TRY(observer.join(list.warnings));
  std::set<PeerId> live;
  for (const auto& member : observer.table().members())
    if (gossip::is_live(member.status)) live.insert(member.claim->id);
  list.pinged = live.size();
  P2P_ASSIGN(const std::set<PeerId> silent, observer.find_silent(live));
  if (silent.empty()) return list;
  // The cluster may know more by now, and a member that has left need not respond.
  if (const Status known = observer.learn_absent(); !known) {
    if (known.error().code == ErrorCode::kInterrupted) return known.error();
    list.warnings.push_back(known.error().message);
  }
  for (const PeerId& id : silent) {
    const auto* member = observer.table().find(id);
    if (member && member->status != gossip::MemberStatus::kLeft)
      list.members.push_back(*member);
    else
      --list.pinged;
  }
  return list;
}

}  // namespace p2p::node
