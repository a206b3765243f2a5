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

bool can_fetch_alone(const Job& job) {
  if (const Link* const link = job.request.link()) return link->secret || job.has_cluster_key;
  return job.request.url() != nullptr;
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
  // The agent's key may not fit a link's tracker, and it lacks this process's proxy.
  routes.has_other_access = request.url() == nullptr || origin::has_proxy_variable();
  routes.proxy_advice = advice_on_proxy(*this);

  fallbacks.skips_store = request.target && !request.pin && !agent->is_remote();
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
