#include "tools/p2p/engine_choice.h"

#include <utility>

#include "agent/socket_path.h"
#include "client/agent_engine.h"
#include "client/store_client.h"
#include "content/bare_id.h"
#include "engine/url/sync/checksum_comparison.h"
#include "net/log.h"
#include "node/observer.h"
#include "origin/caller.h"
#include "origin/url.h"
#include "os/key_file.h"
#include "os/state_folder.h"
#include "tools/p2p/flag_warnings.h"
#include "tools/p2p/grant_port.h"
#include "tools/p2p/host_setup.h"
#include "tools/p2p/joined_cluster.h"
#include "tools/p2p/names.h"
#include "tools/p2p/parser/command_line.h"
#include "tools/p2p/replicas/replica_call.h"

namespace p2p::cli {
namespace {

Status resolve_source(const SourceOptions& source, const NetworkOptions& options, AgentUse use,
                      Job& job) {
  engine::Request& request = job.request;
  P2P_ASSIGN(const std::string text, read_link_text(source.text));
  const bool is_name = !origin::is_url(text) && is_meant_as_name_link(text);
  // P2P_RELEASE is a common name, and may be meant for another program.
  if (source.release != 0 && !is_name && origin_of("--release") != "P2P_RELEASE")
    return usage_error(
        "--release needs the link of a name, but this is the link of a single content");
  if (origin::is_url(text)) {
    P2P_ASSIGN(origin::Caller caller,
               origin::caller_for(text, {source.headers, source.is_anonymous}));
    if (!caller.warning.empty()) net::log_warn(caller.warning);
    if (use != AgentUse::kRequired && !demands_agent(options.agent))
      job.bypass = engine::Bypass::kAlways;
    request.source = engine::UrlSource{origin::without_sas(text), parse_sha256(source.sha256),
                                       std::make_shared<const origin::Caller>(std::move(caller))};
    return {};
  }
  for (const char* scheme : {"s3a://", "s3n://", "oss://", "r2://"})
    if (text.starts_with(scheme))
      return malformed_error(std::string(scheme) +
                             " is not supported; write s3://, and set "
                             "AWS_ENDPOINT_URL for a store other than Amazon's");
  for (const char* flag : {"--header", "--no-sign-request"})
    warn_of_no_effect(flag, "without a URL");
  if (origin_of("--sha256") == "P2P_SHA256")
    net::log_warn("P2P_SHA256 is ignored: the source is not a URL");
  else if (!source.sha256.empty())
    return usage_error(
        "--sha256 applies only to URLs; a link already identifies its content by hash");
  if (is_name) {
    P2P_ASSIGN(const NameLink name, NameLink::parse(text));
    P2P_ASSIGN(request.source,
               resolve_name(name, source.release, options, job.agent, request.timeout));
    return {};
  }
  if (job.agent && !text.starts_with("p2p:") && !read_link(text))
    if (const auto found = client::find_content(*job.agent, text)) {
      request.source = engine::StoredSource{found->id.hex()};
      job.is_blob = found->is_blob;
      return {};
    }
  const bool may_name_content = text == source.text || looks_like_id(text);
  P2P_ASSIGN(request.source, may_name_content ? link_or_content(text, options) : read_link(text));
  return {};
}

void check_agent(Job& job) {
  const auto* const link = job.request.link();
  const bool needs_gossip =
      link != nullptr && link->secret && link->trackers.empty() && !link->members.empty();
  if (!job.needs_agent() && needs_gossip && !job.agent->status().has_setting("gossip"))
    job.bypass_agent("it is not a member of the link's gossip cluster");
}

// The error that follows could only blame the link.
void warn_of_stopped_agent(const engine::Request& request, const NetworkOptions& options) {
  const auto* const link = request.link();
  const bool needs_key = link != nullptr && !link->secret && options.cluster_key.empty();
  if (!needs_key || options.agent.never || agent_listens(options.agent)) return;

  const auto is_left_behind = [](const std::filesystem::path& socket) {
    std::error_code ignored;
    return std::filesystem::is_socket(socket, ignored);
  };
  const bool has_had_agent =
      joined_folder() || std::ranges::any_of(agent::default_sockets(), is_left_behind);
  if (has_had_agent && !agent::forbidden_socket())
    net::log_warn("this host's agent is not running; start `", service_command("agent"),
                  "`, or see its log");
}

}  // namespace

void add_source_options(CommandSpec& command, SourceOptions& options,
                        const std::string& variable_prefix) {
  add_option(command, "--sha256 HEX", options.sha256,
             "Expected SHA-256 of the file at the URL, 64 hexadecimal digits")
      ->envname(variable_prefix + "SHA256")
      ->transform([](const std::string& text) {
        return parse_sha256(text) ? "" : "a SHA-256 has 64 hexadecimal digits";
      })
      ->group(FlagGroup::kOrigin)
      ->frequent();
  add_option(command, "--release N", options.release,
             "For the link of a name: use this release instead of the last good one; `newest` "
             "also gets one in its canary stage")
      ->envname(variable_prefix + "RELEASE")
      ->transform([](std::string& text) {
        if (text == "newest") text = absl::StrCat(release::kNewestRelease);
        return text.find_first_of("123456789") != std::string::npos
                   ? ""
                   : "expected a release number from 1, or newest";
      })
      ->range(1, release::kNewestRelease);
  add_request_options(command, options);
}

void add_request_options(CommandSpec& command, SourceOptions& options) {
  add_option(command, "--header HEADER", options.headers,
             "Send the header 'NAME: VALUE' to the URL's host; @FILE sends each line of a file")
      ->group(FlagGroup::kOrigin);
  add_option(command, "--no-sign-request", options.is_anonymous,
             "Request the URL anonymously: without a store's credentials, a hub token or netrc")
      ->group(FlagGroup::kOrigin);
}

Result<Job> plan_job(const SourceOptions& source, engine::Request request,
                     const NetworkOptions& options, AgentUse use) {
  if (origin::is_url(source.text)) request.source = engine::UrlSource{source.text};
  P2P_TRY(check_request(request));
  if (names_grant_port(options.agent)) return plan_granted_job(source, std::move(request), options);
  Job job{.request = std::move(request)};
  if (use == AgentUse::kIfCompatible && !demands_agent(options.agent))
    job.bypass = engine::Bypass::kAlways;
  P2P_ASSIGN(job.agent, choose_agent(options, use, LimitScope::kRequest));
  P2P_ASSIGN(job.request.limits, request_limits(options));
  P2P_TRY(resolve_source(source, options, use, job));
  if (std::holds_alternative<engine::UrlSource>(job.request.source)) {
    job.is_blob = true;
    // By default a mistyped URL fails at once. P2P_STALL_TIMEOUT is set for all commands of a host,
    // and says nothing about one URL.
    job.waits_for_origin =
        !origin_of("--stall-timeout").empty() && !origins().host_wide.contains("--stall-timeout");
  }
  P2P_TRY(check_request(job.request, job.is_blob));
  NetworkOptions own = options;
  use_joined_cluster(own, job.request);
  job.has_cluster_key = !own.cluster_key.empty();
  if (!job.agent) {
    warn_of_stopped_agent(job.request, own);
    return job;
  }
  P2P_ASSIGN(job.request.trackers, parse_trackers(options.trackers));
  check_agent(job);
  return job;
}

bool needs_origin(const Job& job, const NetworkOptions& options) {
  const engine::UrlSource* const url = job.request.url();
  const bool has_copies = job.agent || options.trusts_peers || !options.cluster_key.empty();
  return has_copies && url != nullptr && origin::scheme_traits(url->url).is_object_store &&
         !engine::is_verifiable(*url, job.request.part);
}

void use_only_origin(Job& job, NetworkOptions& options) {
  if (job.agent) job.bypass_agent("only the origin can confirm an object without a checksum");
  job.request.pin = false;
  options = {.limits = options.limits,
             .agent = {.socket = "", .never = true},
             .origin_connections = options.origin_connections};
}

Result<std::unique_ptr<engine::LocalEngine>> start_local_engine(
    net::Loop& loop, const NetworkOptions& options, const std::vector<HostPort>& members_of_link,
    engine::EngineConfig config) {
  auto keys = std::make_unique<net::KeyFileWatch>(loop, options.cluster_key);
  P2P_ASSIGN(config.network, network_config(options, members_of_link));
  auto local = std::make_unique<WatchedEngine>(loop, std::move(config), std::move(keys));
  P2P_TRY(local->start());
  return {std::move(local)};
}

Result<std::unique_ptr<engine::LocalEngine>> start_observer(net::Loop& loop,
                                                            const NetworkOptions& options,
                                                            const std::vector<HostPort>& members) {
  engine::EngineConfig config;
  P2P_ASSIGN(config.network.cluster_keys, read_cluster_keys(options.cluster_key));
  P2P_ASSIGN(config.network.trackers, parse_trackers(options.trackers));
  P2P_ASSIGN(const auto join, parse_join(options.gossip.join, members));
  if (!join.empty())
    config.network.gossip = node::observer_config(config.network.cluster_keys, join, {});
  auto local = std::make_unique<engine::LocalEngine>(loop, std::move(config));
  P2P_TRY(local->start());
  return local;
}

engine::FindEngine OwnEngine::finder(std::vector<HostPort> members) {
  return [this, members = std::move(members)]() -> Result<engine::Engine*> {
    if (!engine_) P2P_SET(engine_, start_local_engine(loop_, options_, members));
    return engine_.get();
  };
}

client::StartEngine engine_starter(const NetworkOptions& options) {
  return [&options](net::Loop& loop, const Job& job) {
    NetworkOptions own = options;
    // The copies of peers say nothing about the present state of a URL.
    if (const Link* const link = job.request.link()) use_joined_cluster(own, *link);
    return job.request.demand == engine::Demand::kManifest
               ? start_observer(loop, own, job.members())
               : start_local_engine(loop, own, job.members());
  };
}

Result<FoundManifest> fetch_manifest(Job job, const NetworkOptions& options) {
  return client::fetch_manifest(std::move(job), engine_starter(options));
}

}  // namespace p2p::cli
