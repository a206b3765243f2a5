// Runs a registry mirror on the agent's store, and serves its socket ops and metrics.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "agent/control.h"
#include "agent/http.h"
#include "images/image_service.h"
#include "images/mirror.h"

namespace p2p::images {

class MirrorService {
 public:
  // `agent`, `images` and `control` must outlive it.
  static Result<std::unique_ptr<MirrorService>> start(net::Loop& loop, engine::LocalEngine& agent,
                                                      ImageService& images, agent::Control& control,
                                                      MirrorConfig config);

  const Endpoint& local() const { return mirror_->local(); }
  void add_metrics(net::MetricsText& metrics) const;

 private:
  MirrorService() = default;
  nlohmann::json status() const;

  std::vector<std::string> registries_;
  std::vector<std::string> registry_urls_;  // the same as HOST=URL
  std::unique_ptr<Mirror> mirror_;
};

}  // namespace p2p::images
