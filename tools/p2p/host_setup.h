// HostSetup: the files, the user and the services that `p2p init` and `p2p join` set up.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <filesystem>
#include <optional>
#include <string>
#include <vector>

#include "base/result.h"
#include "os/child_process.h"
#include "tools/p2p/parser/service_config.h"

namespace p2p::cli {

// The port is fixed, since links name it and outlive a run of the agent.
inline constexpr std::uint16_t kUsualAgentPort = 7947;
inline constexpr char kOperatorKeyName[] = "operator.key";
inline constexpr char kClusterKeyName[] = "cluster.key";
inline constexpr char kServiceUser[] = "p2p";
inline constexpr char kServiceStateFolder[] = "/var/lib/p2p";
inline constexpr std::uint64_t kMaxUnitBytes = std::uint64_t{1} << 20;

bool runs_systemd();
// Fails unless the program's exit code is 0.
Status run_program(const std::vector<std::string>& arguments, const ChildOptions& options = {});

// A missing file counts as empty.
Result<ServiceConfig> read_service_config(const std::filesystem::path& folder,
                                          const std::string& service);
// This user's or this host's configuration folder, if it has a cluster key or cannot be read.
std::optional<std::filesystem::path> joined_folder();
// The agent's unit or one of its drop-ins, if that may pass a cluster key.
std::optional<std::filesystem::path> unit_with_cluster_key();

class HostSetup {
 public:
  enum class Readers { kAll, kServices, kCaller };  // the caller is the user behind sudo

  // For systemd's services if root runs this, otherwise for the user. It changes nothing.
  static Result<HostSetup> find();

  bool has_services() const { return has_services_; }
  // Fails if the agent's unit does not name the configuration in folder().
  Status check_unit() const;
  const std::filesystem::path& folder() const { return folder_; }
  std::filesystem::path config_of(const std::string& service) const {
    return folder_ / (service + ".toml");
  }

  // Makes the folder, and the services' user. Call it before the following.
  Status prepare();
  Status write(const std::filesystem::path& path, const std::string& text, Readers readers) const;
  Status share(const std::filesystem::path& path, Readers readers) const;
  // Installs the unit if it is missing, enables it, and returns once the service is ready.
  Status start(const std::string& service, bool restarts) const;
  // Lets the caller use the agent, also before the next login.
  Status finish(const std::filesystem::path& socket) const;

 private:
  HostSetup() = default;

  bool has_services_ = false;
  std::filesystem::path folder_;
  std::optional<std::filesystem::path> foreign_unit_;
  std::string caller_;  // empty: this process's own user
  uid_t caller_id_ = 0;
  gid_t group_ = 0;
};

}  // namespace p2p::cli
