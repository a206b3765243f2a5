// Mirror: the HTTP server through which this host's container runtime and model clients reach
// their registries and their hub. It forwards requests, and takes the bytes of layers and large
// files from the store and from peers when they deliver. See images/route.h and images/hub.h for
// the paths.
//
// What everybody may have is given to whoever reaches the address. For the rest each request needs
// credentials that the upstream accepts at that moment, except in an outage with --serve-private.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "agent/control.h"
#include "agent/http.h"
#include "http/server.h"
#include "images/counts.h"
#include "images/hub.h"
#include "images/image_service.h"
#include "images/running_images.h"
#include "images/source.h"
#include "net/disk_thread.h"

namespace p2p::images {

// Tokens that registries give may have some KiB.
inline constexpr std::size_t kMaxMirrorHeaderBytes = 64 * 1024;
inline constexpr std::size_t kMaxMirrorTargetBytes = 8192;  // as nginx and CloudFront take
// Clients pause while they unpack a layer or run a training step, and Podman does not resume.
inline constexpr Duration kMirrorStallTime = std::chrono::minutes(10);
// The body of a request to the hub. A commit carries its small files, of up to 10 MB each.
inline constexpr std::size_t kMaxMirrorBodyBytes = std::size_t{32} * 1024 * 1024;

struct MirrorConfig {
  Endpoint listen;
  std::vector<RegistryAddress> registries = public_registries();  // that may be asked
  std::string hub = kHuggingFace;            // as parse_base_url() gives it; empty: none
  std::vector<std::string> host_names = {};  // see http::HttpLimits
  // While an upstream is down, a tag or branch stands for what it did last.
  bool serves_remembered_tags = true;
  ForwardLimits limits = {};
  agent::ImportLookups imports = {};  // called on the loop
  OnManifest on_manifest = nullptr;
};

class Mirror {
 public:
  // On the loop's thread, as all of this. To be destroyed before the loop and the blobs.
  static Result<std::unique_ptr<Mirror>> start(net::Loop& loop, agent::Blobs& blobs,
                                               const std::shared_ptr<origin::Client>& client,
                                               MirrorConfig config);
  ~Mirror();

  const Endpoint& local() const { return server_->local(); }
  MirrorCounts counts() const { return parts_.counter->snapshot(); }
  // The registries and the hub, once they have had a request.
  std::vector<UpstreamReport> upstreams() const;
  // For Fetching.
  const std::shared_ptr<Source>& source() const { return source_; }

 private:
  Mirror(net::Loop& loop, MirrorParts parts, const MirrorConfig& config);
  void recheck();
  void handle(const http::HttpRequest& request, http::HttpReply reply);

  const MirrorParts parts_;
  const std::shared_ptr<Source> source_;
  const std::shared_ptr<Hub> hub_;  // null where there is none
  // One for each connection, and as many for requests whose clients have just gone.
  net::DiskThread threads_{2 * net::kMostHttp};
  std::unique_ptr<http::HttpServer> server_;
  net::Timer recheck_timer_;
};

// Runs a registry mirror on the agent's store, and serves its socket ops and metrics.
class MirrorService {
 public:
  // `agent`, `images` and `control` must outlive it.
  static Result<std::unique_ptr<MirrorService>> start(net::Loop& loop, engine::LocalEngine& agent,
                                                      ImageService& images, agent::Control& control,
                                                      MirrorConfig config);

  const Endpoint& local() const { return mirror_->local(); }
  void add_metrics(http::MetricsText& metrics) const;

 private:
  MirrorService() = default;
  nlohmann::json status() const;

  std::vector<std::string> registries_;
  std::vector<std::string> registry_urls_;  // the same as HOST=URL
  std::optional<UseMarker> marker_;
  std::optional<RunningImages> running_;  // its searches end with the mirror
  std::unique_ptr<Mirror> mirror_;
};

}  // namespace p2p::images
