#include "doctor/replica_verdicts.h"

#include <algorithm>

#include "absl/strings/str_cat.h"
#include "base/units.h"

namespace p2p::doctor {
namespace {

std::string text_at(const nlohmann::json& object, const char* key) { return object.at(key); }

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

Finding judge_short_request(const nlohmann::json& request) {
  const std::string name = text_at(request, "name"), reason = text_at(request, "reason");
  const auto complete = request.at("complete").get<std::size_t>();
  const bool is_unavailable =
      complete == 0 && (request.at("fetching") == 0 || request.at("state") == "no-source");
  return {"replicas",
          is_unavailable ? Level::kProblem : Level::kWarning,
          is_unavailable ? "unavailable" : "missing_copies",
          name,
          absl::StrCat(name, " has ", complete, " of ",
                       counted(request.at("wanted").get<std::size_t>(), "copy", "copies"), " for ",
                       text_at(request, "owner"), reason.empty() ? "" : ": ", reason),
          "see `p2p replicas` and `p2p hosts`"};
}

Findings judge_planners(const nlohmann::json& planners) {
  Findings findings;
  for (const nlohmann::json& planner : planners)
    if (const std::string problem = text_at(planner, "state_problem"); !problem.empty())
      findings.push_back(
          {"replicas", Level::kWarning, "state_not_saved", text_at(planner, "address"),
           absl::StrCat("at the tracker or member ", text_at(planner, "address"), ", ", problem),
           "give it a writable state folder on a sound disk, and restart it"});
  const auto ahead = [](const nlohmann::json& planner) {
    return planner.at("clock_ahead_seconds").get<std::int64_t>();
  };
  const auto [earliest, latest] = std::ranges::minmax_element(planners, {}, ahead);
  if (const std::int64_t skew = planners.empty() ? 0 : ahead(*latest) - ahead(*earliest);
      skew > kMaxPlannerSkewSeconds)
    findings.push_back(
        {"clock", Level::kWarning, "trackers_differ", text_at(*latest, "address"),
         absl::StrCat("the clock of ", text_at(*latest, "address"), " is ",
                      format_duration(std::chrono::seconds(skew)), " ahead of that of ",
                      text_at(*earliest, "address"), ", so replicas may expire late"),
         "run NTP on all trackers and members"});
  return findings;
}

}  // namespace

Findings judge_replicas(const std::vector<nlohmann::json>& requests,
                        const std::vector<nlohmann::json>& hosts, const nlohmann::json& cluster) {
  Findings findings = judge_planners(cluster.at("planners")), short_requests, troubled_hosts;
  for (const nlohmann::json& request : requests)
    if (request.at("complete") < request.at("wanted"))
      short_requests.push_back(judge_short_request(request));
  if (short_requests.empty() && !requests.empty())
    findings.push_back(
        {"replicas", Level::kOk, "", "",
         "all copies of " + counted(requests.size(), "replica request") + " are complete"});
  append_some(findings, std::move(short_requests), "requests", "p2p replicas");
  for (const nlohmann::json& host : hosts)
    if (host.at("state") == "up" && host.at("space_bytes") != 0 &&
        !text_at(host, "problem").empty())
      troubled_hosts.push_back({"replicas", Level::kWarning, "host_problem", text_at(host, "name"),
                                absl::StrCat(text_at(host, "name"), " (", text_at(host, "address"),
                                             "): ", text_at(host, "problem")),
                                "run `p2p doctor` on that host"});
  append_some(findings, std::move(troubled_hosts), "hosts", "p2p hosts");
  return findings;
}

Finding judge_no_planner(const std::string& why) {
  return {"replicas",
          Level::kProblem,
          "no_planner",
          "",
          "lost replicas are not replaced, since " + why,
          "start or upgrade a tracker or member that has the cluster key"};
}

}  // namespace p2p::doctor
