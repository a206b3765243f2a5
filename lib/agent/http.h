// Http: an agent's contents for any program that speaks HTTP.
//
//   GET /content/ID          the bytes of a single file; of a folder, a list of its files as JSON
//   GET /content/ID/PATH     a file of the folder
//   GET /metrics             for Prometheus
//   GET /healthz, /readyz    200 while the loop answers; while the agent is not stopping
//
// ID in full, as `p2p list --json` shows it or as links spell it; for programs on this host its
// first digits will do, as `p2p list` shows them, unless the content is restricted. Ranges and
// conditions are answered. What is still being fetched is streamed as it comes, in order. There is
// no password: who knows a content's id and reaches the address may read it. So the private files
// of an archive are refused, and not listed.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "engine/local_engine.h"
#include "http/metrics.h"
#include "http/server.h"

namespace p2p::agent {

class Http {
 public:
  enum class Serves {
    kAll,
    kMetrics,  // /metrics, /healthz and /readyz, and nothing else
  };
  // `agent` must outlive it. `names`: see http::HttpLimits::host_names.
  static Result<std::unique_ptr<Http>> start(net::Loop& loop, engine::LocalEngine& agent,
                                             const Endpoint& where, std::vector<std::string> names,
                                             Serves serves = Serves::kAll);
  const Endpoint& local() const { return server_->local(); }
  // Other parts' metrics, behind the agent's.
  void add_metrics(std::function<void(http::MetricsText&)> more) { more_ = std::move(more); }
  // Requests that are kept until a content can be read.
  std::size_t waiting() const;

 private:
  struct Opening;
  class FileTables;

  Http(engine::LocalEngine& agent, Serves serves);
  void handle(const http::HttpRequest& request, http::HttpReply reply);
  void content(const http::HttpRequest& request, http::HttpReply reply);
  std::string metrics_text() const;  // for Prometheus

  engine::LocalEngine& agent_;
  const Serves serves_;
  std::function<void(http::MetricsText&)> more_;
  // Contents that the agent is asked to open, which may take until somebody is found who has them.
  std::map<ContentId, std::weak_ptr<Opening>> openings_;
  const std::shared_ptr<FileTables> tables_;
  std::unique_ptr<http::HttpServer> server_;
};

}  // namespace p2p::agent
