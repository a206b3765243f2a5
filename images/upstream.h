// Upstream: the health of a registry or hub, as seen by the mirror's requests. Thread-safe.
#pragma once

#include <mutex>
#include <string>
#include <string_view>

#include "net/loop.h"
#include "net/service_health.h"

namespace p2p::images {

struct UpstreamReport {
  std::string kind;  // "registry" or "hub"
  std::string name;
  net::ServiceHealth health;
};

class Upstream {
 public:
  Upstream(const std::string& kind, const std::string& name)
      : state_{kind, name, net::ServiceHealth(kind + " " + name)} {}

  void on_success() {
    const std::lock_guard lock(mutex_);
    state_.health.on_success(net::Loop::now());
  }
  void on_failure(std::string_view reason) {
    const std::lock_guard lock(mutex_);
    state_.health.on_failure(reason, net::Loop::now());
  }
  UpstreamReport report() const {
    const std::lock_guard lock(mutex_);
    return state_;
  }

 private:
  mutable std::mutex mutex_;
  UpstreamReport state_;
};

}  // namespace p2p::images
