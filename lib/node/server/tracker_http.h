// TrackerHttp: what a tracker says over HTTP: its page at /, the page's API, /metrics, /healthz,
// /readyz; and at an address for monitoring the last three alone.
#pragma once

#include <memory>
#include <optional>

#include "http/server.h"
#include "node/node.h"
#include "node/server/tracker_api.h"

namespace p2p::node {

struct TrackerHttpConfig {
  std::optional<Endpoint> listen;
  std::optional<Endpoint> metrics;
  http::HttpLimits limits;  // of each
  std::function<void(http::MetricsText&)> more_metrics = nullptr;
};

class TrackerHttp {
 public:
  // Of a node that answers announces, which must outlive it.
  explicit TrackerHttp(Node& node) : node_(node) {}
  // Listens at those of the addresses that are given.
  Status start(TrackerHttpConfig config);

 private:
  void answer(const http::HttpRequest& request, http::HttpReply reply);
  // Answers what is asked at both addresses; false, and untouched, for all else.
  bool answer_monitor(const http::HttpRequest& request, http::HttpReply& reply) const;
  void answer_page(const http::HttpRequest& request, http::HttpReply reply) const;
  void answer_api(std::string_view path, http::HttpReply reply);
  std::string metrics() const;
  // Why announces are not answered as they should be; empty where they are.
  std::string not_ready() const;

  Node& node_;
  std::function<void(http::MetricsText&)> more_metrics_;
  std::optional<TrackerApi> api_;  // of the page
  std::unique_ptr<http::HttpServer> server_, metrics_server_;
};

}  // namespace p2p::node
