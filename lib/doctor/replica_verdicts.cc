#include "doctor/replica_verdicts.h"

#include <algorithm>

#include "absl/strings/str_cat.h"
#include "base/units.h"
#include "doctor/limit_verdicts.h"

namespace p2p::doctor {
namespace {

// The worst come first.
void append_some(Findings& findings, Findings more, const char* what, const char* command) {
  std::ranges::stable_sort(more, std::greater(), &Finding::level);
  const std::size_t count = more.size();
  more.resize(std::min(count, kMaxShownRequests));
  append(findings, more);
  if (count > more.size())
    findings.push_back({"replicas", Level::kInfo, "more", "",
                        absl::StrCat(count - more.size(), " more ", what, " have a problem"),
                        absl::StrCat("see `", command, "`")});
}

Finding judge_short_request(const agent::RequestRow& request) {
  const bool is_unavailable =
      request.complete == 0 && (request.fetching == 0 || request.state == "no-source");
  return FindingMaker{"replicas", request.name}(
      is_unavailable ? Level::kProblem : Level::kWarning,
      is_unavailable ? "unavailable" : "missing_copies",
      absl::StrCat(request.name, " has ", request.complete, " of ",
                   counted(request.wanted, "copy", "copies"), " for ", request.owner,
                   request.reason.empty() ? "" : ": ", request.reason),
      "see `p2p replicas` and `p2p hosts`");
}

Findings judge_tags(const std::vector<agent::ListedRequest>& requests) {
  Findings findings;
  for (const agent::RequestRow& request : requests)
    if (!request.renewal.empty())
      findings.push_back(
          {"replicas", Level::kProblem, "unsigned_tag", request.name,
           request.name + " cannot be pulled, since no present operator has signed it",
           absl::StrCat("if ", request.digest, " is the right image, run `", request.renewal,
                        "` as an operator")});
  return findings;
}

Findings judge_planners(const std::vector<agent::ClusterSummary::Planner>& planners) {
  Findings findings;
  for (const auto& planner : planners)
    if (const std::string problem = planner.state_problem; !problem.empty())
      findings.push_back({"replicas", Level::kWarning, "state_not_saved", planner.address,
                          absl::StrCat("at the tracker or member ", planner.address, ", ", problem),
                          "give it a writable state folder on a sound disk, and restart it"});
  const auto ahead = [](const auto& planner) { return planner.clock_ahead_seconds; };
  const auto [earliest, latest] = std::ranges::minmax_element(planners, {}, ahead);
  if (const std::int64_t skew = planners.empty() ? 0 : ahead(*latest) - ahead(*earliest);
      skew > kMaxPlannerSkewSeconds)
    findings.push_back(
        {"clock", Level::kWarning, "trackers_differ", latest->address,
         absl::StrCat("the clock of ", latest->address, " is ",
                      format_duration(std::chrono::seconds(skew)), " ahead of that of ",
                      earliest->address, ", so replicas may expire late"),
         "run NTP on all trackers and members"});
  return findings;
}

}  // namespace

Findings judge_replicas(const agent::ClusterListing& listing) {
  const auto& [requests, hosts, cluster] = listing;
  Findings findings = judge_planners(cluster.planners), short_requests, troubled_hosts;
  for (const agent::RequestRow& request : requests)
    if (request.complete < request.wanted) short_requests.push_back(judge_short_request(request));
  if (short_requests.empty() && !requests.empty())
    findings.push_back(
        {"replicas", Level::kOk, "", "",
         "all copies of " + counted(requests.size(), "replica request") + " are complete"});
  append_some(findings, std::move(short_requests), "requests", "p2p replicas");
  append_some(findings, judge_tags(requests), "tags", "p2p replicas");
  for (const agent::ListedAgent& host : hosts)
    if (host.state == "up" && host.space_bytes != 0 && !host.problem.empty())
      troubled_hosts.push_back({"replicas", Level::kWarning, "host_problem", host.name,
                                absl::StrCat(host.name, " (", host.address, "): ", host.problem),
                                "run `p2p doctor` on that host"});
  append_some(findings, std::move(troubled_hosts), "hosts", "p2p hosts");
  append_some(findings, judge_replica_limits(listing), "hosts", "p2p hosts");
  return findings;
}

Finding judge_no_planner(const std::string& why) {
  return FindingMaker{"replicas"}(Level::kProblem, "no_planner",
                                  "lost replicas are not replaced, since " + why,
                                  "start or upgrade a tracker or member that has the cluster key");
}

}  // namespace p2p::doctor
