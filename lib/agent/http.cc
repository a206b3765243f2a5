#include "agent/http.h"

#include <algorithm>
#include <list>
#include <map>
#include <utility>

#include "absl/strings/str_cat.h"
#include "agent/service_status.h"
#include "base/hex_id.h"
#include "base/json.h"
#include "base/text.h"
#include "content/link.h"
#include "content/private_entries.h"
#include "content/repeats.h"
#include "engine/http_body.h"
#include "engine/network.h"
#include "http/metrics.h"

namespace p2p::agent {
namespace {

constexpr std::string_view kContentPath = "/content/";

// Where in the content's run of bytes a file lies.
struct Place {
  std::uint64_t first = 0, bytes = 0;
  bool is_private = false;
};

// Concatenated, since a tree of JSON values for a million files takes many times the memory.
std::string list_of(const Manifest& manifest) {
  std::string json = absl::StrCat(R"({"name":)", json_quoted(manifest.name), R"(,"files":[)");
  const std::vector<bool> is_private = private_entries(manifest);
  for (std::size_t i = 0; i < manifest.entries.size(); ++i)
    if (const p2p::Entry& entry = manifest.entries[i]; entry.is_file() && !is_private[i])
      absl::StrAppend(&json, json.ends_with('[') ? "" : ",", R"({"path":)", json_quoted(entry.path),
                      R"(,"bytes":)", entry.size_bytes, "}");
  return std::move(json) + "]}\n";
}

// A content's id as it is spelled in full; nothing for anything else.
std::optional<ContentId> whole_id(const std::string& text) {
  if (const auto id = id_of_hex<ContentId>(lower_case(text))) return id;
  if (text.size() != link_text_of(ContentId()).size()) return std::nullopt;
  const auto link = Link::parse("p2p://" + text);
  return link ? std::optional(link->content) : std::nullopt;
}

void answer(const http::HttpRequest& request, const std::string& path, const ContentId& id,
            const Manifest& manifest, const std::optional<Place>& place,
            std::shared_ptr<engine::Reader> readable, http::HttpReply reply) {
  const bool list = path.empty() && manifest.root == Manifest::Root::kFolder;
  if (!list && !place) return reply.text(404, "file not found in this content");
  if (place && place->is_private)
    return reply.text(403, "this file is private; get it with `p2p fetch`");
  // A content never changes, so whoever has these bytes has them for ever. How a list is written
  // may change with the program.
  const std::string etag = list ? "" : absl::StrCat("\"", id.hex(), "\"");
  const http::HttpHeaders for_caches = {{"ETag", etag},
                                        {"Cache-Control", "private, max-age=31536000, immutable"}};
  const http::HttpCondition condition = http::check_conditions(request, etag);
  if (condition == http::HttpCondition::kFailed)
    return reply.text(412, "precondition failed: If-Match does not match the ETag");
  if (condition == http::HttpCondition::kNotModified)
    return reply.send(304, "", "", list ? http::HttpHeaders() : for_caches);
  if (list) return reply.send(200, "application/json", list_of(manifest));
  http::HttpHeaders headers = for_caches;
  headers.emplace_back("Content-Type", "application/octet-stream");
  headers.emplace_back("Accept-Ranges", "bytes");
  const http::HttpRange range = http::parse_range(http::range_of(request, etag), place->bytes);
  if (range.kind == http::HttpRange::Kind::kWhole)
    return reply.stream(200, std::move(headers), place->bytes,
                        engine::http_body(readable, place->first, place->bytes));
  headers.emplace_back("Content-Range", http::content_range(range, place->bytes));
  if (range.kind == http::HttpRange::Kind::kUnsatisfiable)
    return reply.text(416, "range not satisfiable: it starts past the end of the file",
                      {headers.back()});
  reply.stream(206, std::move(headers), range.length,
               engine::http_body(readable, place->first + range.first, range.length));
}

}  // namespace

// Finds a file without a pass over its content's list. Keeps a table for each of the contents that
// were requested last.
class Http::FileTables {
 public:
  // A single file has an empty path.
  std::optional<Place> find(const ContentId& id, const Manifest& manifest,
                            const std::string& path) {
    const auto file = std::ranges::lower_bound(manifest.entries, path, {}, &p2p::Entry::path);
    if (file == manifest.entries.end() || file->path != path || !file->is_file())
      return std::nullopt;

    if (const auto known = std::ranges::find(tables_, id, &Table::id); known != tables_.end())
      tables_.splice(tables_.begin(), tables_, known);
    else
      tables_.push_front({id, entry_offsets(manifest), private_entries(manifest)});
    if (tables_.size() > kMaxTables) tables_.pop_back();

    const auto entry = static_cast<std::size_t>(file - manifest.entries.begin());
    return Place{tables_.front().offsets[entry], file->size_bytes,
                 tables_.front().is_private[entry]};
  }

