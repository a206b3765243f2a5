#include "tools/p2p/host_setup.h"

#include <endian.h>
#include <grp.h>
#include <linux/posix_acl.h>
#include <linux/posix_acl_xattr.h>
#include <pwd.h>
#include <sys/xattr.h>
#include <unistd.h>

#include <cerrno>
#include <cstdlib>

#include "absl/strings/ascii.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/strings/str_replace.h"
#include "net/log.h"
#include "os/child_process.h"
#include "os/private_file.h"
#include "os/state_file.h"
#include "os/state_folder.h"
#include "tools/p2p/setup/service_units.h"

namespace p2p::cli {
namespace {

namespace fs = std::filesystem;

constexpr const char* kSystemFolder = "/etc/p2p";
constexpr const char* kTarballFolder = "/usr/local/etc/p2p";
constexpr const char* kAgentDropIns = "/etc/systemd/system/p2p-agent.service.d";

bool is_there(const fs::path& path) { return access(path.c_str(), F_OK) == 0; }

// In systemd's order of precedence.
std::optional<fs::path> installed_unit(const std::string& service) {
  for (const fs::path prefix : {"/etc", "/usr/local/lib", "/usr/lib", "/lib"})
    if (fs::path unit = prefix / "systemd/system" / ("p2p-" + service + ".service"); is_there(unit))
      return unit;
  return std::nullopt;
}

// The services' user cannot run a program from a home folder or from /tmp.
Result<fs::path> program_for_services() {
  std::error_code failure;
  const fs::path self = fs::read_symlink("/proc/self/exe", failure);
  if (failure) return system_error("find", "this program", failure.value());
  const fs::path folder = self.parent_path(), installed = "/usr/local/bin/p2p";
  if (folder == "/usr/bin" || folder == installed.parent_path()) return self;
  P2P_TRY(run_program({"install", "-D", "-m", "755", self, installed}));
  return installed;
}

// Gives the user the group's access, since a new group counts only from the next login. The list is
// in the kernel's format; see <linux/posix_acl_xattr.h>. `for_successors`: it is the default of the
// file's folder.
bool allow_as_group(const fs::path& path, uid_t user, bool for_successors = false) {
  struct stat status {};
  if (stat(path.c_str(), &status) != 0) return false;
  const auto entry = [&](std::uint16_t tag, int shift, std::uint32_t id = ACL_UNDEFINED_ID) {
    return posix_acl_xattr_entry{htole16(tag), htole16((status.st_mode >> shift) & 7), htole32(id)};
  };
  const struct {
    posix_acl_xattr_header header;
    posix_acl_xattr_entry entries[5];
  } list{{htole32(POSIX_ACL_XATTR_VERSION)},
         {entry(ACL_USER_OBJ, 6), entry(ACL_USER, 3, user), entry(ACL_GROUP_OBJ, 3),
          entry(ACL_MASK, 3), entry(ACL_OTHER, 0)}};
  return lsetxattr((for_successors ? path.parent_path() : path).c_str(),
                   for_successors ? "system.posix_acl_default" : "system.posix_acl_access", &list,
                   sizeof list, 0) == 0;
}

}  // namespace

bool runs_systemd() { return is_there("/run/systemd/system"); }

Status run_program(const std::vector<std::string>& arguments, const ChildOptions& options) {
  P2P_ASSIGN(ChildProcess child, ChildProcess::start(arguments, options));
  if (child.wait() == 0) return {};
  return io_error("`" + absl::StrJoin(arguments, " ") + "` failed");
}

Result<ServiceConfig> read_service_config(const fs::path& folder, const std::string& service) {
  const fs::path file = folder / (service + ".toml");
  P2P_ASSIGN(const auto text, read_state_file(file, kMaxConfigBytes));
  auto config = ServiceConfig::parse(text.value_or(""), service);
  if (!config) return config.error().prefixed(file.string() + ": ");
  return config;
}

std::optional<fs::path> joined_folder() {
  std::vector<fs::path> folders = {user_config_folder(), kSystemFolder, kTarballFolder};
  // A home that this user cannot enter is another user's, as after `su`.
  if (folders[0].empty() || (!is_there(folders[0]) && errno == EACCES))
    folders.erase(folders.begin());

  for (const fs::path& folder : folders)
    if (const auto config = read_service_config(folder, "agent");
        !config || !config->get("cluster-key").empty())
      return folder;
  for (std::error_code ignored; const fs::path& folder : folders)
    if (symlink_status(folder / kClusterKeyName, ignored).type() != fs::file_type::not_found)
      return folder;
  return std::nullopt;
}

std::optional<fs::path> unit_with_cluster_key() {
  std::error_code failure;
  std::vector<fs::path> files(fs::directory_iterator(kAgentDropIns, failure), {});
  if (failure && may_exist(kAgentDropIns)) return kAgentDropIns;
  if (const auto unit = installed_unit("agent")) files.push_back(*unit);

  for (const fs::path& file : files)
    for (const char* sign : {"--cluster-key", "CLUSTER_KEY=", "EnvironmentFile="})
      if (read_whole_file(file, kMaxUnitBytes).value_or(sign).find(sign) != std::string::npos)
        return file;
  return std::nullopt;
}

Result<HostSetup> HostSetup::find() {
  HostSetup setup;
  setup.has_services_ = geteuid() == 0 && runs_systemd();
  setup.folder_ = setup.has_services_ ? kSystemFolder : user_config_folder();
  if (setup.folder_.empty())
    return usage_error("no folder for the configuration; set HOME or XDG_CONFIG_HOME");
  if (!setup.has_services_) return setup;
  if (const auto unit = installed_unit("agent")) {
    P2P_ASSIGN(std::string text, read_whole_file(*unit, kMaxUnitBytes));
    // A flag's value may follow "=", be quoted, or stand on a continuation line.
    absl::StrReplaceAll({{"=", " "}, {"\"", ""}, {"'", ""}, {"\\\n", " "}, {"\t", " "}}, &text);
    absl::RemoveExtraAsciiWhitespace(&text);
    const auto reads = [&](const char* folder) {
      return text.find(absl::StrCat("--config ", folder, "/agent.toml")) != std::string::npos;
    };
    if (reads(kTarballFolder))
      setup.folder_ = kTarballFolder;
    else if (!reads(kSystemFolder))
      setup.foreign_unit_ = unit;
  }
  const char* const name = std::getenv("SUDO_USER");
  if (const passwd* const user = name ? getpwnam(name) : nullptr; user && user->pw_uid != 0) {
    setup.caller_ = name;
    setup.caller_id_ = user->pw_uid;
  }
  return setup;
}

Status HostSetup::check_unit() const {
  if (!foreign_unit_) return {};
  return exists_error(
      foreign_unit_->string(),
      " does not read /etc/p2p/agent.toml; configure that service by hand, or remove it");
}

Status HostSetup::prepare() {
  umask(022);
  std::error_code failure;
  fs::create_directories(folder_, failure);
  if (failure) return system_error("create", folder_, failure.value());
  if (!has_services_) return {};
  if (getpwnam(kServiceUser) == nullptr)
    P2P_TRY(run_program({"useradd", "--system", "--user-group", "--home-dir", kServiceStateFolder,
                         "--shell", "/usr/sbin/nologin", kServiceUser}));
  const group* const found = getgrnam(kServiceUser);
  if (found == nullptr) return io_error("the user p2p has no group p2p; create it");
  group_ = found->gr_gid;
  return {};
}

Status HostSetup::write(const fs::path& path, const std::string& text, Readers readers) const {
  if (!is_there(path)) {
    P2P_TRY(write_private_file(path, text, Replace::kNo));
    return share(path, readers);
  }
  std::error_code ignored;  // a symlink stays one
  return write_private_file(fs::canonical(path, ignored), text, Replace::kKeepingPermissions);
}

Status HostSetup::share(const fs::path& path, Readers readers) const {
  if (!has_services_) return {};
  const mode_t mode = readers == Readers::kAll ? 0644 : readers == Readers::kServices ? 0640 : 0600;
  if (chown(path.c_str(), readers == Readers::kCaller ? caller_id_ : 0,
            readers == Readers::kServices ? group_ : 0) != 0 ||
      chmod(path.c_str(), mode) != 0)
    return system_error("set the permissions of", path, errno);
  return {};
}

Status HostSetup::start(const std::string& service, bool restarts) const {
  const std::string unit = "p2p-" + service + ".service";
  if (!installed_unit(service)) {
    P2P_ASSIGN(const fs::path program, program_for_services());
    P2P_TRY(write("/etc/systemd/system/" + unit,
                  absl::StrReplaceAll(
                      service == "agent" ? kAgentUnit : kTrackerUnit,
                      {{"/usr/bin/p2p", program.string()}, {kSystemFolder, folder_.string()}}),
                  Readers::kAll));
  }
  P2P_TRY(run_program({"systemctl", "daemon-reload"}));
  P2P_TRY(run_program({"systemctl", "--quiet", "enable", unit}));
  const Status started = run_program({"systemctl", restarts ? "restart" : "start", unit});
  if (started) return {};
  return started.error().reworded(started.error().message + "; see `journalctl -u " + unit + "`");
}

Status HostSetup::finish(const fs::path& socket) const {
  if (!caller_.empty()) {
    // usermod does not know the users of a directory service.
    if (const Status added =
            run_program({"gpasswd", "--add", caller_, kServiceUser}, {.silent = true});
        !added)
      net::log_warn(added.error().message + "; add " + caller_ +
                    " to the group p2p, which can read all of the agent's store");
    (void)allow_as_group(folder_ / kClusterKeyName, caller_id_);
    if (socket.parent_path() == "/run/p2p") (void)allow_as_group(socket, caller_id_, true);
    if (!allow_as_group(socket, caller_id_))
      net::log_warn(caller_ + " can use the agent after the next login");
  }
  // After a return to 0.9.0, `seed` would make open links without this file.
  return write(folder_ / "joined", "Only p2p 0.9.0 and older read this file.\n", Readers::kAll);
}

}  // namespace p2p::cli
