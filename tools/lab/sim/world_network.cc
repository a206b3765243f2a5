// Who reaches whom: addresses, NAT, a second network, partitions and hosts that vanish.
//
// A host has the address 10.x.y.z, or 10.rack.y.z if there are racks. Its last bytes are its
// number.
#include <algorithm>
#include <array>
#include <cmath>

#include "absl/strings/str_cat.h"
#include "tools/lab/sim/world.h"

namespace p2p::sim {
namespace {

// The first bytes of addresses. With NAT, the hosts of the first rack have public ones.
constexpr std::uint8_t kPrivateNet = 10, kPublicNet = 11, kRouterNet = 12, kSecondNet = 172;
constexpr std::uint8_t kSecondNetStart = 16, kFirstRack = 129;
// No run lasts this long.
constexpr Time kAfterTheRun = Time{} + std::chrono::hours(100'000);

IpAddress numbered_address(std::uint8_t first, std::uint32_t second, HostIndex host) {
  const std::array bytes{first, static_cast<std::uint8_t>(second),
                         static_cast<std::uint8_t>(host >> 8), static_cast<std::uint8_t>(host)};
  return *IpAddress::from_bytes(bytes);
}

}  // namespace

IpAddress World::address_of(HostIndex host, Network network) const {
  if (network == Network::kSecond)
    return numbered_address(kSecondNet, kSecondNetStart + (host >> 16), host);
  const std::uint32_t rack = hosts_[host].rack;
  return numbered_address(scenario_.nat && rack == 0 ? kPublicNet : kPrivateNet,
                          scenario_.racks > 1 ? kFirstRack + rack : host >> 16, host);
}

IpAddress World::address_seen(HostIndex host, std::optional<HostIndex> by, Network network) const {
  const std::uint32_t rack = hosts_[host].rack;
  const bool is_translated = scenario_.nat && rack > 0 && (!by || hosts_[*by].rack != rack);
  return is_translated ? numbered_address(kRouterNet, rack, 1) : address_of(host, network);
}

std::vector<Endpoint> World::seeder_endpoints() const {
  std::vector<Endpoint> seeders;
  for (HostIndex i = scenario_.peers; i < hosts_.size(); ++i) {
    seeders.push_back(hosts_[i].endpoint);
    if (hosts_[i].has_second_network)
      seeders.push_back({address_of(i, Network::kSecond), hosts_[i].endpoint.port});
  }
  return seeders;
}

World::Route World::route(HostIndex from, const IpAddress& to) const {
  const ByteView bytes = to.wire_bytes();
  const HostIndex low = HostIndex{bytes[2]} << 8 | bytes[3];
  if (bytes[0] == kSecondNet)
    return {(HostIndex{bytes[1]} - kSecondNetStart) << 16 | low, Network::kSecond,
            hosts_[from].has_second_network};

  const HostIndex host = scenario_.racks > 1 ? low : HostIndex{bytes[1]} << 16 | low;
  const bool is_other_site =
      scenario_.nat && bytes[0] == kPrivateNet && hosts_[host].rack != hosts_[from].rack;
  return {host, Network::kFirst, bytes[0] != kRouterNet && !is_other_site};
}

// A rack is a zone.
std::string World::zone_of(HostIndex index) const {
  return scenario_.racks > 1 && scenario_.zones ? absl::StrCat("rack-", hosts_[index].rack) : "";
}

// --- outages

Time World::passable_from(std::optional<HostIndex> a, std::optional<HostIndex> b) const {
  if (!has_outage_) return now_;
  const auto has_vanished = [&](auto host) { return host && hosts_[*host].report.vanished; };
  if (has_vanished(a) || has_vanished(b)) return kAfterTheRun;

  const auto is_cut_off = [&](auto host) {
    return host && *host < scenario_.peers && *host % 2 == 1;
  };
  return is_cut_off(a) == is_cut_off(b) ? now_ : std::max(now_, partition_until_);
}

void World::on_partition() {
  has_outage_ = true;
  partition_until_ = Time{} + from_seconds(scenario_.seconds_of(scenario_.partition->to));
  events_.push(partition_until_, EventKind::kPartitionEnds);
  update_flows();
}

// The victims are the seeders' neighbours first, since their loss costs most.
void World::on_vanish() {
  std::vector<HostIndex> victims;
  for (HostIndex i = 0; i < scenario_.peers; ++i) {
    const HostReport& report = hosts_[i].report;
    if (hosts_[i].process && !hosts_[i].seeds && !report.killed && !report.liar &&
        report.completed == kNever)
      victims.push_back(i);
  }
  random_.fork("vanish").shuffle(victims);
  std::stable_partition(victims.begin(), victims.end(), [&](HostIndex host) {
    return std::ranges::any_of(running_sessions(host), [&](SessionIndex session) {
      return std::ranges::any_of(sessions_[session].core->ends,
                                 [&](EndIndex end) { return host_at(end ^ 1).report.seeder; });
    });
  });
  const auto count = static_cast<std::size_t>(std::lround(scenario_.vanish * scenario_.peers));
  victims.resize(std::min(victims.size(), count));

  has_outage_ = true;
  for (const HostIndex victim : victims) {
    hosts_[victim].report.vanished = true;
    --unfinished_;
    end_process(victim);
  }
  update_flows();
}

// Stops the flows whose path is cut, and resumes the others.
void World::update_flows() {
  for (const Session& session : sessions_)
    if (session.core)
      for (const EndIndex end : session.core->ends)
        if (!ends_[end].queue.empty()) {
          advance(end);
          is_cut(end) ? stop_flow(end) : resume_flow(end);
          if (is_cut(end)) arrival(end ^ 1);
        }
}

}  // namespace p2p::sim
