// The roles that act on the whole cluster.
#include <future>

#include "absl/strings/str_cat.h"
#include "absl/time/clock.h"
#include "kube/api.h"
#include "kube/work_queue.h"
#include "net/log.h"
#include "net/loop.h"
#include "origin/document.h"

namespace p2p::kube {
namespace {

// Claims and the chart's objects are polled, since their names are all that RBAC has to allow.
constexpr Duration kPollInterval = std::chrono::seconds(3);
// With many claims the interval grows by this much for each.
constexpr Duration kPollTimePerClaim = std::chrono::milliseconds(200);
// Each agent is polled for its models' versions at this interval. In a large cluster the interval
// is longer, so that the polls are this far apart.
constexpr Duration kVersionInterval = std::chrono::seconds(10);
constexpr Duration kVersionPollSpacing = std::chrono::milliseconds(50);
// A warning stays in the report for several probes, so that it becomes an event.
constexpr Duration kWarningTime = std::chrono::seconds(30);

struct ControllerSettings {
  std::string credentials, pods, startup_taint;  // `pods` is the path of that collection
  Duration taint_timeout{};                      // 0: none
  bool edits_nodes = false;
  std::vector<ModelVolume> models;
  int metrics_port = 0;  // of the agents; 0: their models' versions are not read
  std::vector<ChartObject> objects;
  std::string cleanup;  // for an uninstall: the path of that DaemonSet, if there is one
  Duration timeout{};   // of an uninstall
  friend void json_fields(auto& f, ControllerSettings& r) {
    P2P_KEYS(kRequired, credentials, pods, edits_nodes);
    P2P_KEYS(kOptional, startup_taint, taint_timeout, models, metrics_port, objects, cleanup,
             timeout);
  }
};

// A pass only plans. Each job has a thread of its own, so that no request waits for another.
class Controller : public Role {
 public:
  explicit Controller(const RoleContext& context)
      : settings_(context.settings), stop_(context.stop), api_(settings_.credentials) {
    for (const ChartObject& object : settings_.objects)
      polls_[{Priority::kPoll, object.path}] = job(&Controller::check_object, object);
    for (const ModelVolume& model : settings_.models)
      for (const std::string& space : model.namespaces) {
        const ClaimPlace place{model, space};
        polls_[{Priority::kPoll, place.volume_name()}] = job(&Controller::reconcile_claim, place);
        poll_interval_ += kPollTimePerClaim;
      }
    if (!settings_.edits_nodes) return;
    nodes_.emplace(api_, "/api/v1/nodes", "", context.wakeup);
    pods_.emplace(api_, settings_.pods, "labelSelector=app.kubernetes.io/part-of%3Dp2p",
                  context.wakeup);
  }

  Pass reconcile(Time now) override {
    for (auto& [key, result] : running_)
      if (result.wait_for(Duration::zero()) == std::future_status::ready)
        queue_.on_ended(key, result.get(), now);
    std::erase_if(running_, [](const auto& each) { return !each.second.valid(); });
    Jobs wanted = polls_;
    Pass pass{.pause = std::chrono::seconds(1)};
    if (nodes_) pass.add(plan_nodes(wanted, pass));
    is_done_ = wanted.empty() && pass.problems.empty();
    for (const JobKey& key : queue_.next(wanted, now)) {
      running_[key] = std::async(std::launch::async, wanted.at(key));
      pass.pause = {};
    }
    const std::vector<std::string> problems = queue_.problems(wanted);
    pass.problems.insert(pass.problems.begin(), problems.begin(), problems.end());
    return pass;
  }

 protected:
  const ControllerSettings settings_;
  const std::stop_token stop_;
  Api api_;
  bool is_done_ = false;

 private:
  Jobs::mapped_type job(auto method, const auto& subject) {
    return [this, method, subject] {
      Attempt attempt{stop_};
      const Result<JobResult> result = (this->*method)(subject, attempt);
      return result ? *result : JobResult{result.error().message, attempt.retry_after, true};
    };
  }

