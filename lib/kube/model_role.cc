#include <future>

#include "base/redact.h"
#include "client/store_client.h"
#include "crypto/sha256.h"
#include "kube/loop.h"
#include "kube/model_folder.h"
#include "kube/objects.h"
#include "kube/own_command.h"
#include "net/log.h"
#include "net/loop.h"
#include "origin/environment.h"
#include "origin/url.h"
#include "os/remove_tree.h"

namespace p2p::kube {
namespace {

constexpr Duration kFileCheckInterval = std::chrono::seconds(1);
// For a model with very many files, the pause is this many times as long as a check.
constexpr int kFileCheckPauseRatio = 50;
constexpr Duration kPinCheckInterval = std::chrono::seconds(10);
// Without a peer for this long, a repair falls back to the source.
constexpr double kRepairTimeoutSeconds = 5;

struct ModelSettings {
  std::string name, root, socket;
  Duration refresh{};
  bool refreshes_prefix = false;
  std::string secret;           // the folder where it is mounted, if the model has one
  std::set<std::string> fixed;  // variables that the Secret cannot override
  friend void json_fields(auto& f, ModelSettings& r) {
    P2P_KEYS(kRequired, name, root, socket, refresh);
    P2P_KEYS(kOptional, refreshes_prefix, secret, fixed);
  }
};

// The format is that of `sha256sum` in version 0.3.0, so an upgraded pod is Ready without its
// origin.
std::string hash_of_source(const std::string& source, const std::vector<std::string>& flags) {
  std::string lines = source + "\n";
  for (const std::string& flag : flags) lines += flag + "\n";
  return sha256_of(bytes_of(lines)).hex() + "  -\n";
}

// A bucket's prefix may be half uploaded at any time. Other sources change in one step.
ModelPlan plan_for(const std::string& source, const ModelSettings& settings) {
  const auto bucket = origin::parse_bucket_url(source);
  return ModelPlan(settings.refresh, settings.refreshes_prefix || !bucket || !bucket->is_prefix());
}

// A job runs on a thread of its own, so that the files are also checked during a long download.
class Model : public Role {
 public:
  explicit Model(const RoleContext& context)
      : settings_(context.settings),
        flags_(context.arguments),
        source_(origin::first_variable({"P2P_LINK"})),
        wakeup_(context.wakeup),
        stop_(context.stop),
        folder_(settings_.root),
        plan_(plan_for(source_, settings_)) {}

  Pass reconcile(Time now) override {
    if (folder_.is_root_deleted())
      return {{"store.path was deleted on this node; restarting, to mount it again"}, {}, true};
    if (job_.valid() && job_.wait_for(Duration::zero()) == std::future_status::ready) {
      const Status result = job_.get();
      if (!result) net::log_warn(redact_secrets(result.error().message));
      has_failed_ = !result;
      plan_.on_job_ended(result, now);
    }
    Pass pass{.pause = kFileCheckInterval};
    if (!job_.valid() && !settings_.secret.empty()) pass.add(follow_secret());
    pass.add(check(now, pass));
    return pass;
  }

 private:
  // The environment has the Secret as of the container's start, so later changes override it. They
  // are tried at once. No job may be running.
  Status follow_secret() {
    P2P_ASSIGN(Variables entries, read_secret(settings_.secret));
    if (!secret_) secret_ = entries;
    for (const auto& [name, value] : *secret_) entries.try_emplace(name);  // empty counts as unset
    for (const auto& [name, value] : entries) {
      if (settings_.fixed.contains(name) || (*secret_)[name] == value) continue;
      rotated_[name] = (*secret_)[name] = value;
      if (name == "P2P_LINK") source_ = value;
      plan_ = plan_for(source_, settings_);
    }
    return {};
  }

