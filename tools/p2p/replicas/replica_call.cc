#include "tools/p2p/replicas/replica_call.h"

#include <algorithm>
#include <utility>

#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "agent/socket_path.h"
#include "base/counted.h"
#include "base/hex_id.h"
#include "base/local_time.h"
#include "base/units.h"
#include "client/store_client.h"
#include "content/bare_id.h"
#include "images/name.h"
#include "net/log.h"
#include "replica/list_service.h"
#include "replica/request.h"
#include "tools/p2p/engine_choice.h"
#include "tools/p2p/host_setup.h"
#include "tools/p2p/joined_cluster.h"
#include "tools/p2p/json_output.h"
#include "tools/p2p/operator_keys.h"
#include "tools/p2p/parser/command_line.h"

namespace p2p::cli {
namespace {

constexpr Duration kCopiesLogInterval = std::chrono::seconds(5);
constexpr std::size_t kShownDownHosts = 10;

std::string check_copies(std::string& text) {
  std::uint32_t count = 0;
  if (text == "all") return "";
  if (!absl::SimpleAtoi(text, &count) || count > replica::kMaxCopies)
    return absl::StrCat("takes a number up to ", replica::kMaxCopies, " or all, not '", text, "'");
  text = std::to_string(count);
  return "";
}

std::string copies_text(const agent::RequestRow& row) {
  return absl::StrCat(row.name, ": ", row.complete, " of ", counted(row.wanted, "copy", "copies"));
}

template <typename Listing = agent::ClusterListing>
Result<Listing> run_listing(const nlohmann::json& request,
                            agent::Service (*service)(engine::LocalEngine&),
                            const NetworkOptions& options,
                            const std::optional<client::Client>& agent,
                            const std::vector<HostPort>& members) {
  Listing listing;
  const auto start = [&](const client::Callee& callee, client::CallHandlers handlers) {
    return std::make_unique<client::Call>(callee, request, std::move(handlers), service);
  };
  const auto on_event = [&](const nlohmann::json& event) {
    agent::name_of_event(event) == "host" ? listing.hosts.push_back(event)
                                          : listing.requests.push_back(event);
  };
  P2P_ASSIGN(listing.cluster, client::decode_response<agent::ClusterSummary>(
                                  run_call(start, options, agent, members, on_event)));
  return listing;
}

struct LinkedListing {
  std::vector<replica::LinkedRequest> requests;
  std::vector<agent::ListedAgent> hosts;
  agent::ClusterSummary cluster;
};

// Null if there is none. Several requests may keep one content, under different secrets.
Result<const replica::LinkedRequest*> request_with_id(const LinkedListing& listing,
                                                      const std::string& prefix) {
  const replica::LinkedRequest* best = nullptr;
  for (const replica::LinkedRequest& row : listing.requests) {
    if (!row.id.starts_with(prefix) && !row.content.starts_with(prefix)) continue;
    if (best != nullptr && best->content != row.content)
      return usage_error("several requests have an id that begins with ", prefix,
                         "; pass the whole id from `p2p replicas --json`");
    if (best == nullptr || row.complete > best->complete) best = &row;
  }
  return best;
}

// The requester's trackers may have been replaced since, and a request names no members.
Link link_in_cluster(const ContentId& content, const std::string& of_request,
                     const std::optional<client::Client>& agent) {
  if (agent)
    if (auto stored = client::link_of(*agent, content.hex())) return *std::move(stored);

  Link link = Link::parse(of_request).value_or(Link());
  link.content = content;
  if (!agent) return link;

  const agent::AgentStatus& status = agent->status();
  add_addresses(link.trackers, status.trackers);
  if (status.gossip) add_addresses(link.members, {*status.gossip});
  add_addresses(link.members, status.join);
  return link;
}

void log_withdrawal(const agent::ReplicateResult& result) {
  const std::string &name = result.name, &reason = result.reason;
  const bool is_purged = result.purged;
  const auto& others = result.other_owners;
  net::log_info(
      (result.was_requested ? "withdrew the request for " + name
       : name.empty()       ? "no replicas were requested"
       : others.empty()     ? name + " has no replica request"
                            : name + " has no replica request of the operator") +
      (is_purged ? "; agents will evict the replicas that are neither pinned nor in use" : ""));
  for (const auto& [id, owner, unowned] : others) {
    is_purged ? net::log_warn("also withdrew its replicas for " + owner)
              : net::log_info("its replicas for ", owner, " stay; `p2p replicate ",
                              id.substr(0, kRequestIdDigits), " --copies 0` withdraws those");
  }
  if (is_purged && !reason.empty()) net::log_warn(reason);
  if (const auto by_digest = images::digest_name_of_tag(result.name, result.digest))
    net::log_info("the digest keeps its own replicas, since pods may use it; `p2p replicate ",
                  *by_digest, " --copies 0", is_purged ? " --purge" : "", "` ends those");
}

void warn_of_down_hosts(const agent::ReplicateResult& result) {
  const std::uint32_t count = result.down_host_count.value_or(0);
  if (count == 0 || !result.down_hosts) return;

  std::vector<std::string> names;
  for (const auto& host : *result.down_hosts)
    if (names.size() < kShownDownHosts) names.push_back(host.name);
  if (count > names.size()) names.push_back(absl::StrCat("and ", count - names.size(), " more"));
  net::log_warn(result.name, ": ", counted(count, "more host is", "more hosts are"),
                " down: ", absl::StrJoin(names, ", "), ". A host gets its copy when it returns");
}

}  // namespace

// Without a unit, somebody may mean days.
std::string check_lifetime(std::string& text) {
  if (is_bare_number(text)) return absl::StrCat("needs a unit, like ", text, "d or ", text, "h");
  return seconds_from(1)(text);
}

FlagSpec* add_copies_option(CommandSpec& command, CopiesOptions& options, std::string_view help) {
  return add_own_option(command, "--copies N", &options.copies, help)
      ->transform(check_copies)
      ->frequent();
}

void add_copies_time_options(CommandSpec& command, CopiesOptions& options) {
  add_own_option(command, "--for", &options.lifetime_seconds,
                 "Withdraw the request for replicas after this time, like 7d; never by default")
      ->time(check_lifetime)
      ->group(FlagGroup::kReplicas);
  add_own_option(
      command, "--timeout", &options.timeout_seconds,
      "Fail if the replicas are not complete within this time, like 20m; no limit by default")
      ->time(seconds_from(0))
      ->group(FlagGroup::kReplicas);
}

replica::ReplicateOrder copies_order(const CopiesOptions& options) {
  return {.copies = options.copies == "all"
                        ? replica::kAllHosts
                        : static_cast<std::uint32_t>(std::stoul(options.copies)),
          .lifetime_seconds = options.lifetime_seconds,
          .timeout_seconds = options.timeout_seconds};
}

void add_planner_options(CommandSpec& command, NetworkOptions& options) {
  add_list_option(command, "--tracker HOST[:PORT]", options.trackers, "A tracker of the cluster");
  add_list_option(command, "--join HOST:PORT", options.gossip.join,
                  "A gossip member of the cluster");
  add_cluster_key_option(command, options);
  add_agent_options(command, options.agent, true);
}

Status check_can_replicate(const NetworkOptions& given, const std::optional<client::Client>& agent,
                           bool link_names_owners) {
  NetworkOptions options = given;
  if (!agent) use_joined_cluster(options);
  bool has_owners = link_names_owners || !options.trackers.empty();
  if (agent) {
    P2P_TRY(replica::check_agent(*agent));
    has_owners |= agent->status().gossip || !agent->status().trackers.empty();
  } else if (options.cluster_key.empty()) {
    if (joined_folder() && !options.agent.never) return agent::no_agent_error();
    return usage_error(
        "replicas need a cluster key: pass --cluster-key FILE, or use this host's agent");
  }
  if (has_owners || (!agent && options.gossip.given())) return {};
  return usage_error("replicas need a tracker or a gossip member; pass --tracker or --join");
}

Result<nlohmann::json> run_call(const client::StartCall& start, const NetworkOptions& options,
                                const std::optional<client::Client>& agent,
                                const std::vector<HostPort>& members,
                                const OnReplicaEvent& on_event) {
  net::Loop loop;
  std::unique_ptr<engine::LocalEngine> local;
  if (!agent) {
    NetworkOptions own = options;
    use_joined_cluster(own);
    P2P_SET(local, start_observer(loop, own, members));
  }
  auto result = client::run_call({loop, agent, local.get()}, start, on_event);
  if (!local) return result;
  local->stop({}, [&] { loop.stop(); });
  loop.run();
  return result;
}

Result<nlohmann::json> run_order(replica::ReplicateOrder order, const NetworkOptions& options,
                                 const std::optional<client::Client>& agent,
                                 const OnReplicaEvent& on_event) {
  order.trackers = with_tracker_ports(options.trackers);
  P2P_TRY(set_signers(order, options));
  const auto start = [&](const client::Callee& callee, client::CallHandlers handlers) {
    return replica::start_order(callee, order, std::move(handlers));
  };
  return run_call(start, options, agent, order.link.value_or(Link()).members, on_event);
}

Result<agent::ClusterListing> list_requests(const NetworkOptions& options,
                                            const std::optional<client::Client>& agent,
                                            const std::vector<HostPort>& members) {
  return run_listing(agent::ReplicasRequest{with_tracker_ports(options.trackers)},
                     replica::replicas_service, options, agent, members);
}

Result<std::optional<Link>> link_of_request(const std::string& text, const NetworkOptions& options,
                                            const std::optional<client::Client>& agent) {
  const std::optional<Link> none;
  if (!looks_like_id(text)) return none;
  if (agent)
    if (const auto stored = client::find_content(*agent, text);
        stored || stored.error().cause != Cause::kNotFound)
      return none;
  if (!check_can_replicate(options, agent)) return none;

  const auto listing =
      run_listing<LinkedListing>(agent::ReplicasRequest{with_tracker_ports(options.trackers)},
                                 replica::replicas_service, options, agent, {});
  if (!listing)
    return listing.error().prefixed("cannot look for replicas with the id " + text + ": ");
  P2P_ASSIGN(const replica::LinkedRequest* const request, request_with_id(*listing, text));
  if (request == nullptr) return none;

  const auto content = id_of_hex<ContentId>(request->content);
  if (!content)
    return usage_error(text, " is the id of a URL or an image, which has no link; use its name, ",
                       request->name);
  return std::optional(link_in_cluster(*content, request->link, agent));
}

Result<Link> link_or_content(const std::string& text, const NetworkOptions& options) {
  auto link = link_or_stored(text, options.agent);
  if (link || !looks_like_id(text) || link.error().code != ErrorCode::kMalformed) return link;

  std::optional<client::Client> agent;
  if (auto found = require_agent(options.agent)) agent = *std::move(found);
  P2P_ASSIGN(const auto requested, link_of_request(text, options, agent));
  return requested ? *requested : link;
}

Result<agent::ClusterListing> read_hosts(agent::HostsRequest query, const NetworkOptions& options,
                                         const std::optional<client::Client>& agent) {
  P2P_TRY(check_can_replicate(options, agent));
  query.trackers = with_tracker_ports(options.trackers);
  return run_listing(query, replica::hosts_service, options, agent, {});
}

Result<replica::SpaceListing> list_space(const NetworkOptions& options,
                                         const std::optional<client::Client>& agent,
                                         const std::vector<HostPort>& members) {
  return run_listing<replica::SpaceListing>(
      agent::HostsRequest{with_tracker_ports(options.trackers), true}, replica::hosts_service,
      options, agent, members);
}

Result<agent::PruneResult> prune_versions(
    const std::function<Result<nlohmann::json>(const OnReplicaEvent&)>& run,
    const std::string& achieved, const char* noun, nlohmann::json& done) {
  nlohmann::json& withdrawn = done["withdrawn"] = nlohmann::json::array();
  const auto pruned = run([&](const nlohmann::json& event) {
    const auto version = event.get<agent::PrunedVersion>();
    withdrawn.push_back(version.content.empty() ? version.name : version.content);
    if (version.content.empty()) return net::log_info("withdrew ", version.name);
    net::log_info("withdrew ", version.name, " of ", local_time_text(version.requested), " (",
                  version.content.substr(0, kRequestIdDigits),
                  "); its link works only while some host still has a copy");
  });
  if (pruned) return client::decode_response<agent::PruneResult>(pruned);

  const Error& why = pruned.error();
  done["keep_problem"] = why.message;
  return why.reworded(achieved, ", but --keep has stopped after withdrawing ",
                      counted(withdrawn.size(), noun), ": ", why.message,
                      ". Run the same command again to withdraw the rest");
}

bool is_on_command_line(const std::string& flag) {
  const std::string origin = origin_of(flag);
  if (!origin.empty() && origin != flag)
    net::log_warn("ignoring ", origin, ": ", flag, " counts only on the command line");
  return origin == flag;
}

void CopiesProgress::on_progress(const nlohmann::json& event) {
  if (agent::name_of_event(event) == "waiting")
    return net::log_info(event.at("message").get<std::string>());
  if (json_) return print_json_event(agent::event_of("copies", event));
  const auto row = event.get<agent::RequestRow>();
  const std::string text = copies_text(row) + (row.reason.empty() ? "" : "; " + row.reason);
  if (line_.enabled()) return line_.draw(text);
  if (net::Loop::now() < next_log_) return;
  next_log_ = net::Loop::now() + kCopiesLogInterval;
  net::log_info(text);
}

void CopiesProgress::on_done(const nlohmann::json& event) {
  line_.wipe();
  if (json_) return print_json_event(event);
  const auto result = event.get<agent::ReplicateResult>();
  if (result.state == "withdrawn") return log_withdrawal(result);

  const bool is_complete = result.complete >= result.wanted;
  net::log_info(copies_text(result),
                is_complete ? "" : " so far; replication continues, see `p2p replicas`");
  // The count alone would hide the agents that `all` leaves out.
  if (is_complete && result.all && !result.reason.empty())
    net::log_warn(result.name, ": ", result.reason);
  warn_of_down_hosts(result);
}

}  // namespace p2p::cli
