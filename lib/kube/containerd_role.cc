#include <unistd.h>

#include "absl/strings/str_cat.h"
#include "client/client.h"
#include "kube/loop.h"
#include "kube/node_plan.h"
#include "kube/objects.h"
#include "kube/own_command.h"
#include "net/log.h"
#include "os/atomic_file.h"
#include "os/child_process.h"
#include "os/state_file.h"

namespace p2p::kube {
namespace {

// The setup is repeated because k3s and configuration management rewrite these files.
constexpr Duration kSetupInterval = std::chrono::seconds(30);
constexpr Duration kSetupRetry = std::chrono::seconds(2);

struct ContainerdSettings {
  std::string socket;
  std::string root, expected;  // a path below the root proves that the node has this layout
  std::string started;         // exists once the node pulls through the mirror
  bool restarts = false;
  friend void json_fields(auto& f, ContainerdSettings& r) {
    P2P_KEYS(kRequired, socket, root, expected, started, restarts);
  }
};

bool run_systemctl(const char* verb) {
  auto child = ChildProcess::start(
      {"nsenter", "--target", "1", "--mount", "--pid", "--", "systemctl", verb, "containerd"},
      {.silent = std::string_view(verb) == "is-active"});
  return child && child->wait() == 0;
}

class Containerd : public Role {
 public:
  explicit Containerd(const RoleContext& context)
      : settings_(context.settings), flags_(context.arguments), stop_(context.stop) {
    unlink(settings_.started.c_str());
  }

  Pass reconcile(Time now) override {
    if (now >= setup_at_) {
      setup_ = set_up();
      setup_at_ = now + (setup_ ? kSetupInterval : kSetupRetry);
    }
    Pass pass{.pause = kSetupRetry};
    pass.add(setup_ ? check_agent() : setup_);
    return pass;
  }

 private:
  Result<nlohmann::json> run_setup(std::vector<std::string> words) const {
    words.insert(words.begin(), {"images", "setup"});
    words.insert(words.end(), flags_.begin(), flags_.end());
    return run_own_command(std::move(words), stop_);
  }

  Status set_up() {
    if (restart_.is_rolled_back())
      return io_error(
          "containerd did not start with the new config.toml, which was rolled back; see "
          "journalctl -u containerd on the node");
    if (!may_exist(settings_.root + settings_.expected))
      return io_error(
          "the node has no ", settings_.expected,
          "; set containerd.distribution, containerd.configFile or containerd.hostsDir");
    P2P_ASSIGN(const nlohmann::json result, run_setup({"--prune", "--best-effort"}));
    for (const nlohmann::json& change : field_at(result, "changes"))
      net::log_info(text_at(change, "action") + " " + text_at(change, "path"));
    const bool needs_restart = field_at(result, "restart_needed") == true;
    switch (restart_.next(needs_restart,
                          needs_restart && settings_.restarts && run_systemctl("is-active"))) {
      case RestartPlan::Step::kRestart:
        restart();
        return set_up();
      case RestartPlan::Step::kAskOperator:
        return io_error(
            "containerd has to read its new config.toml; run systemctl restart containerd on the "
            "node");
      case RestartPlan::Step::kNone:
        break;
    }
    for (const nlohmann::json& runtime : field_at(result, "runtimes"))
      for (const nlohmann::json& note : field_at(runtime, "notes"))
        if (warned_.insert(note.get<std::string>()).second) net::log_info(note.get<std::string>());
    std::string reasons = text_at(result, "error") + text_at(result, "message");
    // A registry that the node's policy keeps from the mirror is still pulled from directly.
    for (const nlohmann::json& runtime : field_at(result, "runtimes"))
      for (const nlohmann::json& skipped : field_at(runtime, "skipped")) {
        const auto text = skipped.get<std::string>();
        if (field_at(runtime, "may_ignore_mirror") == true)
          absl::StrAppend(&reasons, reasons.empty() ? "" : "; ", text);
        else if (warned_.insert(text).second)
          net::log_warn(text);
      }
    return reasons.empty() ? Status() : io_error(reasons);
  }

  void restart() {
    net::log_info(
        "restarting containerd, which reads config.toml only when it starts; running containers "
        "are not affected");
    if (run_systemctl("restart")) return;
    restart_.on_rolled_back();
    if (const auto undone = run_setup({"--undo"}); !undone) net::log_error(undone.error().message);
    run_systemctl("restart");
  }

  Status check_agent() const {
    const auto agent = client::Client::at(settings_.socket);
    if (!agent) return io_error("the agent of this node does not respond; see its pod");
    if (!may_exist(settings_.started))
      P2P_TRY(write_file_atomically(settings_.started, "", {.sync = false}));
    for (const agent::ServiceRow& service : agent->status().services)
      if (service.kind == "tracker" && service.state == "up") return {};
    return io_error(
        "the agent of this node reaches no tracker, so it shares nothing; run p2p status in its "
        "pod");
  }

  const ContainerdSettings settings_;
  const std::vector<std::string> flags_;
  const std::stop_token stop_;
  RestartPlan restart_;
  std::set<std::string> warned_;
  Status setup_;
  Time setup_at_ = Time::min();
};

}  // namespace

const MakeRole containerd_role = make_role<Containerd>;

}  // namespace p2p::kube
