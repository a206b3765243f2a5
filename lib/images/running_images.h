// RunningImages: keeps the images that the pods of this node run in its store, and finds out which
// of them a new node could not start while their registry is down.
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "agent/running_images_request.h"
#include "agent/service.h"
#include "http/metrics.h"
#include "images/image_parts.h"
#include "images/image_service.h"
#include "images/source.h"
#include "net/jobs.h"
#include "net/lifetime.h"

namespace p2p::images {

// A node has a few hundred pods at most.
inline constexpr std::size_t kMaxRunningImages = 5000;
// Each search of the cluster costs the trackers some announces.
inline constexpr Duration kClusterCheckInterval = std::chrono::minutes(5);

class RunningImages {
 public:
  // `engine` and `blobs` must outlive it.
  RunningImages(engine::LocalEngine& engine, agent::StoreBlobs& blobs, const MirrorParts& mirror,
                const std::vector<RegistryAddress>& registries);

  Status update(const agent::RunningImagesRequest& request, const agent::Tell& tell);

  // Sorted by name. Empty once the last request has expired.
  std::vector<RunningImageRow> rows() const;
  void add_metrics(http::MetricsText& metrics) const;

 private:
  using State = RunningImageRow::State;

  struct Image {
    ImageName name;  // what a new node would request
    std::set<Sha256> running = {};
    // The digest that this host would serve for the name in an outage, and its stored parts.
    std::optional<Sha256> served = std::nullopt;
    ImageParts parts = {};  // without `served`, those of a running version
  };
  using Images = std::map<std::string, Image>;

  struct Verdict {
    RunningImageRow row;
    // These describe the last search of the cluster.
    std::optional<Sha256> served = std::nullopt;
    std::size_t stored_layers = 0;
    Time expires = Time::min();
    bool is_searching = false;
  };

  Images images_of(const agent::RunningImagesRequest& request) const;
  void on_read(const Images& images, const std::vector<ContentId>& parts, bool has_pressure);
  void judge(const Image& image, Verdict& verdict);
  void search_cluster(const Image& image, Verdict& verdict);
  bool is_stored(const Sha256& digest, bool takes_private) const;

  engine::LocalEngine& engine_;
  agent::StoreBlobs& blobs_;
  const std::shared_ptr<Source>
      source_;  // not the mirror's, which would count its searches as hits
  std::map<std::string, Verdict> verdicts_;
  Time expires_ = Time::min();
  net::JobThreads reader_, searchers_;
  net::Lifetime lifetime_;
};

}  // namespace p2p::images
