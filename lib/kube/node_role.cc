// The roles in an agent's pod.
#include "absl/strings/str_split.h"
#include "agent/replica_responses.h"
#include "base/json.h"
#include "kube/api.h"
#include "kube/model_folder.h"
#include "net/log.h"
#include "net/loop.h"
#include "origin/environment.h"
#include "os/atomic_file.h"
#include "os/remove_tree.h"
#include "os/state_file.h"

namespace p2p::kube {
namespace {

constexpr Duration kNodeInterval = std::chrono::seconds(2);
constexpr Duration kCollectInterval = std::chrono::seconds(10);
// On a new node, kube-proxy may not be running yet.
constexpr Duration kFirstZoneTimeout = std::chrono::seconds(30);

struct NodeSettings {
  std::string credentials;      // empty if the pod may not read its node
  std::string pod_credentials;  // empty if the running images are not reported
  std::string root, socket, proc;
  std::string models;              // a file with their names
  std::string zone_label, config;  // `config` is the agent's file
  bool follows_zone = false;       // false if a flag or a variable overrides that file
  Duration drain_timeout{};        // 0: no drain
  std::vector<std::string> certificates;
  std::string bundle;
  friend void json_fields(auto& f, NodeSettings& r) {
    P2P_KEYS(kOptional, credentials, pod_credentials, root, socket, proc, models, zone_label,
             config, follows_zone, drain_timeout, certificates, bundle);
  }
};

std::string own_node_name() { return origin::first_variable({"NODE_NAME"}); }

// Nothing if the node was deleted.
Result<std::optional<Node>> read_own_node(const NodeSettings& settings,
                                          const std::stop_token& stop) {
  Attempt attempt{stop, kRequestTimeout};
  const auto found = Api(settings.credentials).get("/api/v1/nodes/" + own_node_name(), attempt);
  if (!found) return found.error().prefixed("cannot read the node " + own_node_name() + ": ");
  return *found ? std::optional(Node::of(**found)) : std::nullopt;
}

std::string zone_of(const Node& node, const NodeSettings& settings) {
  const auto label = node.labels.find(settings.zone_label);
  return label == node.labels.end() ? "" : label->second;
}

Status write_zone(const NodeSettings& settings, const std::string& zone) {
  const std::string line = zone.empty() ? "" : "zone = " + json_line(zone) + "\n";
  return write_file_atomically(settings.config, "[agent]\n" + line, {.mode = 0644});
}

// Starts or undoes the drain, and does not wait for it.
Status steer_drain(const NodeSettings& settings, const client::Client& agent, bool is_leaving) {
  // Version 0.3.0 has the same file.
  const std::filesystem::path marker = settings.root + "/state/drained-by-hook";
  P2P_ASSIGN(const bool is_ours, path_exists(marker));
  if (!is_leaving && !is_ours) return {};
  P2P_ASSIGN(const auto status, agent.ask_for<agent::HolderStatus>(agent::HolderStatusRequest()));
  const DrainStep step = plan_drain(is_leaving, status.draining, is_ours);
  if (step == DrainStep::kUndo) {
    P2P_TRY(agent.ask(agent::DrainRequest{.undo = true}));
    net::log_info("the node is back in service, and takes replicas again");
    return remove_tree(marker);
  }
  if (step == DrainStep::kNone) return {};
  // A full disk must not prevent the drain.
  std::error_code ignored;
  std::filesystem::create_directories(marker.parent_path(), ignored);
  const Status marked = write_file_atomically(marker, "");
  net::log_info("the node is leaving; moving its replicas to other nodes");
  // The drain outlasts the request, and the next pass sees whether it has started.
  (void)agent.ask(agent::DrainRequest{.timeout = std::chrono::milliseconds(1)});
  return marked;
}

// The agent starts even if the node cannot be read.
class Prepare : public Role {
 public:
  explicit Prepare(const RoleContext& context) : settings_(context.settings), stop_(context.stop) {}

  Pass reconcile(Time now) override {
    Pass pass{.pause = kNodeInterval, .is_last = true};
    pass.add(join_certificates());
    if (settings_.zone_label.empty()) return pass;
    const auto node = read_own_node(settings_, stop_);
    if (node && *node) {
      pass.add(write_zone(settings_, zone_of(**node, settings_)));
    } else if (!may_exist(settings_.config)) {
      net::log_warn(node ? "this node does not exist" : node.error().message);
      pass.is_last = now >= deadline_;
      if (pass.is_last) pass.add(write_zone(settings_, ""));
    }
    return pass;
  }

 private:
  // SSL_CERT_FILE replaces the image's roots, so it needs them all in one file.
  Status join_certificates() const {
    std::string bundle;
    for (const std::string& path : settings_.certificates)
      if (const auto text = read_state_file(path, origin::kMaxSettingsBytes); text && *text)
        bundle += **text + "\n";
    return write_file_atomically(settings_.bundle, bundle, {.mode = 0644});
  }

  const NodeSettings settings_;
  const std::stop_token stop_;
  const Time deadline_ = net::Loop::now() + kFirstZoneTimeout;
};

class PreStop : public Role {
 public:
  explicit PreStop(const RoleContext& context) : settings_(context.settings), stop_(context.stop) {}

  Pass reconcile(Time /*now*/) override {
    Pass pass{.is_last = true};
    if (const auto agent = client::Client::at(settings_.socket)) pass.add(drain(*agent));
    return pass;
  }

 private:
  // The node's loop gets SIGTERM at the same time, and may not have started the drain.
  Status drain(const client::Client& agent) const {
    P2P_ASSIGN(const auto node, read_own_node(settings_, stop_));
    if (node && !node->is_leaving) return {};
    const Status started = steer_drain(settings_, agent, true);
    P2P_TRY(agent.ask(agent::DrainRequest{.timeout = settings_.drain_timeout}));
    return started;
  }

