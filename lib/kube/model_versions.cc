#include "kube/model_versions.h"

#include <algorithm>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"

namespace p2p::kube {

ModelVersions parse_model_versions(std::string_view metrics) {
  const std::string start = std::string(kModelVersionMetric) + "{model=";
  ModelVersions versions;
  for (const std::string& line :
       std::vector<std::string>(absl::StrSplit(std::string(metrics), '\n'))) {
    if (!line.starts_with(start)) continue;
    const std::vector<std::string> parts = absl::StrSplit(line, '"');
    if (parts.size() != 5 || parts[2] != ",version=") continue;

    const std::string& version = parts[3];
    if (version.size() == kModelVersionDigits &&
        version.find_first_not_of("0123456789abcdef") == std::string::npos)
      versions[parts[1]] = version;
  }
  return versions;
}

std::map<std::string, VersionPoll> plan_version_polls(const std::map<std::string, Pod>& pods,
                                                      int metrics_port) {
  std::map<std::string, absl::Time> changed;  // by node
  for (const auto& [key, pod] : pods)
    if (pod.workload.starts_with("p2p-model-"))
      changed[pod.node] = std::max(changed[pod.node], pod.since);

  std::map<std::string, VersionPoll> polls;
  for (const auto& [key, pod] : pods) {
    if (pod.workload != "p2p-agent" || !pod.has_started || !changed.contains(pod.node)) continue;
    const std::string& address = pod.node_address;
    const std::string host = address.find(':') == std::string::npos ? address : "[" + address + "]";
    polls[absl::StrCat(pod.node, " ", absl::ToUnixSeconds(changed[pod.node]))] = {
        pod.node, absl::StrCat("http://", host, ":", metrics_port, "/metrics")};
  }
  return polls;
}

}  // namespace p2p::kube
