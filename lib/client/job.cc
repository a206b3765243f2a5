#include "client/job.h"

#include <utility>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/strings/strip.h"
#include "agent/grant.h"
#include "client/agent_engine.h"
#include "net/log.h"
#include "origin/caller.h"
#include "origin/document.h"
#include "origin/environment.h"
#include "origin/url.h"

namespace p2p::client {
namespace {

std::string advice_on_proxy(const Job& job) {
  const std::string difference =
      job.agent && job.request.url() != nullptr ? proxy_difference(*job.agent) : "";
  return difference.empty() ? "" : difference + ". If the server needs one, " + kAgentProxyAdvice;
}

engine::Relisting relisting_of(const Client& agent) {
  if (agent.knows("fetch", "retry_key")) return engine::Relisting::kByEngine;
  return agent.knows("fetch", "is_retry") ? engine::Relisting::kByCount : engine::Relisting::kNever;
}

bool can_fetch_alone(const Job& job) {
  if (const Link* const link = job.request.link()) return link->secret || job.has_cluster_key;
  return job.request.url() != nullptr;
}

// The agent's key may not fit a link's tracker. It lacks this process's proxy, and an older one
// also its netrc login and certificates.
bool has_other_access(const Client& agent, const engine::UrlSource* url) {
  if (url == nullptr || origin::has_proxy_variable()) return true;
  const bool has_default_login = url->caller && !url->caller->default_login.empty();
  return !agent.knows("fetch", has_default_login ? "default_login" : "caller");
}

// Adds what only the command knows to an engine's error.
Error explain(const Job& job, Error failure, engine::Route route) {
  const bool is_from_agent = route != engine::Route::kOwnProcess;
  if (const engine::UrlSource* const url = job.request.url()) {
    if (failure.code == ErrorCode::kCorrupt && failure.cause != Cause::kSourceChanged)
      failure.message = origin::shown_url(url->url) + ": " + failure.message;
    if (failure.code == ErrorCode::kRefused && url->caller && !url->caller->netrc_problem.empty())
      failure.message += ". No login from netrc was sent: " + url->caller->netrc_problem;
    if (!origin::is_connection_failure(failure) || failure.side == Side::kAgent) return failure;

    if (const std::string advice = advice_on_proxy(job); is_from_agent && !advice.empty())
      failure.message += "; " + advice;
    // `p2p replicate` lacks this flag.
    if (!job.waits_for_origin && !job.request.is_replica)
      failure.message += ". To wait for the server, pass --stall-timeout, like 5m";
  }

  const Link* const link = is_from_agent ? nullptr : job.request.link();
  const bool found_no_source =
      failure.code == ErrorCode::kUnreachable || failure.code == ErrorCode::kUsage;
  if (found_no_source && link != nullptr && agent::looks_like_grant(*link))
    return failure.reworded(absl::StripSuffix(failure.message, "."),
                            ". If the link is from `p2p grant`, pass --agent tcp://HOST:PORT");
  return failure;
}

}  // namespace

bool takes_limits(const Client& client) { return client.knows("fetch", "limits"); }

std::string proxy_difference(const Client& client) {
  std::vector<std::string> names;
  for (const char* name : origin::kProxyVariables)
    if (!origin::first_variable({name}).empty()) names.emplace_back(name);
  if (names.empty() || !client.status().lacks_proxy) return "";
  return "this command has " + absl::StrJoin(names, " and ") + ", but the agent has no proxy";
}

std::vector<HostPort> Job::members() const {
  const auto* const link = request.link();
  return link != nullptr ? link->members : std::vector<HostPort>();
}

void Job::bypass_agent(const std::string& reason) {
  net::log_info("running without the agent: " + reason);
  agent.reset();
  request.trackers.clear();  // they are part of this process's network
}

engine::Routes Job::routes(net::Loop& loop, engine::FindEngine own) const {
  engine::Routes routes{.own = std::move(own), .explain = std::bind_front(explain, *this)};
  engine::Fallbacks& fallbacks = routes.fallbacks;
  fallbacks.waits_for_origin = waits_for_origin;
  if (!agent) return routes;

  const auto remote = std::make_shared<std::optional<AgentEngine>>(std::in_place, loop, *agent);
  routes.agent = [remote] { return Result<engine::Engine*>(&**remote); };
  routes.reconnect = [remote, &loop, lost = *agent]() -> Status {
    P2P_ASSIGN(Client client, lost.reconnected());
    remote->emplace(loop, std::move(client));
    return {};
  };
  routes.has_other_access = has_other_access(*agent, request.url());
  routes.proxy_advice = advice_on_proxy(*this);

  fallbacks.relisting = relisting_of(*agent);
  fallbacks.skips_store = request.target && !request.pin && takes_only_copy(*agent, request);
  if (can_fetch_alone(*this)) fallbacks.bypass = bypass;
  // A slow reader may go on for long after the download. A pod has no other way than its agent.
  if (request.reads)
    fallbacks.reconnect = engine::Reconnect::kHandle;
  else if (agent->is_remote())
    fallbacks.reconnect = engine::Reconnect::kDownload;
  return routes;
}

std::unique_ptr<engine::AttemptDriver> Job::open(net::Loop& loop, engine::Routes routes,
                                                 engine::Events events) const {
  engine::Request first = request;
  if (!needs_agent() && !routes.proxy_advice.empty()) {
    const auto caller = std::make_shared<origin::Caller>(*first.url()->caller);
    caller->has_other_route = true;
    first.url()->caller = caller;
  }
  return std::make_unique<engine::AttemptDriver>(loop, std::move(routes), std::move(first),
                                                 std::move(events));
}

}  // namespace p2p::client