  const NodeSettings settings_;
  const std::stop_token stop_;
};

// Tells the agent which images the pods of this node run.
class ImageReporter {
 public:
  ImageReporter(const std::string& credentials, Wakeup& wakeup)
      : api_(credentials),
        pods_(api_, "/api/v1/pods", "fieldSelector=spec.nodeName%3D" + own_node_name(), wakeup,
              ListFrom::kCache) {}

  void on_node(const Node& node) { plan_.on_disk_pressure(node.has_disk_pressure); }
  void on_agent_lost() { plan_.on_agent_lost(); }

  Status report(const client::Client& agent, Time now) {
    Status watched = follow_pods();
    if (const auto request = plan_.next(now)) {
      if (const auto response = agent.ask(*request); !response) {
        plan_.on_agent_lost();
        return response.error().prefixed("cannot report the running images to the agent: ");
      }
    }
    return watched;
  }

 private:
  // Only a missing permission needs an operator, so an outage is logged and leaves the pod Ready.
  Status follow_pods() {
    const auto pods = pods_.objects();
    const bool was_watching = std::exchange(is_watching_, bool(pods));
    if (pods) {
      plan_.on_pods(**pods);
      return {};
    }
    if (pods.error().code == ErrorCode::kRefused) return pods.error();
    if (was_watching) net::log_warn(pods.error().message + "; keeping the last known images");
    return {};
  }

  Api api_;
  Watch<PodImages> pods_;
  RunningImagesPlan plan_;
  bool is_watching_ = true;
};

class NodeLoop : public Role {
 public:
  explicit NodeLoop(const RoleContext& context)
      : settings_(context.settings), api_(settings_.credentials), folder_(settings_.root) {
    if (!settings_.credentials.empty())
      node_.emplace(api_, "/api/v1/nodes", "fieldSelector=metadata.name%3D" + own_node_name(),
                    context.wakeup);
    if (!settings_.pod_credentials.empty())
      images_.emplace(settings_.pod_credentials, context.wakeup);
  }

  Pass reconcile(Time now) override {
    // Only a new pod runs the init container that gives the folder to our user.
    if (folder_.is_root_deleted())
      return {{"store.path was deleted on this node; delete this pod"}, kNodeInterval};
    Pass pass{.pause = kNodeInterval};
    // The agent's container has probes of its own.
    const auto agent = client::Client::at(settings_.socket);
    if (!agent || agent->status().stopping) {
      if (images_) images_->on_agent_lost();
      return {.pause = kNodeInterval / 4};
    }
    if (images_) pass.add(report_images(*agent, now));
    pass.add(follow_node(*agent));
    if (now >= collect_at_) {
      collected_ = collect(*agent, now);
      collect_at_ = now + kCollectInterval;
    }
    pass.add(collected_);
    return pass;
  }

 private:
  Status report_images(const client::Client& agent, Time now) {
    // follow_node() reports a failure of this watch.
    if (node_)
      if (const auto nodes = node_->objects(); nodes && !(*nodes)->empty())
        images_->on_node((*nodes)->begin()->second);
    return images_->report(agent, now);
  }

  Status follow_node(const client::Client& agent) {
    if (!node_) return steer_drain(settings_, agent, false);
    P2P_ASSIGN(const auto nodes, node_->objects());
    const Node* node = nodes->empty() ? nullptr : &nodes->begin()->second;
    const bool is_leaving = node == nullptr || node->is_leaving;
    P2P_TRY(
        steer_drain(settings_, agent, is_leaving && settings_.drain_timeout > Duration::zero()));
    if (node == nullptr || !settings_.follows_zone) return {};
    const std::string zone = zone_of(*node, settings_);
    if (zone == agent.status().zone) {
      restarted_for_.reset();
      return {};
    }
    if (restarted_for_ == zone)
      return io_error("the node's zone is '", zone, "', but the agent has started with '",
                      agent.status().zone, "'");
    // An agent cannot change its zone while it runs. The kubelet starts it again.
    net::log_info("the node's zone is now '" + zone + "'; restarting the agent");
    P2P_TRY(write_zone(settings_, zone));
    P2P_TRY(agent.ask(agent::StopRequest()));
    restarted_for_ = zone;
    return {};
  }

  Status collect(const client::Client& agent, Time now) {
    if (!folder_.exists()) return {};
    std::optional<std::set<std::string>> listed;
    if (const auto text = read_state_file(settings_.models, origin::kMaxSettingsBytes);
        text && *text)
      listed = std::set<std::string>(absl::StrSplit(**text, ','));
    {
      P2P_ASSIGN(const Fd lock, folder_.lock());
      P2P_ASSIGN(ModelInventory inventory, folder_.inventory());
      for (const std::string& model : collector_.expired_models(inventory, listed, now)) {
        P2P_TRY(folder_.remove_model(model));
        inventory.models.erase(model);
      }
      P2P_ASSIGN(const auto unused,
                 unmounted(Collector::unlinked_versions(inventory), settings_.proc));
      for (const std::string& version : collector_.expired_versions(unused, now))
        P2P_TRY(folder_.remove_version(version, agent));
    }
    return folder_.empty_trash();
  }

  const NodeSettings settings_;
  Api api_;
  std::optional<Watch<Node>> node_;
  std::optional<ImageReporter> images_;
  std::optional<std::string> restarted_for_;
  const ModelFolder folder_;
  Collector collector_;
  Status collected_;
  Time collect_at_ = Time::min();
};

}  // namespace

const MakeRole prepare_role = make_role<Prepare>;
const MakeRole node_role = make_role<NodeLoop>;
const MakeRole pre_stop_role = make_role<PreStop>;

}  // namespace p2p::kube
