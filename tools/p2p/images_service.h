// The agent's mirror of registries, and what commands ask of it.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "agent/control.h"
#include "agent/http.h"
#include "agent/store_blobs.h"
#include "images/mirror.h"
#include "tools/p2p/commands.h"

namespace p2p::cli {

struct ImagesOptions {
  std::string listen;                   // --images; empty: there is no mirror
  std::vector<std::string> registries;  // --registry: HOST or HOST=URL
  std::string hub;                      // --hub
};
void add_images_options(CommandSpec& command, ImagesOptions& options);

class ImagesService {
 public:
  // Null where none is wanted. `agent` and `control` must outlive it.
  static Result<std::unique_ptr<ImagesService>> start(net::Loop& loop, engine::LocalEngine& agent,
                                                      agent::Control& control,
                                                      const ImagesOptions& options);

  const Endpoint& local() const { return mirror_->local(); }
  void add_metrics(net::MetricsText& metrics) const;

 private:
  ImagesService(net::Loop& loop, engine::LocalEngine& agent) : blobs_(loop, agent) {}
  nlohmann::json status() const;
  std::shared_ptr<void> fetch(const nlohmann::json& request, const agent::Tell& tell) const;

  agent::StoreBlobs blobs_;
  std::vector<std::string> registries_;
  std::unique_ptr<images::Mirror> mirror_;
};

}  // namespace p2p::cli
