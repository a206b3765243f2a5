#include "node/server/tracker_http.h"

#include <utility>

#include "absl/strings/str_cat.h"
#include "crypto/digest.h"
#include "http/metrics.h"
#include "net/log.h"
#include "node/member_state.h"
#include "node/server/page_files.h"

namespace p2p::node {
namespace {

const http::HttpHeaders kNeverKept = {{"Cache-Control", "no-store"}};
constexpr char kJson[] = "application/json";
// Of its own files and nothing else.
constexpr char kPagePolicy[] =
    "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src 'self'; "
    "base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

std::string type_of(std::string_view file) {
  if (file.ends_with(".css")) return "text/css; charset=utf-8";
  if (file.ends_with(".svg")) return "image/svg+xml";
  if (file.ends_with(".js")) return "text/javascript; charset=utf-8";
  return "text/html; charset=utf-8";
}

}  // namespace

Status TrackerHttp::start(TrackerHttpConfig config) {
  net::Loop& loop = node_.loop();
  more_metrics_ = std::move(config.more_metrics);
  if (config.listen) {
    api_.emplace(loop, node_);
    auto handler = std::bind_front(&TrackerHttp::answer, this);
    P2P_ASSIGN(server_, http::HttpServer::start(loop, *config.listen, handler, config.limits));
    net::log_info("web page at http://", server_->local().to_string(), "/, metrics at /metrics");
  }
  if (config.metrics) {
    auto handler = [this](const http::HttpRequest& request, http::HttpReply reply) {
      if (!answer_monitor(request, reply))
        reply.text(404, "not found; available paths: /metrics, /healthz, /readyz");
    };
    http::HttpLimits limits = config.limits;
    limits.connections = net::own_descriptor_plan().monitoring;
    P2P_ASSIGN(metrics_server_, http::HttpServer::start(loop, *config.metrics, std::move(handler),
                                                        std::move(limits)));
    net::log_info("metrics at http://", metrics_server_->local().to_string(), "/metrics");
  }
  return {};
}

bool TrackerHttp::answer_monitor(const http::HttpRequest& request, http::HttpReply& reply) const {
  if (request.path == "/metrics") {
    reply.send(200, http::kMetricsContentType, metrics(), kNeverKept);
  } else if (request.path == "/healthz") {
    reply.text(200, "ok", kNeverKept);
  } else if (request.path == "/readyz") {
    const std::string why = not_ready();
    reply.text(why.empty() ? 200 : 503, why.empty() ? "ready" : why, kNeverKept);
  } else {
    return false;
  }
  return true;
}

void TrackerHttp::answer(const http::HttpRequest& request, http::HttpReply reply) {
  if (answer_monitor(request, reply)) return;
  constexpr std::string_view kApi = "/api/";
  if (request.path.starts_with(kApi))
    return answer_api(std::string_view(request.path).substr(kApi.size()), std::move(reply));
  answer_page(request, std::move(reply));
}

void TrackerHttp::answer_page(const http::HttpRequest& request, http::HttpReply reply) const {
  const std::string_view name =
      request.path == "/" ? "page.html" : std::string_view(request.path).substr(1);
  for (const PageFile& file : page_files()) {
    if (file.name != name) continue;
    // Asked for again each time, and sent again only after an upgrade.
    const std::string etag =
        absl::StrCat("\"", chunk_digest(bytes_of(file.content)).short_hex(), "\"");
    http::HttpHeaders headers = {{"Cache-Control", "no-cache"}, {"ETag", etag}};
    switch (http::check_conditions(request, etag)) {
      case http::HttpCondition::kFailed:
        return reply.text(412, "precondition failed: If-Match does not match the ETag");
      case http::HttpCondition::kNotModified:
        return reply.send(304, "", "", std::move(headers));
      case http::HttpCondition::kHolds:
        break;
    }
    headers.emplace_back("Content-Security-Policy", kPagePolicy);
    headers.emplace_back("Referrer-Policy", "no-referrer");
    return reply.send(200, type_of(name), std::string(file.content), std::move(headers));
  }
  reply.text(404, "not found; available paths: /, /metrics, /healthz, /readyz");
}

void TrackerHttp::answer_api(std::string_view path, http::HttpReply reply) {
  constexpr std::string_view kSwarms = "swarms";
  if (path == kSwarms) return reply.send(200, kJson, api_->swarms(), kNeverKept);
  if (path.starts_with(kSwarms) && path.substr(kSwarms.size()).starts_with('/')) {
    if (auto swarm = api_->swarm(path.substr(kSwarms.size() + 1)))
      return reply.send(200, kJson, *std::move(swarm), kNeverKept);
    return reply.text(404, "swarm not found", kNeverKept);
  }
  if (path == "names") return reply.send(200, kJson, api_->names(), kNeverKept);
  if (path == "replicas") {
    const ReplicaOwner* const replicas = node_.owner_service()->replica_owner();
    return reply.send(200, kJson, replicas ? replicas->page_json() : "{}", kNeverKept);
  }
  reply.text(404,
             "not found; available paths: /api/swarms, /api/swarms/ID, /api/names, /api/replicas");
}

std::string TrackerHttp::not_ready() const {
  const redis::RedisStore* store = node_.owner_service()->store();
  return store && !store->up() ? "the store is unreachable; serving announces from memory" : "";
}

std::string TrackerHttp::metrics() const {
  const OwnerService& service = *node_.owner_service();
  const tracker::PeerTable& table = service.owner().table();
  const tracker::OwnerStats& done = service.owner().stats();
  const net::TurnedAway& away = node_.transport().turned_away();
  const auto announces = [&](tracker::Event event) {
    return done.announces[static_cast<std::size_t>(event)];
  };
  http::MetricsText text;
  text.gauge("p2p_tracker_swarms", "Swarms with at least one peer.", table.swarm_count());
  text.gauge("p2p_tracker_peers", "Peers, counted once per swarm.")
      .sample(table.entry_count() - table.complete_count(), {{"complete", "false"}})
      .sample(table.complete_count(), {{"complete", "true"}});
  const tracker::NameTable& names = service.owner().names();
  text.gauge("p2p_tracker_names", "Names that this tracker has a signed record for.", names.size());
  text.gauge("p2p_tracker_followers", "Followers, counted once per name.", names.follower_count());
  text.counter("p2p_tracker_announces_total", "Announces received, including rejected ones.")
      .sample(announces(tracker::Event::kNone), {{"event", "none"}})
      .sample(announces(tracker::Event::kStarted), {{"event", "started"}})
      .sample(announces(tracker::Event::kCompleted), {{"event", "completed"}})
      .sample(announces(tracker::Event::kStopped), {{"event", "stopped"}});
  text.counter("p2p_tracker_lookups_total", "Lookups received, including rejected ones.",
               done.lookups);
  text.counter("p2p_tracker_handouts_total", "Responses to announces and lookups.", done.handouts);
  text.counter("p2p_tracker_news_total", "Peer lists pushed to peers without a request.",
               done.news);
  text.counter("p2p_tracker_refusals_total", "Rejected announces and lookups.", done.refusals);
  text.gauge("p2p_connections_open", "Open connections that have completed the handshake.",
             node_.transport().open_connections());
  text.counter("p2p_connections_turned_away_total", "Connections rejected by a limit, by reason.")
      .sample(away.by_rate, {{"reason", "address_rate"}})
      .sample(away.by_number, {{"reason", "address_number"}})
      .sample(away.full, {{"reason", "full"}});
  text.counter("p2p_connections_refused_by_key_total",
               "Connections rejected for a wrong or missing cluster key.", away.by_key);
  if (const redis::RedisStore* store = service.store()) {
    text.gauge("p2p_store_up", "1 while the shared Redis store is reachable.", store->up() ? 1 : 0);
    text.gauge("p2p_store_waiting_changes", "Peers with changes not yet written to the store.",
               store->waiting_changes());
  }
  if (const ReplicaOwner* replicas = service.replica_owner()) replicas->add_metrics(text);
  text.gauge("p2p_tracker_time_seconds", "The tracker's Unix time.", clock_ms() / 1000);
  service.add_metrics(text);
  if (more_metrics_) more_metrics_(text);
  http::add_process_metrics(text);
  return text.take();
}

}  // namespace p2p::node
