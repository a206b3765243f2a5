#include "net/service_table.h"

#include "absl/strings/str_cat.h"

namespace p2p::net {

void ServiceTable::update(const ServiceChecks& checks, Time now) {
  std::erase_if(services_, [&](const auto& service) { return !checks.contains(service.first); });
  for (const auto& [address, problem] : checks) {
    ServiceHealth& health =
        services_.try_emplace(address, absl::StrCat(kind_, " ", address)).first->second;
    if (problem) problem->empty() ? health.on_success(now) : health.on_failure(*problem, now);
  }
}

}  // namespace p2p::net
