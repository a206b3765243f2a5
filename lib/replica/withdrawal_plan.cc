#include "replica/withdrawal_plan.h"

#include <algorithm>
#include <map>
#include <utility>

#include "replica/messages.h"

namespace p2p::replica {
namespace {

std::uint64_t total(const std::map<std::string_view, std::uint64_t>& contents) {
  std::uint64_t sum = 0;
  for (const auto& [content, bytes] : contents) sum += bytes;
  return sum;
}

// The copies on one host. A content that several owners have requested takes its space once.
struct HostCopies {
  const ListedHost& host;
  std::vector<const agent::RequestRow*> requests = {};

  bool has_space_for(const WantedCopies& wanted, const std::vector<std::string>& withdrawn) const {
    std::map<std::string_view, std::uint64_t> before, after;  // bytes by content
    std::size_t count = 0;
    for (const agent::RequestRow* request : requests) {
      const std::string& key = request->content.empty() ? request->id : request->content;
      before[key] = request->bytes;
      if (std::ranges::count(withdrawn, request->id) > 0) continue;
      after[key] = request->bytes;
      ++count;
    }
    if (count >= host.max_replicas) return false;
    if (after.contains(wanted.content)) return true;
    // Both are upper bounds: images share layers, and the host's own figure includes the copies of
    // a request that has just been withdrawn.
    const std::uint64_t freed = std::min(total(before) - total(after), host.used_bytes);
    const std::uint64_t used = std::min(total(after), host.used_bytes - freed);
    const std::uint64_t limit =
        std::min(host.space_bytes, host.capacity_bytes.value_or(UINT64_MAX));
    return used <= limit && wanted.bytes <= limit - used;
  }
};

}  // namespace

std::optional<std::vector<std::string>> plan_withdrawals(const SpaceListing& listing,
                                                         const WantedCopies& wanted,
                                                         std::vector<std::string> spare) {
  std::map<std::pair<std::string, std::string>, HostCopies> hosts;  // by name and address
  for (const ListedHost& host : listing.hosts)
    if (host.state == "up" && host.space_bytes > 0)
      hosts.try_emplace({host.name, host.address}, HostCopies{host});
  for (const agent::ListedRequest& request : listing.requests)
    for (const auto& holder : request.hosts)
      if (const auto host = hosts.find({holder.name, holder.address});
          host != hosts.end() && holder.state != "failed")
        host->second.requests.push_back(&request);
  const std::size_t needed =
      wanted.copies == kAllHosts ? std::max<std::size_t>(hosts.size(), 1) : wanted.copies;
  const auto is_enough = [&](const std::vector<std::string>& withdrawn) {
    return std::cmp_greater_equal(
        std::ranges::count_if(
            hosts, [&](const auto& host) { return host.second.has_space_for(wanted, withdrawn); }),
        needed);
  };
  if (!is_enough(spare)) return std::nullopt;
  for (auto index = std::ssize(spare); index-- > 0;) {
    std::vector<std::string> fewer = spare;
    fewer.erase(fewer.begin() + index);
    if (is_enough(fewer)) spare = std::move(fewer);
  }
  return spare;
}

}  // namespace p2p::replica
