// The roles that act on the whole cluster.
#include "absl/strings/str_cat.h"
#include "kube/api.h"
#include "net/log.h"
#include "net/loop.h"

namespace p2p::kube {
namespace {

// Claims and the chart's objects are polled, since their names are all that RBAC has to allow.
constexpr Duration kPollInterval = std::chrono::seconds(3);
// With many claims the interval grows by this much for each.
constexpr Duration kPollTimePerClaim = std::chrono::milliseconds(200);

struct ControllerSettings {
  std::string credentials, pods, startup_taint;  // `pods` is the path of that collection
  bool edits_nodes = false;
  std::vector<ModelVolume> models;
  std::vector<ChartObject> objects;
  friend void json_fields(auto& f, ControllerSettings& r) {
    P2P_KEYS(kRequired, credentials, pods, startup_taint, edits_nodes, models, objects);
  }
};

// Returns whether the plan had changes, and none has failed.
bool carry_out(const Plan& plan, Api& api, Pass& pass, const std::stop_token& stop) {
  pass.problems.insert(pass.problems.end(), plan.problems.begin(), plan.problems.end());
  for (const Change& change : plan.changes) {
    const Result<bool> applied = api.apply(change, stop);
    if (applied && *applied) net::log_info("done: " + change.what);
    if (applied) continue;
    pass.add(applied.error().prefixed("cannot " + change.what + ": "));
    // One node that is refused must not hold up the others, but a server that is down does.
    if (applied.error().code == ErrorCode::kUnreachable) break;
  }
  return !plan.changes.empty() && pass.problems.empty();
}

class NodeEditor {
 public:
  NodeEditor(Api& api, const std::string& pods, Wakeup& wakeup)
      : api_(api),
        nodes_(api, "/api/v1/nodes", "", wakeup),
        pods_(api, pods, "labelSelector=app.kubernetes.io/part-of%3Dp2p", wakeup) {}

  // Returns whether the nodes were as wanted.
  Result<bool> edit(const std::vector<ModelVolume>& models, const std::string& taint, Pass& pass,
                    const std::stop_token& stop) {
    P2P_ASSIGN(const auto nodes, nodes_.objects());
    P2P_ASSIGN(const auto pods, pods_.objects());
    const Plan plan = plan_nodes(models, taint, *nodes, *pods);
    carry_out(plan, api_, pass, stop);
    return plan.changes.empty();
  }

 private:
  Api& api_;
  Watch<Node> nodes_;
  Watch<Pod> pods_;
};

class Controller : public Role {
 public:
  explicit Controller(const RoleContext& context)
      : settings_(context.settings), stop_(context.stop), api_(settings_.credentials) {
    if (settings_.edits_nodes) nodes_.emplace(api_, settings_.pods, context.wakeup);
  }

  Pass reconcile(Time now) override {
    Pass pass;
    if (nodes_)
      if (const auto edited = nodes_->edit(settings_.models, settings_.startup_taint, pass, stop_);
          !edited)
        pass.add(edited.error());
    if (now >= poll_at_) poll();
    pass.problems.insert(pass.problems.begin(), polled_.problems.begin(), polled_.problems.end());
    pass.pause = poll_at_ - net::Loop::now();
    return pass;
  }

 private:
  void poll() {
    polled_ = {.pause = kPollInterval};
    polled_.add(check_objects());
    for (const ModelVolume& model : settings_.models)
      for (const std::string& space : model.namespaces) {
        polled_.add(reconcile_claim({model, space}));
        polled_.pause += kPollTimePerClaim;
      }
    poll_at_ = net::Loop::now() + polled_.pause;
  }

  Status check_objects() {
    for (const ChartObject& wanted : settings_.objects) {
      const Result<Observed> object = api_.get(wanted.path, stop_);
      if (!object) return object.error().prefixed("cannot read " + wanted.title + ": ");
      if (const std::string problem = check_chart_object(wanted, *object); !problem.empty())
        polled_.problems.push_back(problem);
    }
    return {};
  }

