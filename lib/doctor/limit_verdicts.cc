#include "doctor/limit_verdicts.h"

#include "absl/strings/str_cat.h"

namespace p2p::doctor {
namespace {

constexpr char kWithdrawAdvice[] =
    "find unneeded requests in `p2p replicas`, and withdraw each with `p2p replicate ID --copies "
    "0`";

bool is_near_limit(std::uint64_t count, std::uint64_t limit) {
  return count * 100 >= limit * kLimitWarningPercent;
}

}  // namespace

Findings judge_replica_limits(const agent::ClusterListing& listing) {
  Findings findings;
  if (is_near_limit(listing.requests.size(), agent::kMaxClusterRequests))
    findings.push_back(
        {"replicas", Level::kWarning, "near_limit", "",
         absl::StrCat("the cluster has ", listing.requests.size(),
                      " replica requests, and its limit is ", agent::kMaxClusterRequests),
         kWithdrawAdvice});

  for (const agent::ListedAgent& host : listing.hosts) {
    if (host.state != "up" || !is_near_limit(host.replicas, host.max_replicas)) continue;
    findings.push_back({"replicas", Level::kWarning, "near_limit", host.name,
                        absl::StrCat(host.name, " (", host.address, ") has ", host.replicas,
                                     " replicas, and its limit is ", host.max_replicas),
                        kWithdrawAdvice});
  }
  return findings;
}

Findings judge_entry_limit(std::uint64_t kept, std::uint64_t limit, const char* what) {
  if (!is_near_limit(kept, limit)) return {};
  return {{"store", Level::kWarning, "near_limit", "",
           absl::StrCat("the store has ", kept, " ", what,
                        " that it cannot evict, and its limit is ", limit),
           absl::StrCat("`p2p unpin` some, or ", kWithdrawAdvice)}};
}

}  // namespace p2p::doctor