 private:
  static constexpr std::size_t kMaxTables = 8;
  struct Table {
    ContentId id;
    std::vector<std::uint64_t> offsets;
    std::vector<bool> is_private;
  };
  std::list<Table> tables_;
};

Http::Http(engine::LocalEngine& agent, Serves serves)
    : agent_(agent), serves_(serves), tables_(std::make_shared<FileTables>()) {}

// The agent alone keeps it: where it lets go of it unanswered, the requests get a 500.
struct Http::Opening {
  struct Request {
    http::HttpRequest request;
    std::string path;  // within the content
    http::HttpReply reply;
  };
  std::list<Request> requests;  // whose client has gone goes when the next one comes
  bool done = false;
};

Result<std::unique_ptr<Http>> Http::start(net::Loop& loop, engine::LocalEngine& agent,
                                          const Endpoint& where, std::vector<std::string> names,
                                          Serves serves) {
  std::unique_ptr<Http> made(new Http(agent, serves));
  http::HttpLimits limits;
  limits.host_names = std::move(names);
  if (serves == Serves::kMetrics) limits.connections = net::own_descriptor_plan().monitoring;
  P2P_ASSIGN(made->server_,
             http::HttpServer::start(loop, where, std::bind_front(&Http::handle, made.get()),
                                     std::move(limits)));
  return made;
}

std::size_t Http::waiting() const {
  std::size_t count = 0;
  for (const auto& [content, opening] : openings_)
    if (const auto kept = opening.lock()) count += kept->requests.size();
  return count;
}

void Http::handle(const http::HttpRequest& request, http::HttpReply reply) {
  if (request.path == "/metrics") return reply.send(200, http::kMetricsContentType, metrics_text());
  if (request.path == "/healthz") return reply.text(200, "ok");
  if (request.path == "/readyz")
    return agent_.stopping() ? reply.text(503, "the agent is stopping") : reply.text(200, "ok");
  if (serves_ == Serves::kMetrics)
    return reply.text(404, "not found; available paths: /metrics, /healthz, /readyz");
  if (request.path.starts_with(kContentPath)) return content(request, std::move(reply));
  reply.text(404, "not found; available paths: /content/ID, /metrics, /healthz, /readyz");
}

void Http::content(const http::HttpRequest& request, http::HttpReply reply) {
  const std::string rest = request.path.substr(kContentPath.size());
  const std::size_t slash = rest.find('/');
  const std::string text = rest.substr(0, slash);
  const auto whole = whole_id(text);
  // To others a few digits must not even tell whether there is such a content.
  if (!whole && !http::is_from_this_host(request))
    return reply.text(403,
                      "the full content id is required: the 64 digits from `p2p list --json`, or "
                      "the 43 characters in its link. A short id works only on the agent's own "
                      "host, through localhost or a loopback address");
  const auto id = whole && agent_.report(*whole)
                      ? *whole
                      : agent_.find(whole ? whole->hex() : text, engine::kAnonymous);
  if (!id) return reply.text(404, id.error().message);
  // Its origin says who may have it.
  if (agent_.report(*id)->record.is_blob())
    return reply.text(
        404,
        "this file came from a registry or a web server; request it by its original name or URL");
  // A request that needs no key does not start again what has failed or was cancelled.
  // Without a download since the agent's start, no bytes count as verified.
  const auto idle = agent_.step(*id) == engine::Step::kIdle ? agent_.report(*id) : std::nullopt;
  if (idle && (!idle->problem.empty() || idle->bytes_verified == 0))
    return reply.text(503,
                      "the agent has only a part of this content and is not fetching the rest; run "
                      "`p2p fetch` to complete it");
  std::erase_if(openings_, [](const auto& each) { return each.second.expired(); });
  std::shared_ptr<Opening> opening = openings_[*id].lock();
  const bool first = opening == nullptr || opening->done;
  if (first) openings_[*id] = opening = std::make_shared<Opening>();
  opening->requests.remove_if([](const auto& each) { return !each.reply.is_awaited(); });
  opening->requests.push_back(
      {request, slash == std::string::npos ? "" : rest.substr(slash + 1), std::move(reply)});
  if (!first) return;
  engine::Request wanted{engine::StoredSource{id->hex()}};
  wanted.demand = engine::Demand::kOnRead;
  agent_.read(std::move(wanted),
              [opening, id = *id, tables = tables_](const auto& readable, const auto& manifest) {
                opening->done = true;
                for (auto& [asked, path, waiting] : std::exchange(opening->requests, {}))
                  readable ? answer(asked, path, id, *manifest, tables->find(id, *manifest, path),
                                    *readable, std::move(waiting))
                           : waiting.text(503, readable.error().message);
              });
}

std::string Http::metrics_text() const {
  std::map<engine::Activity, std::size_t> activities;
  std::size_t peers = 0, problems = 0, pinned = 0;
  double rate = 0;
  for (const engine::ContentReport& report : agent_.report()) {
    ++activities[report.activity];
    peers += report.peers;
    rate += report.rate;
    pinned += report.record.is_pinned();
    problems += !report.problem.empty() && !report.is_problem_over;
  }
  http::MetricsText metrics;
  metrics.gauge("p2p_agent_contents", "Contents in the store, by state.");
  for (const engine::Activity activity : engine::kActivities)
    metrics.sample(activities[activity], {{"activity", activity_name(activity)}});
  metrics.gauge("p2p_agent_contents_pinned", "Pinned contents.", pinned);
  metrics.gauge("p2p_agent_contents_with_problems",
                "Contents that failed a check, or that are pinned and failed to download.",
                problems);
  metrics.gauge("p2p_agent_store_bytes", "Size of all contents in the store.",
                agent_.stored_bytes());
  metrics.gauge("p2p_agent_store_disk_bytes",
                "Disk space of the store, with folders, records and whole blocks.",
                agent_.disk_bytes());
  metrics.gauge("p2p_agent_store_limit_bytes", "Maximum size of the store; 0 means no limit.",
                agent_.limits().max_bytes);
  if (const engine::StoreSpace space = agent_.space(); space.free_bytes != UINT64_MAX) {
    metrics.gauge("p2p_agent_disk_free_bytes", "Free space on the store's disk.", space.free_bytes);
    metrics.gauge("p2p_agent_disk_reserve_bytes",
                  "Space that --min-free tries to keep free, less --min-size.",
                  space.reserve_bytes);
  }
  if (!agent_.network().config().cluster_keys.empty())
    http::add_key_file_metric(metrics, agent_.network().key_file_problem());
  if (const node::OwnerService* owner = agent_.network().node().owner_service())
    owner->add_metrics(metrics);
  metrics.gauge("p2p_agent_peers", "Connected peers, summed over all swarms.", peers);
  metrics.gauge("p2p_agent_receive_bytes_per_second",
                "Current download rate, summed over all fetches.", rate);
  const engine::Counters& counts = agent_.counters();
  metrics.counter("p2p_agent_fetches_total", "Finished fetches, by result.");
  metrics.sample(counts.fetched, {{"outcome", "complete"}});
  metrics.sample(counts.failed, {{"outcome", "failed"}});
  const node::PayloadBytes payload = agent_.network().node().payload();
  metrics.counter("p2p_agent_received_bytes_total",
                  "Payload bytes received, including discarded ones.", payload.received);
  metrics.counter("p2p_agent_sent_bytes_total",
                  "Payload bytes sent, counting complete chunks only.", payload.sent);
  metrics.counter("p2p_agent_older_bytes_total",
                  "Bytes that finished fetches reused from older contents instead of downloading.",
                  counts.older_bytes);
  metrics.counter("p2p_agent_damaged_copies_total", "Stored copies that failed verification.",
                  counts.damaged_copies);
  metrics.counter("p2p_agent_contents_removed_total", "Contents removed from the store.",
                  counts.removed);
  metrics.counter("p2p_agent_origin_bytes_total",
                  "Bytes read from origins such as registries and web servers.",
                  counts.origin_bytes);
  add_service_metrics(metrics, agent_.network().node());
  if (more_) more_(metrics);
  http::add_process_metrics(metrics);
  return metrics.take();
}

}  // namespace p2p::agent
