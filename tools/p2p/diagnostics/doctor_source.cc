#include "tools/p2p/diagnostics/doctor_source.h"

#include <algorithm>

#include "client/job.h"
#include "content/zeros.h"
#include "doctor/host_probes.h"
#include "doctor/rollout_verdicts.h"
#include "engine/access.h"
#include "engine/url/sync/url_blob.h"
#include "engine/url/sync/url_listing.h"
#include "net/log.h"
#include "origin/document.h"
#include "origin/environment.h"
#include "origin/url.h"
#include "os/key_file.h"
#include "tools/p2p/names.h"

namespace p2p::cli {
namespace {

using doctor::Finding;
using doctor::Findings;
using doctor::Level;

// The errors of origin/ and release/ say what to do, so this only adds the next step.
Finding source_failure(const char* check, const std::string& subject, const Error& error,
                       bool has_release = false) {
  const bool is_origin = std::string_view(check) == "origin";
  Finding finding{check, Level::kProblem, "error", subject, error.message};
  if (error.code == ErrorCode::kRefused && error.cause == Cause::kCertificate) {
    finding.cause = "denied";
    finding.advice = "`curl -v URL` shows the server's certificate, and its dates";
  } else if (is_origin && error.cause == Cause::kServerBusy) {
    finding.cause = "busy";
    finding.advice =
        "the server responds, but is overloaded or limits requests; a fetch retries for "
        "--stall-timeout";
  } else if (has_release && error.cause == Cause::kNotFound) {
    finding.cause = "invalid";
    finding.advice = "pass a --release that exists, or none for the last good one";
  } else if (error.code == ErrorCode::kRefused) {
    finding.cause = "denied";
    finding.advice = is_origin ? "check the credentials and CA certificates that this command has"
                               : "check the cluster key, and that the link is whole";
  } else if (error.code == ErrorCode::kUnreachable) {
    finding.cause = "unreachable";
    finding.advice = is_origin
                         ? "check that the server is up, and this host's DNS and proxy variables"
                         : "check that the name is published, and that its trackers run";
  } else if (error.code == ErrorCode::kUsage || error.code == ErrorCode::kMalformed) {
    finding.cause = "invalid";
    finding.advice = is_origin ? "check the URL, and the settings for its server"
                               : "pass a whole link, a URL, or a name or id from `p2p list`";
  }
  return finding;
}

// Empty if peers share the blob.
std::string why_alone(const DoctorContext& context, const engine::BlobSource& blob) {
  engine::NetworkConfig network{.cluster_keys = context.network.keys,
                                .trusts_peers = context.options.trusts_peers};
  if (context.agent) {
    network.trusts_peers = context.agent->status().has_setting("trust-peers");
    // The rule asks only whether there is a key, and the agent's own stays with it.
    network.cluster_keys = context.agent->status().has_setting("cluster-key")
                               ? Keyring::of({Secret::random()}).value()
                               : Keyring();
  }
  return engine::why_not_shared(blob, network);
}

// SCHEME://HOST of the URL's server; empty for the public endpoints of s3:// and hf://.
std::string server_of(const std::string& url, const origin::Caller& caller) {
  const bool is_web = !origin::scheme_traits(url).lists_files;
  const std::string shown = origin::shown_url(is_web ? url : caller.endpoint);
  const std::size_t scheme_end = shown.find("://");
  return scheme_end == std::string::npos ? "" : shown.substr(0, shown.find('/', scheme_end + 3));
}

// A fetch goes through the agent, with the agent's proxy variables. Only if that gets no response
// does the command read the URL itself.
void check_route(const DoctorContext& context, const std::string& server, bool is_reached,
                 DoctorSource& found) {
  if (is_reached) found.route = doctor::Route::kCommand;
  if (!context.agent || server.empty()) return;
  const auto response = context.ask({.check = "route",
                                     .server = server,
                                     .only_by_proxy = is_reached && !origin::has_proxy_variable()});
  if (!response) return;
  const std::string failure = response->failure;
  if (!is_reached && failure.empty()) found.route = doctor::Route::kOnlyAgent;
  if (is_reached && !failure.empty())
    found.findings.push_back(
        {"proxy", Level::kWarning, "unreachable", server,
         "the agent gets no response from the origin, so a fetch would run without it, or fail "
         "with --store-only, --pin or --detach: " +
             failure,
         context.agent->status().lacks_proxy
             ? client::kAgentProxyAdvice
             : "correct the proxy variables in the agent's environment, and restart it"});
}

Status resolve_url(const DoctorContext& context, const SourceOptions& options,
                   DoctorSource& found) {
  P2P_ASSIGN(origin::Caller caller,
             origin::caller_for(options.text, {options.headers, options.is_anonymous}));
  if (!caller.warning.empty()) net::log_warn(caller.warning);
  const engine::UrlSource source{origin::without_sas(options.text), parse_sha256(options.sha256),
                                 std::make_shared<const origin::Caller>(std::move(caller))};
  const Duration timeout = context.network.timeout;
  origin::Client client({.connect_time = timeout, .stall_time = timeout});
  Result<engine::UrlListing> response = engine::list_url(client, source, {}, {});
  const std::string url = origin::shown_url(source.url);
  check_route(context,
              server_of(response ? response->listing.request.url : options.text, *source.caller),
              response || !origin::is_connection_failure(response.error()), found);
  if (found.route == doctor::Route::kOnlyAgent) {
    found.findings.push_back(
        {"origin", Level::kUnknown, "only_agent", url,
         "the agent reaches the origin, but this command cannot check access: " +
             response.error().message,
         "run this with the agent's proxy variables"});
    return {};
  }
  P2P_ASSIGN(engine::UrlListing listed, std::move(response));
  found.findings.push_back({"origin", Level::kOk, "", url, url + " responds, and grants access"});
  if (!listed.listing.is_folder && !listed.listing.objects.front().state.bytes) return {};
  P2P_ASSIGN(engine::BlobSource blob, engine::blob_of(source, std::move(listed.listing)));
  const std::string reason = why_alone(context, blob);
  if (!reason.empty()) {
    engine::isolate(blob);
    found.findings.push_back(
        {"peers", Level::kInfo, "not_shared", url,
         "each host reads it from the origin, and none from peers: " + reason});
  }
  const ContentId id = blob_id(blob.digest, blob.blob_kind());
  if (reason.empty()) found.link = Link{id};
  found.id = id.hex();
  found.is_blob = true;
  found.bytes = blob.bytes;
  return {};
}

Status resolve_link(const DoctorContext& context, const SourceOptions& source,
                    DoctorSource& found) {
  Result<Link> link = read_link(source.text);
  if (is_meant_as_name_link(source.text)) {
    P2P_ASSIGN(const NameLink name, NameLink::parse(source.text));
    link =
        resolve_name(name, source.release, context.options, context.agent, context.network.timeout);
  } else if (!link && context.agent && !source.text.starts_with("p2p:")) {
    found.id = source.text;
    found.is_stored = true;
    return {};
  }
  P2P_ASSIGN(found.link, std::move(link));
  found.id = found.link->content.hex();
  return {};
}

// The manifest holds names and hashes, and no data.
Result<std::uint64_t> size_by_manifest(const DoctorContext& context, const Link& link) {
  Job job{{link}, context.agent, engine::Bypass::kAlways};
  job.request.timeout = context.network.timeout;
  if (context.agent) P2P_SET(job.request.trackers, parse_trackers(context.options.trackers));
  P2P_ASSIGN(const FoundManifest found, fetch_manifest(std::move(job), context.options));
  const Layout layout = found.manifest->layout();
  return layout.total_bytes - bytes_of_chunks(layout, zero_chunks(*found.manifest));
}

Result<Findings> check_swarm(const DoctorContext& context, const DoctorSource& source,
                             std::optional<std::uint64_t>& bytes) {
  if (!context.agent) {
    net::SteppedLoop loop{std::stop_token()};
    P2P_ASSIGN(const auto facts,
               doctor::probe_swarm(loop, context.network, *source.link, source.is_blob));
    if (facts.read.bytes) bytes = facts.read.bytes;
    return doctor::judge_swarm(facts);
  }
  const auto response = context.ask({.check = "swarm",
                                     .link = source.link,
                                     .blob = source.is_blob,
                                     .id = source.link ? "" : source.id});
  if (!response && response.error().code == ErrorCode::kUsage)
    return Findings{source_failure("source", "", response.error())};
  if (!response) return response.error();
  if (response->bytes) bytes = response->bytes;
  return response->findings;
}

}  // namespace

Result<doctor::CheckResult> DoctorContext::ask(p2p::agent::DoctorRequest request) const {
  request.timeout = network.timeout;
  request.trackers = with_tracker_ports(options.trackers);
  return agent->ask_for<doctor::CheckResult>(request);
}

Result<Findings> DoctorContext::findings_of(p2p::agent::DoctorRequest request) const {
  P2P_ASSIGN(const doctor::CheckResult response, ask(std::move(request)));
  return response.findings;
}

doctor::DiskFacts DoctorContext::own_disk() const {
  doctor::DiskFacts facts;
  doctor::probe_disk(folder, facts);
  facts.failure.clear();  // this user need not be the one who writes there
  return facts;
}

Result<DoctorSource> resolve_for_doctor(const DoctorContext& context, const SourceOptions& source) {
  DoctorSource found;
  const bool is_url = origin::is_url(source.text);
  const Status resolved = (is_url ? resolve_url : resolve_link)(context, source, found);
  if (resolved) return found;
  if (resolved.error().code == ErrorCode::kInterrupted) return resolved.error();
  found.findings.push_back(source_failure(is_url ? "origin" : "source",
                                          is_url ? origin::shown_url(source.text) : "",
                                          resolved.error(), source.release != 0));
  return found;
}

Result<Findings> check_source(const DoctorContext& context, const DoctorSource& source) {
  Findings findings;
  std::optional<std::uint64_t> bytes = source.bytes;
  if (source.link || source.is_stored) P2P_SET(findings, check_swarm(context, source, bytes));
  if (!bytes && source.link && doctor::may_have_manifest(findings)) {
    const auto size = size_by_manifest(context, *source.link);
    if (!size && size.error().code == ErrorCode::kInterrupted) return size.error();
    doctor::judge_manifest(findings, size ? "" : size.error().message);
    if (size) bytes = *size;
  }
  if (bytes && context.agent) {
    P2P_ASSIGN(const Findings fit,
               context.findings_of({.check = "disk", .id = source.id, .bytes = bytes}));
    doctor::append(findings, fit);
  } else if (bytes) {
    findings.push_back(doctor::judge_space(context.own_disk(), *bytes, 0));
  }
  return findings;
}

Status check_fetchable(const Link& link, const NetworkOptions& options,
                       const std::optional<client::Client>& agent, Duration timeout) {
  constexpr Duration kRetry = std::chrono::seconds(1), kResponseTimeout = std::chrono::seconds(5);
  DoctorContext context{options};
  context.agent = agent;
  context.network.timeout = kResponseTimeout;
  if (!agent) P2P_SET(context.network.keys, read_cluster_keys(options.cluster_key));

  // The hosts of a tracker that has just restarted need a moment.
  for (const Time deadline = net::Loop::now() + timeout;;) {
    P2P_ASSIGN(const Findings findings, client::read_answers([&] {
                 return check_source(context, {{}, link.content.hex(), link});
               }));
    const auto lack = std::ranges::find_if(findings, [](const Finding& finding) {
      return finding.check == "peers" &&
             (finding.level == Level::kProblem || finding.cause == "incomplete");
    });
    if (lack == findings.end()) return {};
    if (net::Loop::now() >= deadline) return unreachable_error(lack->message);
    P2P_TRY(net::SteppedLoop().run_until(net::Loop::now() + kRetry, [] { return false; }));
  }
}

Result<Findings> check_rollout(const DoctorContext& context, const NameLink& name) {
  auto owners = name_reader(name, context.options, context.agent, context.network.timeout);
  const auto state = owners ? owners->query() : owners.error();
  if (state)
    return doctor::judge_rollout(name.name, state->releases, state->fleet, net::Loop::now(),
                                 release::unix_time(), state->halted);
  if (state.error().code == ErrorCode::kInterrupted) return state.error();
  return Findings{{"rollout", Level::kUnknown, "unreachable", name.name, state.error().message}};
}

}  // namespace p2p::cli