  Status check(Time now, Pass& pass) {
    P2P_ASSIGN(const Fd lock, folder_.lock());
    P2P_ASSIGN(hold_, folder_.hold(settings_.name));  // the file may have been deleted
    // On a full disk this fails, which must not prevent the retry.
    Result<Fd> mark = has_failed_ ? folder_.mark_failing(settings_.name) : Fd();
    mark ? void(failing_ = *std::move(mark)) : pass.add(mark.error());
    const Time start = net::Loop::now();
    P2P_ASSIGN(ModelState state, folder_.state_of(settings_.name, hash_of_source(source_, flags_)));
    pass.pause = std::max(pass.pause, kFileCheckPauseRatio * (net::Loop::now() - start));
    if (now >= pin_check_at_ && !job_.valid()) {
      pin_check_at_ = now + kPinCheckInterval;
      const auto agent = client::Client::at(settings_.socket);
      const Result<bool> has_pin = agent ? is_pinned(*agent, state.version) : true;
      state.lacks_pin = has_pin && !*has_pin;
    }
    const ModelStep step = plan_.next(state, now);
    if (!step.problem.empty()) pass.problems.push_back(step.problem);
    if (step.withdraws) pass.add(folder_.withdraw(settings_.name, state.version));
    if (!step.job) return {};
    std::packaged_task<Status()> task(std::bind_front(&Model::run, this, *step.job));
    job_ = task.get_future();
    worker_ = std::jthread([this, task = std::move(task)]() mutable {
      task();
      wakeup_.notify();
    });
    return {};
  }

  Status run(const ModelJob& job) const {
    P2P_ASSIGN(const client::Client agent, client::Client::at(settings_.socket));
    if (!job.repair.empty()) {
      const auto verified = client::verify_stored(agent, job.repair, kRepairTimeoutSeconds);
      // A version without a stamp has no other evidence.
      if (verified ? verified->repaired : verified.error().code == ErrorCode::kCorrupt) {
        P2P_ASSIGN(const Fd lock, folder_.lock());
        P2P_TRY(folder_.withdraw(settings_.name, job.repair));
      }
      if (verified) return install(job.repair, "", agent);
      net::log_warn("cannot repair the model from peers: " + verified.error().message);
    }
    std::vector<std::string> words = {"fetch", "--store-only"};
    words.insert(words.end(), flags_.begin(), flags_.end());
    P2P_ASSIGN(const nlohmann::json done, fetch(std::move(words)));
    if (job.keeps_version && text_at(done, "id") != job.repair)
      return io_error(
          "the agent has lost its copy, and the prefix has changed since; keeping the installed "
          "version. To follow the prefix, set refreshSeconds");
    return install(text_at(done, "id"), hash_of_source(source_, flags_), agent);
  }

  Result<nlohmann::json> fetch(std::vector<std::string> words) const {
    P2P_ASSIGN(nlohmann::json last, run_own_command(std::move(words), stop_, rotated_));
    if (text_at(last, "event") == "done") return last;
    const std::string reason = text_at(last, "message");
    return io_error(reason.empty() ? "p2p fetch was killed" : reason);
  }

  Status install(const std::string& version, const std::string& source_hash,
                 const client::Client& agent) const {
    {
      P2P_ASSIGN(const Fd lock, folder_.lock());
      P2P_ASSIGN(const Integrity integrity, folder_.integrity_of(version));
      if (integrity == Integrity::kIntact)
        return folder_.publish(settings_.name, version, source_hash, agent);
    }
    P2P_TRY(stage(version));
    P2P_ASSIGN(const Fd lock, folder_.lock());
    P2P_TRY(folder_.install(settings_.name, version));
    return folder_.publish(settings_.name, version, source_hash, agent);
  }

  // Verifies every byte that it links.
  Status stage(const std::string& version) const {
    const std::filesystem::path staging = folder_.staging(settings_.name),
                                files = staging / "model";
    P2P_TRY(remove_tree(staging));
    P2P_ASSIGN(const nlohmann::json stored, fetch({"fetch", version, "--store-only"}));
    // A single file gets a folder around it.
    const bool is_folder = field_at(stored, "folder") == true;
    std::error_code error;
    std::filesystem::create_directories(is_folder ? staging : files, error);
    if (error) return system_error("create", staging, error.value());
    P2P_TRY(
        fetch({"fetch", version, "--copy", "link", "--output", is_folder ? files : files / ""}));
    return folder_.open_staged(settings_.name, version);
  }

  const ModelSettings settings_;
  const std::vector<std::string> flags_;
  std::string source_;
  std::optional<Variables> secret_;
  Variables rotated_;
  Wakeup& wakeup_;
  const std::stop_token stop_;
  const ModelFolder folder_;
  ModelPlan plan_;
  Fd hold_, failing_;
  bool has_failed_ = false;
  Time pin_check_at_ = Time::min();
  std::future<Status> job_;
  std::jthread worker_;
};

}  // namespace

const MakeRole model_role = make_role<Model>;

}  // namespace p2p::kube
