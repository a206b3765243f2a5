#include "tools/p2p/setup/store_setup.h"

#include <unistd.h>

#include <climits>

#include "base/exit_code.h"
#include "net/log.h"
#include "os/private_file.h"
#include "os/state_file.h"
#include "os/state_folder.h"
#include "replica/holder_service.h"
#include "tools/p2p/commands.h"
#include "tools/p2p/json_output.h"
#include "tools/p2p/service_store.h"
#include "tools/p2p/standard_streams.h"

namespace p2p::cli {
namespace {

namespace fs = std::filesystem;

struct SetStoreOptions {
  std::string folder;
  bool json = false;
};

fs::path default_store_of(const HostSetup& setup) {
  const auto state = state_folder();
  if (setup.has_services() || !state) return fs::path(kServiceStateFolder) / "store";
  return *state / "agent" / "store";
}

fs::path store_in_use(const HostSetup& setup, const ServiceConfig& agent) {
  if (const std::string store = agent.first("store"); !store.empty()) return store;
  return default_store_of(setup);
}

// Otherwise the cluster would list a host with a new store twice, once as down. A copy of the old
// store has the file already.
Status pass_on_identity(const HostSetup& setup, const fs::path& store) {
  P2P_ASSIGN(const ServiceConfig saved, read_service_config(setup.folder(), "agent"));
  fs::path before = store_in_use(setup, saved);
  // The configuration was edited by hand or by Ansible, and no longer names the old store.
  if (before == store && !is_store(store)) before = default_store_of(setup);

  const fs::path file = store / replica::kFirstPathName;
  if (before == store || !is_store(before) || may_exist(file)) return {};

  P2P_ASSIGN(const auto first, read_replaceable_file(before / replica::kFirstPathName, PATH_MAX));
  std::error_code ignored;  // the next step reports it
  fs::create_directories(store.parent_path(), ignored);
  P2P_TRY(make_folder(store, 0750));
  return setup.write(file, first.value_or(before), HostSetup::Readers::kAll);
}

// Returns whether anything has changed.
Result<bool> apply_store(HostSetup& setup, ServiceConfig& agent, const std::string& folder) {
  // Installers run this on every host, including those whose unit an operator has adapted.
  const std::string configured = agent.first("store");
  if (folder.empty() && setup.has_services() && works_without_drop_in(configured)) {
    if (!configured.empty()) P2P_TRY(pass_on_identity(setup, configured));
    return false;
  }

  P2P_TRY(setup.check_unit());
  P2P_TRY(choose_store(setup, agent, folder));

  P2P_TRY(setup.prepare());
  P2P_ASSIGN(const bool has_new_service, prepare_store(setup, agent));
  if (agent.is_changed())
    P2P_TRY(setup.write(setup.config_of("agent"), agent.text(), HostSetup::Readers::kAll));
  return has_new_service || agent.is_changed();
}

Result<int> set_store(const SetStoreOptions& options) {
  P2P_ASSIGN(HostSetup setup, HostSetup::find());
  const fs::path file = setup.config_of("agent");
  if (access(file.c_str(), F_OK) != 0) {
    P2P_TRY(setup.check_unit());
    return usage_error(Cause::kNotFound, "no agent is configured in ", setup.folder().string(),
                       "; run this with sudo, or pass --store to `p2p init` or `p2p join`");
  }
  P2P_ASSIGN(ServiceConfig agent, read_service_config(setup.folder(), "agent"));
  P2P_ASSIGN(const bool is_changed, apply_store(setup, agent, options.folder));

  const std::string store = store_in_use(setup, agent);
  if (options.json)
    print_json({{"store", store}, {"changed", is_changed}});
  else if (is_changed)
    print("the agent uses the store ", store, " from its next start\n");
  else
    print("nothing to change for the store ", store, "\n");
  return kOk;
}

}  // namespace

Status choose_store(const HostSetup& setup, ServiceConfig& agent, const std::string& folder) {
  if (folder.empty()) return {};

  // A symlink may lie in a folder that the service cannot enter.
  std::error_code failure;
  fs::path store = fs::absolute(folder, failure);
  if (!failure) store = fs::weakly_canonical(store, failure);
  if (failure) return system_error("find", folder, failure.value());
  if (!store.has_filename()) store = store.parent_path();
  if (setup.has_services()) P2P_TRY(check_service_can_use(store));
  P2P_TRY(check_can_become_store(store));

  const fs::path before = store_in_use(setup, agent);
  if (const Status set = agent.set("store", store); !set)
    return set.error().prefixed(setup.config_of("agent").string() + ": ");
  if (is_store(before) && !is_store(store) && !fs::is_empty(before / "contents", failure))
    net::log_warn("the new store is empty, and the contents, pins and replicas stay in ",
                  before.string(), "; `p2p set-store --help` shows how to move them");
  if (const std::string space = agent.first("replica-space"); !space.empty() && store != before)
    net::log_info("replica-space stays at ", space, "; you can change it in ",
                  setup.config_of("agent").string());
  return {};
}

Result<bool> prepare_store(const HostSetup& setup, const ServiceConfig& agent) {
  const std::string store = agent.first("store");
  if (!store.empty()) P2P_TRY(pass_on_identity(setup, store));

  if (!setup.has_services()) {
    // The user's agent creates its store itself.
    const bool is_writable =
        store.empty() || access(place_of_store(setup, agent).c_str(), W_OK) == 0;
    if (!is_writable) net::log_warn("this user cannot write to the store " + store);
    return false;
  }

  // An operator who has configured such a store may also have adapted the unit.
  if (const Status usable = check_service_can_use(store); !usable && !store.empty()) {
    net::log_warn("the service was not set up for its store: " + usable.error().message);
    return false;
  }
  return prepare_service_store(store);
}

fs::path place_of_store(const HostSetup& setup, const ServiceConfig& agent) {
  std::error_code ignored;
  fs::path place = fs::absolute(store_in_use(setup, agent), ignored);
  while (!fs::exists(place, ignored) && place.has_relative_path()) place = place.parent_path();
  return place;
}

void add_set_store(CommandSpec& app, Run& run) {
  const auto [command, options] = add_command(app, run, "set-store", set_store,
                                              "Set this host's agent up for another store folder");
  add_option(*command, "FOLDER", options->folder,
             "A new or empty folder, or a copy of the store; by default the `store` in agent.toml");
  add_json_flag(*command, options->json);
  command->footer(
      "Example:\n  sudo p2p set-store /data/p2p\n\nIt copies nothing. To move a store, stop the "
      "agent, run `sudo cp -aT OLD NEW` and this command, and start the agent again.");
}

}  // namespace p2p::cli
