#include "tools/p2p/service_store.h"

#include <grp.h>
#include <pwd.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstdlib>
#include <fstream>
#include <map>
#include <vector>

#include "absl/strings/ascii.h"
#include "absl/strings/escaping.h"
#include "absl/strings/match.h"
#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_replace.h"
#include "absl/strings/str_split.h"
#include "base/shell_word.h"
#include "base/units.h"
#include "os/child_process.h"
#include "os/disk_space.h"
#include "os/mounts.h"
#include "os/private_file.h"
#include "os/state_file.h"
#include "replica/holder_service.h"
#include "tools/p2p/host_setup.h"

namespace p2p::cli {
namespace {

namespace fs = std::filesystem;

constexpr const char* kStoreDropIn = "/etc/systemd/system/p2p-agent.service.d/p2p-store.conf";
// Another disk is worth a mention if it has so many times the free space, and so much more.
constexpr std::uint64_t kLargerDiskFactor = 4, kLargerDiskMargin = kGiB;

fs::path resolved_path(const fs::path& path) {
  std::error_code failure;
  fs::path real = fs::weakly_canonical(path, failure);
  if (failure) real = path.lexically_normal();
  return real.has_filename() ? real : real.parent_path();
}

bool lies_in(const fs::path& path, const std::string& folder) {
  return path == folder || path.string().starts_with(folder + "/");
}

// An operator may have removed one of the three, and a backup may lack the lock.
bool was_store(const fs::path& folder) {
  const auto is_there = [&](const char* name) {
    return path_exists(folder / name).value_or(false);
  };
  return std::ranges::count_if(std::array{"lock", "contents", "removed"}, is_there) >= 2;
}

bool may_lie_in_store(const fs::directory_entry& entry, const std::vector<fs::path>& own) {
  const fs::path name = entry.path().filename();
  if (name == "lost+found" || name == replica::kFirstPathName) return true;

  std::error_code ignored;
  if (entry.is_socket(ignored)) return true;
  const auto is_entry = [&](const fs::path& path) { return fs::equivalent(entry, path, ignored); };
  return entry.is_regular_file(ignored) &&
         (name.extension() == ".log" || std::ranges::any_of(own, is_entry));
}

// ---- mounts ----

struct MountedDisk {
  std::string type;
  bool is_mount_read_only = false, is_disk_read_only = false;
};

// A line is "ID PARENT DEVICE FOLDER POINT OPTIONS ... - TYPE SOURCE OPTIONS" (proc(5)).
std::map<MountPoint, MountedDisk> mounted_disks() {
  constexpr std::size_t kFewestFields = 10;
  std::map<MountPoint, MountedDisk> disks;
  std::ifstream table("/proc/self/mountinfo");
  for (std::string line, point; std::getline(table, line);) {
    const std::vector<std::string> fields = absl::StrSplit(line, ' ');
    if (fields.size() < kFewestFields || !absl::CUnescape(fields[4], &point)) continue;
    disks[point] = {fields[fields.size() - 3], fields[5].starts_with("ro"),
                    fields.back().starts_with("ro")};
  }
  return disks;
}

// Decides by the table alone, since a look at a network mount may hang.
bool is_writable_local_disk(const MountedDisk& disk) {
  constexpr std::array kTypes = {"ext3", "ext4", "xfs", "btrfs", "zfs", "f2fs", "bcachefs"};
  return std::ranges::count(kTypes, disk.type) > 0 && !disk.is_mount_read_only;
}

// ---- the service ----

// Empty if it is not set, or systemd does not know the unit.
std::string agent_unit_setting(const std::string& name) {
  const auto value =
      output_of({"systemctl", "show", "--value", "--property=" + name, "p2p-agent.service"});
  return std::string(absl::StripAsciiWhitespace(value.value_or("")));
}

struct ServiceAccount {
  std::string name;
  uid_t user;
  gid_t group;
  std::vector<gid_t> supplementary_groups = {};
};

Result<gid_t> service_group(const std::string& name) {
  if (gid_t id = 0; absl::SimpleAtoi(name, &id)) return id;
  if (const group* const found = getgrnam(name.c_str())) return found->gr_gid;
  return io_error("the group ", name, " of p2p-agent.service does not exist");
}

std::vector<gid_t> groups_of_user(const std::string& name, gid_t primary) {
  std::vector<gid_t> groups(1);
  int count = 1;
  while (getgrouplist(name.c_str(), primary, groups.data(), &count) < 0)
    groups.resize(static_cast<std::size_t>(count));
  groups.resize(static_cast<std::size_t>(count));
  return groups;
}

// Users and groups are names or numbers, and the default user is root (systemd.exec(5)). A unit
// that is not installed yet will have p2p's user.
Result<ServiceAccount> service_account() {
  std::string name = agent_unit_setting("User");
  if (name.empty()) name = agent_unit_setting("ExecStart").empty() ? kServiceUser : "root";
  const std::string primary = agent_unit_setting("Group");

  ServiceAccount account{name, 0, 0};
  const bool is_number = absl::SimpleAtoi(name, &account.user);
  if (const passwd* const found = is_number ? getpwuid(account.user) : getpwnam(name.c_str()))
    account = {found->pw_name, found->pw_uid, found->pw_gid};
  else if (!is_number || primary.empty())
    return io_error("the user ", name, " of p2p-agent.service does not exist");
  if (!primary.empty()) P2P_SET(account.group, service_group(primary));

  account.supplementary_groups = groups_of_user(account.name, account.group);
  const std::vector<std::string> further =
      absl::StrSplit(agent_unit_setting("SupplementaryGroups"), ' ', absl::SkipEmpty());
  for (const std::string& each : further)
    P2P_SET(account.supplementary_groups.emplace_back(), service_group(each));
  return account;
}

// Asks the kernel as that user, so that groups and ACLs count. The folders above are not checked.
Result<bool> has_access(const ServiceAccount& account, const fs::path& folder, const char* name,
                        int mode) {
  enum Answer { kAllowed, kDenied, kUnknown };
  const std::vector<gid_t>& groups = account.supplementary_groups;
  const pid_t child = fork();
  if (child == 0) {
    if (chdir(folder.c_str()) != 0 || setgroups(groups.size(), groups.data()) != 0) _exit(kUnknown);
    if (setgid(account.group) != 0 || setuid(account.user) != 0) _exit(kUnknown);
    _exit(access(name, mode) == 0 ? kAllowed : kDenied);
  }

  int status = 0;
  const bool has_exited = child > 0 && waitpid(child, &status, 0) == child && WIFEXITED(status);
  if (has_exited && WEXITSTATUS(status) != kUnknown) return WEXITSTATUS(status) == kAllowed;
  return io_error("cannot check the access of the user ", account.name, " to ", folder.string());
}

Result<bool> may_write_store(const ServiceAccount& account, const fs::path& store) {
  P2P_ASSIGN(const bool is_writable, has_access(account, store, ".", W_OK));
  if (!is_writable || !is_store(store)) return is_writable;
  return has_access(account, store, "lock", W_OK);
}

// Returns false if the service could use the folder already.
Result<bool> give_store_to(const ServiceAccount& account, const fs::path& store) {
  std::error_code failure;
  fs::create_directories(store, failure);
  if (failure) return system_error("create", store, failure.value());

  P2P_ASSIGN(const bool is_usable, may_write_store(account, store));
  if (is_usable) return false;

  P2P_TRY(check_can_become_store(store));
  P2P_TRY(
      run_program({"chown", "-R", "-P", absl::StrCat(account.user, ":", account.group), store}));
  if (chmod(store.c_str(), 0750) != 0) return system_error("set the permissions of", store, errno);
  return true;
}

// The outermost folder above the store that the service may not enter, such as a 0750 home.
Result<std::optional<fs::path>> closed_parent(const ServiceAccount& account,
                                              const fs::path& store) {
  fs::path folder;
  for (const fs::path& part : store.parent_path()) {
    folder /= part;
    P2P_ASSIGN(const bool may_enter, has_access(account, folder, ".", X_OK));
    if (!may_enter) return std::optional(folder);
  }
  return std::optional<fs::path>();
}

std::string unit_line(const char* name, const std::string& value) {
  return absl::StrCat(name, "=\"", absl::StrReplaceAll(value, {{"%", "%%"}}), "\"\n");
}

// With "-", systemd skips a missing folder, and the agent reports it. A closed parent is replaced
// by an empty folder inside the sandbox, so its permissions need not change (systemd.exec(5)).
std::string drop_in_text(const fs::path& store, const std::optional<fs::path>& closed) {
  const std::string text =
      "# Written by p2p for the agent's store; see p2p-set-store(1).\n[Unit]\n" +
      unit_line("RequiresMountsFor", store) + "\n[Service]\n";
  if (!closed) return text + unit_line("ReadWritePaths", "-" + store.string());
  return text + unit_line("TemporaryFileSystem", closed->string() + ":ro") +
         unit_line("BindPaths", "-" + store.string());
}

// An empty text removes the file. Returns whether it has changed.
Result<bool> set_drop_in(const std::string& text) {
  const fs::path file = kStoreDropIn;
  P2P_ASSIGN(const auto before, read_replaceable_file(file, kMaxUnitBytes));
  if (before.value_or("") == text) return false;

  if (text.empty()) {
    if (unlink(file.c_str()) != 0) return system_error("remove", file, errno);
  } else {
    P2P_TRY(make_folder(file.parent_path(), 0755));
    P2P_TRY(write_private_file(file, text, Replace::kYes));
    if (chmod(file.c_str(), 0644) != 0) return system_error("set the permissions of", file, errno);
  }
  P2P_TRY(run_program({"systemctl", "daemon-reload"}));
  return true;
}

// Whether ProtectSystem= or ProtectHome= covers the path (systemd.exec(5)).
bool is_protected(const fs::path& path) {
  const auto is_on = [](const std::string& value) { return !value.empty() && value != "no"; };
  const auto is_below = [&](std::initializer_list<const char*> folders) {
    return std::ranges::any_of(folders, [&](const char* each) { return lies_in(path, each); });
  };

  const std::string level = agent_unit_setting("ProtectSystem");
  if (level == "strict") return true;
  if (is_below({"/etc"})) return level == "full";
  if (is_below({"/usr", "/boot", "/efi"})) return is_on(level);
  return is_below({"/home", "/root", "/run/user"}) && is_on(agent_unit_setting("ProtectHome"));
}

// `systemctl show` separates paths by spaces, and may add quotes, a prefix or options.
bool is_writable_in_sandbox(const fs::path& store) {
  if (!is_protected(resolved_path(store))) return true;

  std::string listed = absl::StrCat(" ", kServiceStateFolder, " ");
  for (const char* name : {"ReadWritePaths", "BindPaths"}) listed += agent_unit_setting(name) + " ";
  listed = absl::StrReplaceAll(listed, {{"\"", ""}, {":", " "}});
  listed = absl::StrReplaceAll(listed, {{" -/", " /"}, {" +/", " /"}});

  for (fs::path folder : {store, resolved_path(store)})
    for (; folder.has_relative_path(); folder = folder.parent_path())
      for (const char* end : {" ", "/ "})
        if (absl::StrContains(listed, " " + folder.string() + end)) return true;
  return false;
}

std::string sandbox_problem(const fs::path& store) {
  return "systemd's sandbox makes the store " + store.string() + " read-only for the agent";
}

std::string store_cure(const fs::path& store) {
  return absl::StrCat(may_exist(store) ? "" : "check that its disk is mounted, ",
                      "run `sudo p2p set-store ", shell_word(store.string()),
                      "`, and then `sudo systemctl restart p2p-agent`");
}

}  // namespace

bool is_store(const fs::path& folder) {
  std::error_code ignored;
  return fs::is_regular_file(folder / "lock", ignored) &&
         fs::is_directory(folder / "contents", ignored);
}

Status check_can_become_store(const fs::path& folder, const std::vector<fs::path>& own) {
  P2P_ASSIGN(const bool is_present, path_exists(folder));
  if (!is_present || was_store(folder)) return {};

  std::error_code failure;
  for (fs::directory_iterator each(folder, failure), end; !failure && each != end;
       each.increment(failure))
    if (!may_lie_in_store(*each, own))
      return exists_error(folder.string(), " is not a store, and has other files, such as ",
                          each->path().filename().string(), "; choose a new folder, like ",
                          (folder / "p2p").string());
  if (failure) return system_error("read", folder, failure.value());
  return {};
}

Status check_service_can_use(const fs::path& store) {
  if (store.is_relative())
    return usage_error("the store ", store.string(), " needs an absolute path");

  const std::string real = resolved_path(store);
  for (const char* folder : {"/tmp", "/var/tmp", "/dev"})
    if (lies_in(real, folder))
      return usage_error("the service has a ", folder, " of its own; choose a store elsewhere");
  if (real.find_first_of(":\"'\\") != real.npos || std::ranges::any_of(real, absl::ascii_iscntrl))
    return usage_error(
        "the path of the service's store cannot have colons, quotes, backslashes or control "
        "characters");
  return {};
}

Result<bool> prepare_service_store(const fs::path& store) {
  if (store.empty()) return set_drop_in("");

  const fs::path real = resolved_path(store);
  P2P_ASSIGN(const ServiceAccount account, service_account());
  P2P_ASSIGN(const bool has_new_owner, give_store_to(account, real));
  P2P_ASSIGN(const auto closed, closed_parent(account, real));
  P2P_ASSIGN(const bool has_new_unit, set_drop_in(drop_in_text(real, closed)));
  return has_new_owner || has_new_unit;
}

bool works_without_drop_in(const fs::path& store) {
  if (may_exist(kStoreDropIn)) return false;
  if (store.empty()) return true;
  if (!check_service_can_use(store) || !is_writable_in_sandbox(store)) return false;

  const fs::path real = resolved_path(store);
  const auto account = service_account();
  if (!account || !may_write_store(*account, real).value_or(false)) return false;
  const auto closed = closed_parent(*account, real);
  return closed && !*closed;
}

std::optional<std::string> larger_disk_advice(const fs::path& folder) {
  const auto own = disk_space_at(folder);
  if (!own) return std::nullopt;

  fs::path largest;
  std::uint64_t most =
      std::max(own->free_bytes * kLargerDiskFactor, own->free_bytes + kLargerDiskMargin);
  for (const auto& [point, disk] : mounted_disks()) {
    std::error_code ignored;
    if (point == "/") continue;  // the system disk is no place to advise
    if (!is_writable_local_disk(disk) || !fs::is_directory(point, ignored)) continue;
    const std::uint64_t bytes = disk_space_at(point).value_or(DiskSpace()).free_bytes;
    if (bytes <= most) continue;
    most = bytes;
    largest = point;
  }

  if (largest.empty()) return std::nullopt;
  return absl::StrCat("the store's disk has ", format_bytes(own->free_bytes), " free, but ",
                      largest.string(), " has ", format_bytes(most),
                      "; to use that disk, run this again with --store ",
                      shell_word((largest / "p2p").string()));
}

Error explain_unusable_store(const fs::path& store, const Error& why) {
  const bool is_service = std::getenv("STATE_DIRECTORY") != nullptr;
  if (!is_service) return why;

  // The sandbox makes the mount read-only. A disk error does so to the file system.
  const MountedDisk disk = mounted_disks()[mount_of(resolved_path(store))];
  if (disk.is_disk_read_only) return why;
  const bool is_denied = why.cause == Cause::kReadOnly || why.cause == Cause::kPermissionDenied;
  if (is_denied && disk.is_mount_read_only)
    return why.reworded(sandbox_problem(store), "; ", store_cure(store));
  if (is_denied)
    return why.reworded(why.message, "; to give the service its store, ", store_cure(store));
  return why;
}

doctor::Findings check_store_sandbox(const fs::path& store) {
  if (!runs_systemd() || !check_service_can_use(store) || is_writable_in_sandbox(store)) return {};
  return {{"disk", doctor::Level::kProblem, "sandbox", store, sandbox_problem(store),
           store_cure(store)}};
}

}  // namespace p2p::cli
