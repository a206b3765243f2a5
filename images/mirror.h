// Mirror: a registry for the container runtime of this host, which brings images from the store,
// from peers, and from the registries that they are named after. See images/route.h for what it is
// asked. Where it has no answer within seconds it says 404, and the runtime goes to the registry
// itself.
//
// What everybody may have is given to whoever reaches the address. For the rest each request needs
// credentials that the image's own registry takes at that moment.
#pragma once

#include <map>
#include <memory>
#include <string>
#include <vector>

#include "http/server.h"
#include "images/counts.h"
#include "images/hub.h"
#include "images/source.h"
#include "net/disk_thread.h"

namespace p2p::images {

// From a request to the first bytes of its answer.
inline constexpr Duration kAnswerTime = std::chrono::seconds(10);
// Threads that wait for a registry, or for blobs of its images: one that hangs delays only those.
inline constexpr unsigned kRegistryThreads = 16;
// Requests for images of a registry that wait for an answer. Half of net::kMostHttp, so that one
// that hangs leaves room for the others.
inline constexpr std::size_t kMaxWaitingRequests = 128;
// Tokens that registries give may have some KiB.
inline constexpr std::size_t kMaxMirrorHeaderBytes = 64 * 1024;

struct MirrorConfig {
  Endpoint listen;
  std::vector<RegistryAddress> registries = public_registries();  // that may be asked
  std::string hub = kHuggingFace;            // as parse_base_url() gives it; empty: none
  std::vector<std::string> host_names = {};  // see net::HttpLimits
};

class Mirror {
 public:
  // On the loop's thread, as all of this. To be destroyed before the loop and the blobs.
  static Result<std::unique_ptr<Mirror>> start(net::Loop& loop, agent::Blobs& blobs,
                                               const std::shared_ptr<origin::Client>& client,
                                               MirrorConfig config);
  ~Mirror();

  const Endpoint& local() const { return server_->local(); }
  MirrorCounts counts() const { return counter_->snapshot(); }
  // The registries and the hub, once they have had a request.
  std::vector<UpstreamReport> upstreams() const;
  // For images::fetch().
  const std::shared_ptr<Source>& source() const { return source_; }

 private:
  class Exchange;
  struct Line {
    net::DiskThread threads{kRegistryThreads};
    // Each request that waits holds it.
    std::shared_ptr<const bool> waiting = std::make_shared<bool>();
    bool is_full() const { return waiting.use_count() > static_cast<long>(kMaxWaitingRequests); }
  };

  Mirror() = default;
  void handle(const net::HttpRequest& request, net::HttpReply reply);
  void ask_hub(const net::HttpRequest& request, net::HttpReply reply);

  std::shared_ptr<Source> source_;
  const std::shared_ptr<Counter> counter_ = std::make_shared<Counter>();
  std::shared_ptr<const Hub> hub_;     // null where there is none
  std::map<std::string, Line> lines_;  // by registry; that of the hub has no name
  std::unique_ptr<net::HttpServer> server_;
};

}  // namespace p2p::images
