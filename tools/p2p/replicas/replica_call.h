// How commands run the ops of replica/request_service.h: in the agent, or in this process.
#pragma once

#include <functional>
#include <memory>
#include <nlohmann/json.hpp>
#include <optional>
#include <string>

#include "replica/request_service.h"
#include "replica/withdrawal_plan.h"
#include "tools/p2p/network_options.h"
#include "tools/p2p/progress_line.h"

namespace p2p::cli {

inline constexpr std::size_t kRequestIdDigits = 12;

struct CopiesOptions {
  std::string copies;  // a number or "all"; empty: not given
  double lifetime_seconds = 0, timeout_seconds = 0;
};
// The variables of these flags begin with P2P_ and the command's name, since P2P_COPIES or
// P2P_TIMEOUT may be meant for something else.
FlagSpec* add_copies_option(CommandSpec& command, CopiesOptions& options, std::string_view help);
void add_copies_time_options(CommandSpec& command, CopiesOptions& options);
// An order without its data.
replica::ReplicateOrder copies_order(const CopiesOptions& options);

// --tracker, --join, --cluster-key and those of the agent, for a command that only asks planners.
void add_planner_options(CommandSpec& command, NetworkOptions& options);

// Fails early where a request would: without a cluster key, a tracker or member, or at a grant
// port.
Status check_can_replicate(const NetworkOptions& options,
                           const std::optional<client::Client>& agent,
                           bool link_names_owners = false);

using OnReplicaEvent = std::function<void(const nlohmann::json&)>;

// Blocks until the op is done, or until Ctrl-C. Without an agent, `members` are joined in addition
// to those of --join.
Result<nlohmann::json> run_call(const client::StartCall& start, const NetworkOptions& options,
                                const std::optional<client::Client>& agent,
                                const std::vector<HostPort>& members,
                                const OnReplicaEvent& on_event);
// The same for an order. It adds the trackers of `options`, and joins the members of its link.
Result<nlohmann::json> run_order(replica::ReplicateOrder order, const NetworkOptions& options,
                                 const std::optional<client::Client>& agent,
                                 const OnReplicaEvent& on_event = nullptr);

// These three block as run_call() does, and add the trackers of `options`.
Result<agent::ClusterListing> list_requests(const NetworkOptions& options,
                                            const std::optional<client::Client>& agent,
                                            const std::vector<HostPort>& members = {});
Result<agent::ClusterListing> read_hosts(agent::HostsRequest query, const NetworkOptions& options,
                                         const std::optional<client::Client>& agent);
// The requests and the hosts.
Result<replica::SpaceListing> list_space(const NetworkOptions& options,
                                         const std::optional<client::Client>& agent,
                                         const std::vector<HostPort>& members);

// The link for an id that `p2p replicas` shows. Nothing if `text` is no such id, or names a content
// of the agent. Blocks.
Result<std::optional<Link>> link_of_request(const std::string& text, const NetworkOptions& options,
                                            const std::optional<client::Client>& agent);
// Reads a link, or finds that of a name or id in `p2p list`, or of an id in `p2p replicas`.
Result<Link> link_or_content(const std::string& text, const NetworkOptions& options);

// Shows the events of the op "replicate": on stdout as JSON, or else on stderr.
class CopiesProgress {
 public:
  explicit CopiesProgress(bool json) : json_(json) {}
  void on_progress(const nlohmann::json& event);
  void on_done(const nlohmann::json& event);

 private:
  const bool json_;
  ProgressLine line_;
  Time next_log_ = net::Loop::now() + std::chrono::seconds(2);
};

// Runs an order with `keep`, logs each withdrawal, and adds the results to the command's event
// `done`, also if it fails. For its error, `achieved` says what has succeeded before.
Result<agent::PruneResult> prune_versions(
    const std::function<Result<nlohmann::json>(const OnReplicaEvent&)>& run,
    const std::string& achieved, const char* noun, nlohmann::json& done);

// For a flag that ends the only copies of some data, and so must not come from a configuration
// file. Warns if it does.
bool is_on_command_line(const std::string& flag);

// Turns the value of a --for into seconds. Returns the error, if any.
std::string check_lifetime(std::string& text);

}  // namespace p2p::cli
