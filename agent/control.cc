#include "agent/control.h"

#include <unistd.h>

#include <algorithm>
#include <utility>

#include "absl/strings/str_cat.h"
#include "agent/json_line.h"
#include "agent/requests.h"
#include "content/pasted_link.h"
#include "crypto/digest.h"
#include "crypto/sha256.h"

namespace p2p::agent {
namespace {

// A progress line at most so often.
constexpr Duration kProgressLines = std::chrono::milliseconds(200);

template <typename T>
T field(const nlohmann::json& request, const char* name, T fallback) {
  const auto found = request.find(name);
  return found == request.end() || found->is_null() ? std::move(fallback) : found->get<T>();
}

}  // namespace

nlohmann::json progress_json(const net::FetchProgress& progress) {
  nlohmann::json json = {{"name", progress.name},
                         {"folder", progress.is_folder},
                         {"bytes_total", progress.bytes_total},
                         {"bytes_verified", progress.bytes_verified},
                         {"bytes_fetched", progress.bytes_fetched},
                         {"bytes_reused", progress.bytes_reused},
                         {"bytes_older", progress.bytes_older},
                         {"seconds", to_seconds(progress.elapsed)},
                         {"bytes_per_second", progress.rate},
                         {"peers", progress.peers},
                         {"share_of_limit", progress.share_of_limit},
                         {"path", progress.path.string()}};
  if (progress.bytes_origin > 0) json["bytes_origin"] = progress.bytes_origin;
  if (progress.part)
    json["part"] = {{"entries", progress.part->entries},
                    {"of", progress.part->of},
                    {"bytes", progress.part->bytes}};
  if (progress.sha256) json["sha256"] = progress.sha256->hex();
  return json;
}

nlohmann::json wait_json(const net::FetchWait& wait) {
  nlohmann::json json = {
      {"waits_for", wait.what}, {"because", wait.why}, {"gives_up_in_seconds", nullptr}};
  if (wait.gives_up_in) json["gives_up_in_seconds"] = to_seconds(*wait.gives_up_in);
  return json;
}

nlohmann::json contents_json(const Agent& agent) {
  nlohmann::json contents = nlohmann::json::array();
  for (const ContentReport& report : agent.report()) {
    const Holding& holding = report.holding;
    contents.push_back({{"id", holding.content.hex()},
                        {"swarm", swarm_id_of(holding.content, holding.psk).hex()},
                        {"name", holding.name},
                        {"bytes", holding.bytes},
                        {"bytes_verified", report.bytes_verified},
                        {"bytes_older", report.bytes_older},
                        {"state", std::string(state_name(holding.state))},
                        {"activity", std::string(activity_name(report.activity))},
                        {"pinned", holding.pinned},
                        {"in_use", report.in_use},
                        {"added", holding.added},
                        {"last_used", holding.last_used},
                        {"idle_seconds", report.idle_seconds},
                        {"source", holding.source},
                        {"peers", report.peers},
                        {"bytes_per_second", report.rate},
                        {"problem", report.problem},
                        {"problem_kind", std::string(problem_name(report.problem_kind))}});
  }
  return contents;
}

namespace {

// The flags about the network that the agent has a value for, so that a command knows which
// variables of its host are the agent's.
std::vector<std::string> settings_of(const AgentConfig& config) {
  std::vector<std::string> settings = {"listen"};
  const auto add = [&](const char* flag, bool has) {
    if (has) settings.push_back(flag);
  };
  add("advertise", !config.advertised.empty());
  add("cluster-key", !config.cluster_keys.empty());
  add("gossip", config.gossip.has_value());
  add("join", config.gossip.has_value());
  add("up-limit", config.policy.limits.up > 0);
  add("down-limit", config.policy.limits.down > 0);
  add("peer-up-limit", config.policy.limits.peer_up > 0);
  add("peer-down-limit", config.policy.limits.peer_down > 0);
  return settings;
}

}  // namespace

nlohmann::json status_json(const Agent& agent) {
  std::size_t complete = 0, fetching = 0, contents = 0;
  for (const ContentReport& report : agent.report()) {
    ++contents;
    complete += report.holding.state == Holding::State::kComplete &&
                report.problem_kind == Problem::Kind::kNone;
    fetching += report.activity == Activity::kFetching;
  }
  std::vector<std::string> addresses;
  for (const HostPort& address : agent.addresses()) addresses.push_back(address.to_string());
  std::vector<std::string> trackers, members;
  for (const HostPort& tracker : agent.config().trackers) trackers.push_back(tracker.to_string());
  if (const auto& gossip = agent.config().gossip)
    for (const HostPort& member : gossip->join) members.push_back(member.to_string());
  return {{"trackers", trackers},
          {"join", members},
          {"zone", agent.config().zone},
          {"pid", getpid()},
          {"store", agent.config().store.string()},
          {"stored_bytes", agent.stored_bytes()},
          {"max_bytes", agent.policy().max_bytes},
          {"max_idle_seconds", agent.policy().max_idle_seconds},
          {"contents", contents},
          {"complete", complete},
          {"fetching", fetching},
          {"received_bytes", agent.payload().received},
          {"sent_bytes", agent.payload().sent},
          {"older_bytes", agent.counts().older_bytes},
          {"addresses", addresses},
          {"stopping", agent.stopping()},
          {"settings", settings_of(agent.config())},
          {"understands", own_requests()}};
}

Control::Control(net::Loop& loop, Agent& agent, std::function<int(ErrorCode)> exit_code_of)
    : loop_(loop), agent_(agent), exit_code_of_(std::move(exit_code_of)) {}

Control::~Control() {
  server_.reset();
  for (const auto& [id, client] : clients_)
    if (client.order) agent_.release(*client.order);
}

Status Control::listen(const std::filesystem::path& path) {
  net::LineHandlers handlers;
  handlers.on_line = [this](net::LineClientId id, std::string_view line) { on_line(id, line); };
  handlers.on_closed = [this](net::LineClientId id) { on_closed(id); };
  P2P_ASSIGN(server_, net::LineServer::listen(loop_, path, std::move(handlers)));
  return {};
}

void Control::on_closed(net::LineClientId id) {
  const auto found = clients_.find(id);
  if (found == clients_.end()) return;
  const auto order = found->second.order;
  loop_.post([work = std::move(found->second.work)] {});
  clients_.erase(found);
  if (order) agent_.release(*order);
}

void Control::send(net::LineClientId id, const nlohmann::json& answer) {
  server_->send(id, json_line(answer));
}

void Control::end(net::LineClientId id, const Result<nlohmann::json>& outcome) {
  nlohmann::json answer = {{"event", "error"}};
  if (outcome) {
    answer = *outcome;
    answer["event"] = "done";
  } else {
    answer["exit_code"] = exit_code_of_(outcome.error().code);
    answer["message"] = outcome.error().message;
  }
  send(id, answer);
  server_->close(id);
}

void Control::on_line(net::LineClientId id, std::string_view line) {
  Client& client = clients_[id];
  if (std::exchange(client.busy, true) && !client.work)
    return end(id, Error{ErrorCode::kUsage, "one request a connection"});
  try {
    const nlohmann::json request = nlohmann::json::parse(line);
    if (client.work) {
      if (const Status taken = client.work->on_message(request); !taken) end(id, taken.error());
      return;
    }
    const std::string op = request.at("op").get<std::string>();
    if (op == "fetch") return request.contains("url") ? fetch_url(id, request) : fetch(id, request);
    if (op == "seed") return seed(id, request);
    if (op == "pin" || op == "unpin" || op == "rm") return change(id, op, request);
    if (op == "gc")
      return agent_.remove_unused(if_alive([this, id](std::uint64_t bytes) {
        end(id, nlohmann::json{{"bytes", bytes}});
      }));
    if (op == "list")
      return agent_.look_at_sources([this, id, alive = std::weak_ptr<bool>(alive_)] {
        if (!alive.expired()) end(id, nlohmann::json{{"contents", contents_json(agent_)}});
      });
    if (const auto service = services_.find(op); service != services_.end()) {
      const auto tell = if_alive([this, id](const Result<nlohmann::json>& answer) {
        if (!clients_.contains(id)) return;
        if (!answer || answer->value("event", "done") == "done") return end(id, answer);
        send(id, *answer);
      });
      auto work = service->second(request, tell);
      clients_[id].work = std::move(work);
      return;
    }
    end(id, look(op, request));
  } catch (const nlohmann::json::exception& problem) {
    end(id, Error{ErrorCode::kMalformed,
                  absl::StrCat("not a request of this version of p2p: ", problem.what())});
  }
}

Result<nlohmann::json> Control::look(const std::string& op, const nlohmann::json& request) {
  if (op == "status") return status_json(agent_);
  if (op != "link") return Error{ErrorCode::kUsage, "the agent knows no request '" + op + "'"};
  P2P_ASSIGN(const ContentId content, agent_.find(field<std::string>(request, "id", "")));
  P2P_ASSIGN(const Link link, agent_.link_of(content));
  return nlohmann::json{{"link", link.to_string()}};
}

void Control::change(net::LineClientId id, const std::string& op, const nlohmann::json& request) {
  const auto contents = agent_.find_all(field<std::string>(request, "id", ""));
  if (!contents) return end(id, contents.error());
  // Answered once all are changed, with the first error.
  struct Outcome {
    std::size_t left;
    Status first;
  };
  const auto outcome = std::make_shared<Outcome>(Outcome{contents->size(), {}});
  const auto done =
      if_alive([this, id, outcome, content = contents->front()](const Status& changed) {
        if (!changed && outcome->first) outcome->first = changed;
        if (--outcome->left > 0) return;
        end(id, outcome->first ? Result<nlohmann::json>(nlohmann::json{{"id", content.hex()}})
                               : Result<nlohmann::json>(outcome->first.error()));
      });
  for (const ContentId& content : *contents)
    op == "rm" ? agent_.remove(content, done) : agent_.set_pinned(content, op == "pin", done);
}

void Control::fetch(net::LineClientId id, const nlohmann::json& request) {
  auto link = parse_pasted_link(request.at("link").get<std::string>());
  if (!link) return end(id, link.error());
  FetchOrder order;
  order.link = *std::move(link);
  begin_fetch(id, request, std::move(order));
}

void Control::fetch_url(net::LineClientId id, const nlohmann::json& request) {
  const std::string text = field(request, "sha256", std::string());
  const auto sha256 = parse_sha256(text);
  if (!text.empty() && !sha256)
    return end(id, Error{ErrorCode::kUsage, "a SHA-256 has 64 hexadecimal digits"});
  agent_.look_at_url(request.at("url").get<std::string>(), sha256,
                     [this, id, request, alive = std::weak_ptr<bool>(alive_)](auto found) {
                       if (alive.expired() || !clients_.contains(id)) return;
                       if (!found) return end(id, found.error());
                       FetchOrder order;
                       order.blob = *std::move(found);
                       begin_fetch(id, request, std::move(order));
                     });
}

void Control::begin_fetch(net::LineClientId id, const nlohmann::json& request, FetchOrder order) {
  order.pin = field(request, "pin", false);
  order.detached = field(request, "detach", false);
  order.patience = from_seconds(field(request, "patience", to_seconds(order.patience)));
  const bool detached = order.detached;
  OrderHandlers handlers;
  handlers.on_progress = [this, id, next = Time()](const net::FetchProgress& progress) mutable {
    const Time now = net::Loop::now();
    // The last says how it was done.
    if (now < next && progress.bytes_verified < progress.bytes_total) return;
    next = now + kProgressLines;
    nlohmann::json line = progress_json(progress);
    line["event"] = "progress";
    line["peers_met"] = progress.peers_met;
    send(id, line);
  };
  // Commands of earlier versions take every other line for the end.
  if (field(request, "tell_waiting", false))
    handlers.on_waiting = [this, id](const net::FetchWait& wait) {
      nlohmann::json line = wait_json(wait);
      line["event"] = "waiting";
      send(id, line);
    };
  handlers.on_ready = [this, id](const Ready& ready) {
    send(id, {{"event", "ready"},
              {"id", ready.content.hex()},
              {"name", ready.name},
              {"bytes", ready.bytes},
              {"data", ready.data.string()},
              {"manifest", ready.manifest.string()}});
  };
  handlers.on_failed = [this, id](const Error& why) { end(id, why); };
  if (detached)
    handlers.on_noted = [this, id, content = order.link.content.hex()](const Status& noted) {
      end(id, noted ? Result<nlohmann::json>(nlohmann::json{{"id", content}})
                    : Result<nlohmann::json>(noted.error()));
    };
  clients_[id].order = agent_.fetch(std::move(order), std::move(handlers));
}

void Control::seed(net::LineClientId id, const nlohmann::json& request) {
  SeedOrder order;
  order.path = request.at("path").get<std::string>();
  if (!order.path.is_absolute())
    return end(id, Error{ErrorCode::kUsage, "the path to seed must be absolute"});
  if (request.contains("link")) {
    auto link = parse_pasted_link(request.at("link").get<std::string>());
    if (!link) return end(id, link.error());
    order.link = *std::move(link);
  }
  for (const auto& text : field(request, "trackers", std::vector<std::string>())) {
    auto tracker = HostPort::parse(text);
    if (!tracker) return end(id, tracker.error());
    order.trackers.push_back(*std::move(tracker));
  }
  if (request.contains("chunk_bytes")) {
    order.chunk_bytes = request.at("chunk_bytes").get<std::uint32_t>();
    if (!is_valid_chunk_size(*order.chunk_bytes))
      return end(id, Error{ErrorCode::kUsage, "a chunk size is a power of two from 64KiB to 4MiB"});
  }
  order.rehash = field(request, "rehash", false);
  order.name = field(request, "name", std::string());
  const auto notes = std::make_shared<std::vector<std::string>>();
  order.on_notes = [notes](const std::vector<std::string>& all) { *notes = all; };
  // Comes from the threads that hash.
  order.on_progress = [this, id, alive = std::weak_ptr<bool>(alive_), &loop = loop_, next = Time()](
                          std::uint64_t done, std::uint64_t total) mutable {
    const Time now = net::Loop::now();
    if (now < next) return;
    next = now + kProgressLines;
    loop.post([this, id, alive, done, total] {
      if (!alive.expired())
        send(id, {{"event", "progress"}, {"bytes_hashed", done}, {"bytes_total", total}});
    });
  };
  agent_.seed(std::move(order),
              [this, id, notes, alive = std::weak_ptr<bool>(alive_)](Result<Link> link) {
                if (alive.expired()) return;
                if (!link) return end(id, link.error());
                end(id, nlohmann::json{{"link", link->to_string()},
                                       {"notes", *notes},
                                       {"in_store", agent_.is_in_store(link->content)}});
              });
}

}  // namespace p2p::agent