  Status plan_nodes(Jobs& wanted, Pass& pass) {
    const auto add = [&](Priority priority, const Plan& plan) {
      for (const Change& change : plan.changes)
        wanted[{priority, change.path}] = job(&Controller::apply, change);
      pass.problems.insert(pass.problems.end(), plan.problems.begin(), plan.problems.end());
    };
    P2P_ASSIGN(const auto nodes, nodes_->objects());
    const auto pods = pods_->objects();
    const absl::Time overdue = settings_.taint_timeout > Duration::zero()
                                   ? absl::Now() - absl::FromChrono(settings_.taint_timeout)
                                   : absl::InfinitePast();
    add(Priority::kTaint, plan_taints(settings_.startup_taint, overdue, *nodes,
                                      pods ? pods->get() : nullptr, absl::Now()));
    if (!pods) return pods.error();
    const auto versions = poll_versions(**pods, wanted);
    add(Priority::kLabel, plan_labels(settings_.models, *nodes, **pods, absl::Now(), versions));
    return {};
  }

  // Adds the jobs that poll the agents, and returns their results so far, by node.
  std::map<std::string, ModelVersions> poll_versions(const std::map<std::string, Pod>& pods,
                                                     Jobs& wanted) {
    if (settings_.metrics_port == 0) return {};
    const auto polls = plan_version_polls(pods, settings_.metrics_port);
    const Duration interval =
        std::max<Duration>(kVersionInterval, std::ssize(polls) * kVersionPollSpacing);
    for (const auto& each : polls)
      wanted[{Priority::kVersionPoll, each.first}] = [this, each, interval] {
        poll_agent(each.first, each.second);
        return JobResult{.pause = interval};
      };

    const std::lock_guard lock(mutex_);
    std::erase_if(polled_, [&](const auto& each) { return !polls.contains(each.first); });
    std::map<std::string, ModelVersions> versions;
    for (const auto& [key, found] : polled_)
      versions[polls.at(key).node] = found.value_or(ModelVersions());
    return versions;
  }

  // An agent that runs and does not respond may install another version, so its node loses the
  // labels. A firewall can cause that, and must not make the controller unready.
  void poll_agent(const std::string& key, const VersionPoll& poll) {
    const Result<ModelVersions> found = read_versions(poll.url);
    const std::lock_guard lock(mutex_);
    const bool has_warned = polled_.contains(key) && !polled_.at(key);
    if (!found && !has_warned)
      net::log_warn("cannot read the versions of the models on the node " + poll.node + ": " +
                    found.error().message);
    polled_[key] = found ? std::optional(*found) : std::nullopt;
  }

  Result<ModelVersions> read_versions(const std::string& url) {
    P2P_ASSIGN(const origin::Document response,
               origin::get_document(agents_, {.url = url, .follows_redirects = false},
                                    kRequestTimeout, stop_));
    if (response.answer.status != 200)
      return io_error(url, " responded with ", response.answer.status);
    return parse_model_versions(response.body);
  }

  Result<JobResult> apply(const Change& change, Attempt& attempt) {
    const Result<bool> applied = api_.apply(change, attempt);
    if (!applied) return applied.error().prefixed("cannot " + change.what + ": ");
    if (*applied) net::log_info("done: " + change.what);
    if (!*applied || change.warning.empty()) return JobResult();
    net::log_warn(change.warning);  // the report has room for only a few
    return JobResult{change.warning, kWarningTime};
  }

  Result<JobResult> check_object(const ChartObject& wanted, Attempt& attempt) {
    const Result<Observed> object = api_.get(wanted.path, attempt);
    if (!object) return object.error().prefixed("cannot read " + wanted.title + ": ");
    return JobResult{check_chart_object(wanted, *object), poll_interval_};
  }

