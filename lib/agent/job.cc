#include "agent/job.h"

#include <algorithm>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/strings/strip.h"
#include "agent/grant.h"
#include "net/log.h"
#include "net/stepped_loop.h"
#include "origin/caller.h"
#include "origin/document.h"
#include "origin/environment.h"
#include "origin/url.h"

namespace p2p::agent {
namespace {

// The pause before an unreachable origin is retried grows by a second, up to this.
constexpr Duration kLongestOriginPause = std::chrono::seconds(10);

std::string advice_on_proxy(const std::optional<Client>& agent, const Error& failure) {
  const std::string difference =
      agent && origin::is_connection_failure(failure) ? proxy_difference(*agent) : "";
  return difference.empty() ? "" : difference + ". If the server needs one, " + kAgentProxyAdvice;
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
  const auto* const link = std::get_if<Link>(&request.source);
  return link != nullptr ? link->members : std::vector<HostPort>();
}

void Job::bypass_agent(const std::string& reason) {
  if (retries == 0) net::log_info("running without the agent: " + reason);
  agent.reset();
  request.trackers.clear();  // they are part of this process's network
}

bool Job::retry_without_agent(const Error& failure) {
  const auto* const link = std::get_if<Link>(&request.source);
  const auto* const url = std::get_if<engine::UrlSource>(&request.source);
  const bool is_url = url != nullptr;
  const bool can_fetch_alone = is_url || (link != nullptr && (link->secret || has_cluster_key));
  if (!agent || !may_bypass_agent || !can_fetch_alone) return false;

  const bool has_no_space = failure.code == ErrorCode::kLimit ||
                            (failure.code == ErrorCode::kDiskFull &&
                             !(request.target && request.target->copy == CopyMode::kNone));
  // The agent's key may not fit the link's tracker. It lacks this process's proxy, and an older one
  // also its netrc login and certificates.
  const bool has_default_login = is_url && url->caller && !url->caller->default_login.empty();
  const bool has_other_access =
      !is_url || origin::has_proxy_variable() ||
      !agent->knows("fetch", has_default_login ? "default_login" : "caller");
  const bool has_no_access = (failure.code == ErrorCode::kRefused && has_other_access) ||
                             (failure.code == ErrorCode::kUnreachable && is_url);
  if (!has_no_space && !has_no_access) return false;
  // The agent may have waited for a busy server already.
  if (is_url && has_no_access && request.timeout > Duration::zero())
    request.timeout =
        std::max<Duration>(request.timeout - (net::Loop::now() - planned),
                           std::min<Duration>(request.timeout, std::chrono::seconds(1)));
  // If the origin is down, this process is about to report the same error.
  failure.code == ErrorCode::kUnreachable ? net::log_debug(failure.message)
                                          : net::log_warn(failure.message);
  if (const std::string advice = advice_on_proxy(agent, failure); !advice.empty() && retries == 0)
    net::log_warn(advice);
  bypass_agent(has_no_space ? "its store has no space for this content"
                            : "it cannot reach the source");
  return true;
}

Status Job::retry(const Error& failure) {
  const auto* const url = std::get_if<engine::UrlSource>(&request.source);
  // An engine in this process has already waited for an object store.
  const bool may_wait =
      url != nullptr && (agent || origin::scheme_of(url->url) == origin::Scheme::kWeb);
  const bool waits = may_wait && origin::is_connection_failure(failure) && waits_for_origin;
  if (waits && !first_attempt) first_attempt = std::make_shared<const Job>(*this);
  if (retry_without_agent(failure)) return {};
  if (!waits) return explain(failure);
  const Duration timeout = first_attempt->request.timeout;
  const Time deadline = timeout > Duration::zero() ? planned + timeout : kNever;
  const Duration pause = std::min<Duration>(std::chrono::seconds(retries + 1), kLongestOriginPause);
  const Time next = std::min(net::Loop::now() + pause, deadline);
  if (net::Loop::now() >= deadline) return failure;
  if (retries++ == 0) net::log_warn(failure.message + "; retrying until --stall-timeout expires");
  P2P_TRY(net::SteppedLoop().run_until(next, [] { return false; }));
  // The agent goes first again, since it caches the file and shares it.
  agent = first_attempt->agent;
  request = first_attempt->request;
  return {};
}

engine::Relisting Job::relisting() const {
  using enum engine::Relisting;
  if (request.url() == nullptr) return kNever;
  if (!agent || agent->knows("fetch", "retry_key")) return kByEngine;
  return agent->knows("fetch", "is_retry") ? kByCount : kNever;
}

Error Job::explain(Error failure) const {
  if (const auto* const url = std::get_if<engine::UrlSource>(&request.source)) {
    if (failure.code == ErrorCode::kCorrupt && failure.cause != Cause::kSourceChanged)
      failure.message = origin::shown_url(url->url) + ": " + failure.message;
    if (failure.code == ErrorCode::kRefused && url->caller && !url->caller->netrc_problem.empty())
      failure.message += ". No login from netrc was sent: " + url->caller->netrc_problem;
    if (const std::string advice = advice_on_proxy(agent, failure); !advice.empty())
      failure.message += "; " + advice;
    const bool may_have_lost_agent = agent && failure.cause == Cause::kConnectionLost;
    if (origin::is_connection_failure(failure) && !waits_for_origin && !may_have_lost_agent)
      failure.message += ". To wait for the server, pass --stall-timeout, like 5m";
  }
  const auto* const link = std::get_if<Link>(&request.source);
  const bool found_no_source =
      failure.code == ErrorCode::kUnreachable || failure.code == ErrorCode::kUsage;
  if (found_no_source && !agent && link != nullptr && looks_like_grant(*link)) {
    failure.message =
        absl::StrCat(absl::StripSuffix(failure.message, "."),
                     ". If the link is from `p2p grant`, pass --agent tcp://HOST:PORT");
  }
  return failure;
}

}  // namespace p2p::agent
