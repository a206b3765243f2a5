#include <algorithm>
#include <chrono>
#include <set>
#include <tuple>

#include "node/lookup_client.h"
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

Result<std::vector<HostPort>> find_too_old_members(net::SteppedLoop& loop, const Keyring& keys,
                                                   const MemberList& list) {
  constexpr std::size_t kOpenHandshakes = 12;
  std::vector<HostPort> members;
  for (const auto& member : list.members)
    if (const gossip::Claim& claim = *member.claim;
        member.status == gossip::MemberStatus::kAlive && claim.service_port != 0)
      members.push_back({claim.endpoint.address.to_string(), claim.service_port});

  LookupClient client(loop.loop(), kProbeSwarm);
  const LookupClient::Options options{
      keys.empty() ? std::vector{open_tracker_key()} : keys.secrets(), true};
  std::set<std::size_t> open;
  std::size_t asked = 0;
  P2P_TRY(loop.run_until(net::Loop::now() + kVersionSurveyTime, [&] {
    std::erase_if(open, [&](std::size_t question) { return client.answer(question).has_value(); });
    while (open.size() < kOpenHandshakes && asked < members.size())
      open.insert(client.ask({members[asked++]}, options));
    return open.empty();
  }));

  std::vector<HostPort> too_old;
  for (std::size_t i = 0; i < asked; ++i)
    if (const auto& answer = client.answer(i);
        answer && !*answer && answer->error().cause == Cause::kUnsupported)
      too_old.push_back(members[i]);
  return too_old;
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