  // Takes all steps at once, so that the claim is unusable only briefly.
  Status reconcile_claim(const ClaimPlace& place) {
    constexpr int kMostSteps = 8;  // five replace both objects; the rest allows for conflicts
    for (int step = 0; step < kMostSteps; ++step) {
      P2P_ASSIGN(const Observed claim, api_.get(place.claim_path(), stop_));
      P2P_ASSIGN(const Observed volume, api_.get(place.volume_path(), stop_));
      Plan plan = plan_claim(place, claim, volume);
      for (Change& change : plan.changes) {
        if (change.kind != Change::Kind::kCreate) continue;
        P2P_ASSIGN(const Observed owner, api_.get(place.owner_path(), stop_));
        if (!owner)
          return Error{ErrorCode::kIo,
                       check_chart_object({"ClusterRole " + place.volume_name(), ""}, {})};
        set_owner(change.body, *owner);
      }
      Pass own;
      if (carry_out(plan, api_, own, stop_)) continue;
      return own.problems.empty() ? Status() : Error{ErrorCode::kIo, own.problems.front()};
    }
    return Error{ErrorCode::kIo,
                 "another controller or a webhook keeps changing " + place.volume_name()};
  }

  const ControllerSettings settings_;
  const std::stop_token stop_;
  Api api_;
  std::optional<NodeEditor> nodes_;
  Pass polled_;
  Time poll_at_ = Time::min();
};

struct UninstallSettings {
  std::string credentials, pods;
  std::string cleanup;  // the path of that DaemonSet, if there is one
  bool edits_nodes = false;
  Duration timeout{};
  friend void json_fields(auto& f, UninstallSettings& r) {
    P2P_KEYS(kRequired, credentials, pods, cleanup, edits_nodes, timeout);
  }
};

// A node that is down is reported, and does not block the uninstall.
class Uninstall : public Role {
 public:
  explicit Uninstall(const RoleContext& context)
      : settings_(context.settings),
        stop_(context.stop),
        api_(settings_.credentials),
        deadline_(net::Loop::now() + settings_.timeout) {
    if (settings_.edits_nodes) nodes_.emplace(api_, settings_.pods, context.wakeup);
  }

  Pass reconcile(Time now) override {
    Pass pass;
    const Result<bool> unlabelled = nodes_ ? nodes_->edit({}, "", pass, stop_) : true;
    const bool has_labels = !unlabelled || !*unlabelled, is_restored = has_cleaned_up();
    if ((has_labels || !is_restored) && now < deadline_) return {.pause = std::chrono::seconds(2)};
    if (has_labels) std::puts("WARNING: some nodes may still have labels p2p-model/NAME.");
    is_restored ? void(std::puts("all nodes are restored")) : print_unrestored();
    return {.is_last = true};
  }

 private:
  bool has_cleaned_up() {
    if (settings_.cleanup.empty()) return true;
    const auto found = api_.get(settings_.cleanup, stop_);
    if (!found || !*found) return false;
    const nlohmann::json& status = field_at(**found, "status");
    return status.contains("observedGeneration") &&
           field_at(status, "numberReady") == field_at(status, "desiredNumberScheduled");
  }

  void print_unrestored() {
    std::puts(absl::StrCat("WARNING: these nodes were not restored within ",
                           to_seconds(settings_.timeout),
                           " s. Their pulls still work, and go to the registries.")
                  .c_str());
    const auto pods =
        api_.get(settings_.pods + "?labelSelector=app.kubernetes.io/name%3Dp2p-cleanup", stop_);
    if (!pods || !*pods) return void(std::puts("(their names cannot be read)"));
    for (const nlohmann::json& item : field_at(**pods, "items"))
      if (const Pod pod = Pod::of(item); !pod.is_ready) std::puts(pod.node.c_str());
  }

  const UninstallSettings settings_;
  const std::stop_token stop_;
  Api api_;
  const Time deadline_;
  std::optional<NodeEditor> nodes_;
};

}  // namespace

std::unique_ptr<Role> controller_role(const RoleContext& context) {
  return std::make_unique<Controller>(context);
}

std::unique_ptr<Role> uninstall_role(const RoleContext& context) {
  return std::make_unique<Uninstall>(context);
}

}  // namespace p2p::kube
