#include "release/canary.h"

#include <algorithm>
#include <utility>

#include "crypto/digest.h"

namespace p2p {
namespace {

// From 0 to 999, independent for each content.
std::uint16_t bucket_of(const SignerId& host, const ContentId& content) {
  Hasher hasher = Hasher::derive("p2p 1 first step");
  hasher.update(host.view());
  hasher.update(content.view());
  return static_cast<std::uint16_t>(get_u64(hasher.finish().bytes.data()) % 1000);
}

std::size_t share_of(std::size_t hosts, std::uint16_t permille) {
  return std::max<std::size_t>((hosts * permille + 500) / 1000, 1);
}

// The lowest `permille` at which the draw by buckets selects the requested share.
std::uint16_t fitted_permille(const std::vector<HostReport>& hosts, const ContentId& content,
                              std::uint16_t permille) {
  std::vector<std::uint16_t> buckets;
  buckets.reserve(hosts.size());
  for (const HostReport& host : hosts) buckets.push_back(bucket_of(host.host.key, content));
  std::ranges::sort(buckets);
  return buckets[share_of(hosts.size(), permille) - 1] + 1;
}

}  // namespace

bool CanaryStage::includes(const HostId& host, const ContentId& content,
                           const std::string& host_zone) const {
  if (!zone.empty()) return zone == host_zone;
  if (needs_volunteer() && host.machine != 0) return false;
  if (permille > 0) return bucket_of(host.key, content) < permille;
  return host.machine != 0 &&
         (host.rank() < rank_limit || std::ranges::count(listed, host.rank()) > 0);
}

void CanaryStage::draw(const std::vector<HostReport>& live, const ContentId& content,
                       const std::vector<std::uint32_t>& previous) {
  hosts = static_cast<std::uint32_t>(live.size());
  if (!zone.empty()) {
    canaries =
        static_cast<std::uint32_t>(std::ranges::count(live, zone_hash(zone), &HostReport::zone));
    return;
  }
  std::vector<std::pair<std::uint32_t, std::uint32_t>> order;  // precedence and rank
  for (const HostReport& host : live) {
    const bool is_previous = std::ranges::count(previous, host.host.rank()) > 0;
    if (!host.is_legacy())
      order.emplace_back(is_previous ? 0 : UINT32_MAX - host.last_canary, host.host.rank());
  }
  if (order.empty()) {
    if (!live.empty())
      permille = fitted_permille(live, content, permille);
    else if (permille < 1000)
      canaries = 1;
    return;
  }
  canaries = static_cast<std::uint32_t>(share_of(order.size(), std::exchange(permille, 0)));
  std::ranges::sort(order);
  if (canaries <= kMaxListedCanaries) {
    for (std::size_t i = 0; i < canaries; ++i) listed.push_back(order[i].second);
    return;
  }
  // Ranks never change, so this selection is sticky too.
  std::ranges::sort(order, {}, &std::pair<std::uint32_t, std::uint32_t>::second);
  rank_limit = canaries < order.size() ? order[canaries].second : UINT32_MAX;
}

}  // namespace p2p