  // A namespace that is newer than the release lacks the chart's Role, so only a POST is allowed
  // there.
  Result<JobResult> apply_to_claim(Change change, Attempt& attempt) {
    Result<JobResult> result = apply(change, attempt);
    if (result || result.error().code != ErrorCode::kRefused) return result;

    if (change.kind != Change::Kind::kCreate)
      return result.error().prefixed("stop the claim's pods, or run helm upgrade or a sync: ");
    change.kind = Change::Kind::kPost;
    return apply(change, attempt);
  }

  // Takes all steps at once, so that the claim is unusable only briefly.
  Result<JobResult> reconcile_claim(const ClaimPlace& place, Attempt& attempt) {
    constexpr int kMostSteps = 8;  // five replace both objects; the rest allows for conflicts
    for (int step = 0; step < kMostSteps; ++step) {
      P2P_ASSIGN(const Observed claim, api_.get(place.claim_path(), attempt));
      P2P_ASSIGN(const Observed volume, api_.get(place.volume_path(), attempt));
      Plan plan = plan_claim(place, claim, volume);
      if (plan.changes.empty())
        return JobResult{plan.problems.empty() ? "" : plan.problems.front(), poll_interval_};
      Change& change = plan.changes.front();
      if (change.kind == Change::Kind::kCreate) {
        P2P_ASSIGN(const Observed owner, api_.get(place.owner_path(), attempt));
        if (!owner)
          return io_error(check_chart_object({"ClusterRole " + place.volume_name(), ""}, {}));
        set_owner(change.body, *owner);
      }
      const bool is_claim = change.path == place.claim_path();
      P2P_TRY(is_claim ? apply_to_claim(change, attempt) : apply(change, attempt));
    }
    return io_error("another controller or a webhook keeps changing " + place.volume_name());
  }

  std::optional<Watch<Node>> nodes_;
  std::optional<Watch<Pod>> pods_;
  Jobs polls_;
  Duration poll_interval_ = kPollInterval;
  origin::Client agents_{origin::ClientOptions{
      .connect_time = kRequestTimeout, .stall_time = kRequestTimeout, .uses_proxies = false}};
  std::mutex mutex_;                                            // for polled_
  std::map<std::string, std::optional<ModelVersions>> polled_;  // by poll; nothing if it has failed
  WorkQueue queue_;
  std::map<JobKey, std::future<JobResult>> running_;  // last, since its destructor awaits the jobs
};

// A controller without models removes their labels. A node that is down is reported, and does not
// block the uninstall.
class Uninstall : public Controller {
 public:
  using Controller::Controller;

  Pass reconcile(Time now) override {
    const Duration pause = Controller::reconcile(now).pause;
    const bool is_restored = has_cleaned_up();
    if ((!is_done_ || !is_restored) && now < deadline_) return {.pause = pause};
    if (!is_done_) std::puts("WARNING: some nodes may still have labels p2p-model/NAME.");
    is_restored ? void(std::puts("all nodes are restored")) : print_unrestored();
    return {.is_last = true};
  }

 private:
  bool has_cleaned_up() {
    if (settings_.cleanup.empty()) return true;
    const auto found = api_.get(settings_.cleanup, reads_);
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
        api_.get(settings_.pods + "?labelSelector=app.kubernetes.io/name%3Dp2p-cleanup", reads_);
    if (!pods || !*pods) return void(std::puts("(their names cannot be read)"));
    for (const nlohmann::json& item : field_at(**pods, "items"))
      if (const Pod pod = Pod::of(item); !pod.is_ready) std::puts(pod.node.c_str());
  }

  Attempt reads_{stop_, kRequestTimeout};
  const Time deadline_ = net::Loop::now() + settings_.timeout;
};

}  // namespace

const MakeRole controller_role = make_role<Controller>;
const MakeRole uninstall_role = make_role<Uninstall>;

}  // namespace p2p::kube
