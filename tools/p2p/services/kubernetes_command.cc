// p2p kubernetes: the command of the Helm chart's containers. Its arguments belong to the chart of
// the same version, and are no interface for users.
#include <sys/stat.h>

#include "base/exit_code.h"
#include "kube/loop.h"
#include "kube/objects.h"
#include "tools/p2p/commands.h"

namespace p2p::cli {
namespace {

struct KubernetesOptions {
  std::string role, settings;
  std::vector<std::string> arguments;
};

Result<int> run_kubernetes(const KubernetesOptions& options) {
  const std::map<std::string, kube::MakeRole> roles = {{"controller", kube::controller_role},
                                                       {"uninstall", kube::uninstall_role},
                                                       {"prepare", kube::prepare_role},
                                                       {"node", kube::node_role},
                                                       {"pre-stop", kube::pre_stop_role},
                                                       {"containerd", kube::containerd_role},
                                                       {"model", kube::model_role}};
  const auto role = roles.find(options.role);
  const auto settings = kube::parse_json(options.settings);
  if (role == roles.end() || !settings)
    return usage_error("invalid role or settings; use the chart of this version");
  umask(022);  // pods of any user read the models
  P2P_TRY(kube::run_role(role->second, *settings, options.arguments));
  return kOk;
}

}  // namespace

void add_kubernetes(CommandSpec& app, Run& run) {
  const auto [command, options] =
      add_command(app, run, "kubernetes", run_kubernetes, "One container's part of the Helm chart");
  command->hidden();
  add_option(*command, "ROLE", options->role, "The container's job")->required();
  add_option(*command, "SETTINGS", options->settings, "A JSON object")->required();
  add_option(*command, "ARGUMENT", options->arguments, "After --, for the command that it runs");
}

}  // namespace p2p::cli
