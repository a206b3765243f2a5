// CanaryStage: which hosts get a release first, and how long they must be healthy before the others
// follow. It is part of the signed record, so a rollout needs no coordinator.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "base/id.h"
#include "release/host_report.h"

namespace p2p {

// Up to this many canaries are named in the record. More are selected by a limit on their rank.
inline constexpr std::size_t kMaxListedCanaries = 32;

struct CanaryStage {
  // Followers of 95243c0 read only these three fields.
  std::uint16_t permille = 0;  // share of the hosts, drawn anew for each content
  std::string zone;            // if set, the canaries are the hosts of this zone
  std::uint32_t bake_seconds = 300;

  std::vector<std::uint32_t> listed = {};  // HostId::rank() of each canary
  std::uint32_t rank_limit = 0;            // hosts with a lower rank are canaries too
  std::uint32_t canaries = 0, hosts = 0;   // how many were alive at the draw

  // No host was alive at the draw, so the first host that finds no canary takes that role.
  // Followers of 95243c0 draw by `permille`.
  bool needs_volunteer() const { return zone.empty() && hosts == 0 && canaries == 1; }
  bool includes(const HostId& host, const ContentId& content, const std::string& host_zone) const;
  // Turns the requested zone, or the share in `permille`, into a selection among the `live` hosts.
  // A share has at least one host, and prefers those that earlier attempts may have broken:
  // those that `previous` lists, then the latest canaries. Followers of 95243c0 cannot be named,
  // so they are drawn only if there are no others.
  void draw(const std::vector<HostReport>& live, const ContentId& content,
            const std::vector<std::uint32_t>& previous);
  bool operator==(const CanaryStage&) const = default;
};

}  // namespace p2p
