// ServiceTable: the ServiceHealth of a changing set of remote services of one kind.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <utility>

#include "net/service_health.h"

namespace p2p::net {

// By address: why the service is down, an empty string if it is up, nothing if that is not known.
using ServiceChecks = std::map<std::string, std::optional<std::string>>;

class ServiceTable {
 public:
  // `kind` precedes the address in messages: "tracker".
  explicit ServiceTable(std::string kind) : kind_(std::move(kind)) {}

  // Call regularly. A service without a result keeps its state; one that is not listed is removed.
  void update(const ServiceChecks& checks, Time now);
  void remove(const std::string& address) { services_.erase(address); }
  const std::map<std::string, ServiceHealth>& services() const { return services_; }

 private:
  std::string kind_;
  std::map<std::string, ServiceHealth> services_;
};

}  // namespace p2p::net
