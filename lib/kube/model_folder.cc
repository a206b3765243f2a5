#include "kube/model_folder.h"

#include <fcntl.h>
#include <sys/file.h>
#include <unistd.h>

#include <fstream>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "base/limits.h"
#include "client/store_client.h"
#include "content/private_entries.h"
#include "crypto/digest.h"
#include "engine/cache/entry_record.h"
#include "kube/model_versions.h"
#include "net/log.h"
#include "os/atomic_file.h"
#include "os/private_file.h"
#include "os/remove_tree.h"
#include "os/state_file.h"

namespace p2p::kube {
namespace {

namespace fs = std::filesystem;

// No such folder exists, so a symlink into it stops the kubelet, and still names the version.
constexpr const char* kWithdrawn = ".withdrawn";
constexpr const char* kTrashPrefix = ".old-";
constexpr std::size_t kMaxRecordBytes = 4096;
constexpr std::size_t kMaxSecretBytes = std::size_t{1024} * 1024;  // Kubernetes' own limit

// Sorted. Empty if the path is missing, or no folder.
Result<std::set<std::string>> names_in(const fs::path& folder) {
  std::set<std::string> names;
  std::error_code error;
  for (fs::directory_iterator it(folder, error); !error && it != fs::directory_iterator();
       it.increment(error))
    names.insert(it->path().filename());
  if (error && !is_missing_or_other(error.value()))
    return system_error("list", folder, error.value());
  return names;
}

// Empty if the path is no symlink.
Result<fs::path> target_of(const fs::path& link) {
  std::error_code error;
  fs::path target = fs::read_symlink(link, error);
  if (error && error.value() != ENOENT && error.value() != EINVAL)
    return system_error("read", link, error.value());
  return target;
}

Result<std::string> read_record(const fs::path& path) {
  P2P_ASSIGN(const auto text, read_replaceable_file(path, kMaxRecordBytes));
  return text.value_or("");
}

Result<Fd> open_locked(const fs::path& path, int operation) {
  Fd file(open(path.c_str(), O_RDWR | O_CREAT | O_CLOEXEC, 0644));
  if (!file || flock(file.get(), operation) != 0) return system_error("lock", path, errno);
  return file;
}

// Leaves out the ctime, which changes whenever another version links the same file.
Status add_fingerprint(Hasher& hasher, const fs::path& path) {
  struct stat status {};
  if (lstat(path.c_str(), &status) != 0)
    return is_missing_or_other(errno) ? Status() : system_error("read", path, errno);
  std::string entry = absl::StrCat(path.filename().string(), "/", status.st_mode, " ");
  if (!S_ISDIR(status.st_mode))
    absl::StrAppend(&entry, status.st_ino, " ", status.st_size, " ", status.st_mtim.tv_sec, " ",
                    status.st_mtim.tv_nsec);
  hasher.update(bytes_of(entry));
  if (S_ISDIR(status.st_mode)) {
    P2P_ASSIGN(const auto names, names_in(path));
    for (const std::string& name : names) P2P_TRY(add_fingerprint(hasher, path / name));
  }
  hasher.update(bytes_of("/"));
  return {};
}

// A withdrawn version has no sample, since new pods do not get it.
void add_versions(http::MetricsText& metrics, const fs::path& folder) {
  metrics.gauge(kModelVersionMetric,
                "1 for the version of a model of the Helm chart that new pods get.");
  const auto names = names_in(folder);
  if (!names) return;  // the models' pods report an unusable folder
  for (const std::string& name : *names) {
    const auto target = target_of(folder / name);
    if (name.starts_with('.') || !target || target->parent_path() != ".versions") continue;
    const std::string version = target->filename().string().substr(0, kModelVersionDigits);
    metrics.sample(1, {{"model", name}, {"version", version}});
  }
}

bool is_real_folder(const fs::path& path) {
  std::error_code ignored;
  return fs::is_directory(fs::symlink_status(path, ignored));
}

// Makes `to` equal to `from`, and keeps the folders that both have.
Status move_tree(const fs::path& from, const fs::path& to) {
  const bool is_folder = is_real_folder(from);
  if (is_folder != is_real_folder(to)) P2P_TRY(remove_tree(to));
  if (!is_folder || !is_real_folder(to))
    return rename(from.c_str(), to.c_str()) == 0 ? Status() : system_error("replace", to, errno);
  std::error_code error;
  fs::permissions(to, fs::status(from, error).permissions(), error);
  P2P_ASSIGN(const auto wanted, names_in(from));
  P2P_ASSIGN(const auto present, names_in(to));
  for (const std::string& name : present)
    if (!wanted.contains(name)) P2P_TRY(remove_tree(to / name));
  for (const std::string& name : wanted) P2P_TRY(move_tree(from / name, to / name));
  return {};
}

}  // namespace

bool ModelFolder::exists() const { return may_exist(folder_); }

bool ModelFolder::has_pinned(const std::string& version) const {
  return path_exists(folder_ / ".pins" / version).value_or(false);
}

bool ModelFolder::is_root_deleted() const {
  struct stat status {};
  return stat(folder_.parent_path().c_str(), &status) == 0 && status.st_nlink == 0;
}

Result<Fd> ModelFolder::lock() const {
  for (const char* name : {".versions", ".stamps", ".pins", ".sources", ".failing"}) {
    std::error_code error;
    fs::create_directories(folder_ / name, error);
    if (error) return system_error("create", folder_ / name, error.value());
  }
  return open_locked(folder_ / ".lock", LOCK_EX);
}

Result<Fd> ModelFolder::hold(const std::string& model) const {
  return open_locked(folder_ / ".sources" / model, LOCK_SH);
}

Result<Fd> ModelFolder::mark_failing(const std::string& model) const {
  return open_locked(folder_ / ".failing" / model, LOCK_SH);
}

void ModelFolder::add_metrics(http::MetricsText& metrics) const {
  add_versions(metrics, folder_);

  metrics.gauge("p2p_agent_model_failing", "1 while a model of the Helm chart cannot be fetched.");
  const auto models = names_in(folder_ / ".failing");
  if (!models) return;  // the models' pods report an unusable folder
  for (const std::string& model : *models) {
    const fs::path path = folder_ / ".failing" / model;
    const Fd file(open(path.c_str(), O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC));
    metrics.sample(file && flock(file.get(), LOCK_EX | LOCK_NB) == 0 ? 0 : 1, {{"model", model}});
  }
}

Result<ModelState> ModelFolder::state_of(const std::string& model,
                                         const std::string& source_hash) const {
  P2P_ASSIGN(const fs::path target, target_of(folder_ / model));
  const std::string version = target.filename();
  if (!id_of_hex<ContentId>(version)) return ModelState();
  P2P_ASSIGN(const std::string source, read_record(folder_ / ".sources" / model));
  P2P_ASSIGN(const Integrity integrity, integrity_of(version));
  return ModelState{version, target.parent_path() != ".versions", source == source_hash, integrity};
}

// The agent moves a corrupt copy aside or drops it, and repairs new files, which the version lacks.
// So any change of the store's copy may mean that the files that the two have shared are corrupt.
Result<std::string> ModelFolder::stamp_of(const std::string& version) const {
  Hasher hasher;
  P2P_TRY(add_fingerprint(hasher, folder_ / ".versions" / version));
  P2P_TRY(add_fingerprint(hasher, contents_ / version / "data"));
  return hasher.finish().hex();
}

Result<Integrity> ModelFolder::integrity_of(const std::string& version) const {
  P2P_ASSIGN(const bool has_files, path_exists(folder_ / ".versions" / version));
  P2P_ASSIGN(const std::string recorded, read_record(folder_ / ".stamps" / version));
  if (!has_files) return Integrity::kSuspect;
  if (recorded.empty()) return Integrity::kUnknown;
  P2P_ASSIGN(const std::string stamp, stamp_of(version));
  return stamp == recorded ? Integrity::kIntact : Integrity::kSuspect;
}

Status ModelFolder::point(const std::string& model, const fs::path& target) const {
  const fs::path link = folder_ / model, next = folder_ / ".link";
  unlink(next.c_str());
  if (symlink(target.c_str(), next.c_str()) != 0) return system_error("create", next, errno);
  P2P_TRY(move_tree(next, link));
  return sync_parent_folder(link);
}

Status ModelFolder::withdraw(const std::string& model, const std::string& version) const {
  return point(model, fs::path(kWithdrawn) / version);
}

// A file may be a link to the store's, whose content folder stays closed.
Status ModelFolder::open_staged(const std::string& model, const std::string& version) const {
  P2P_ASSIGN(const std::string encoded,
             read_whole_file(contents_ / version / "manifest", kMaxManifestBytes));
  if (!may_have_private_entries(bytes_of(encoded))) return {};
  P2P_ASSIGN(const Manifest manifest, decode_manifest(bytes_of(encoded)));

  auto marks = marks_below_top(manifest);
  if (has_private_top(manifest)) marks.try_emplace("");
  const bool is_folder = manifest.root == Manifest::Root::kFolder;
  for (const auto& [each, mark] : marks) {
    const fs::path path = staging(model) / "model" / (is_folder ? each : manifest.name);
    struct stat status {};
    if (lstat(path.c_str(), &status) != 0) return system_error("read", path, errno);
    const mode_t own = status.st_mode & (S_IRUSR | S_IXUSR);
    if (chmod(path.c_str(), (status.st_mode & ALLPERMS) | own >> 3 | own >> 6) != 0)
      return system_error("set the mode of", path, errno);
  }
  return {};
}

Status ModelFolder::install(const std::string& model, const std::string& version) const {
  const fs::path files = folder_ / ".versions" / version;
  P2P_TRY(move_tree(staging(model) / "model", files));
  P2P_TRY(remove_tree(staging(model)));
  const Fd folder(open(files.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  if (!folder) return system_error("open", files, errno);
  P2P_TRY(sync_file_system(folder.get(), files));
  P2P_ASSIGN(const std::string stamp, stamp_of(version));
  return write_file_atomically(folder_ / ".stamps" / version, stamp, {.single_writer = true});
}

Status ModelFolder::publish(const std::string& model, const std::string& version,
                            const std::string& source_hash, const client::Client& agent) const {
  P2P_ASSIGN(const bool has_pin, is_pinned(agent, version));
  if (!has_pin) {
    P2P_TRY(write_file_atomically(folder_ / ".pins" / version, "", {.single_writer = true}));
    P2P_TRY(client::set_pinned(agent, version, {true, engine::kOperator}));
  }
  const fs::path wanted = fs::path(".versions") / version, source = folder_ / ".sources" / model;
  P2P_ASSIGN(const fs::path target, target_of(folder_ / model));
  if (target != wanted) {
    P2P_TRY(point(model, wanted));
    net::log_info("new pods get version " + version);
  }
  if (source_hash.empty()) return {};
  // In place, since the pod's lock is on this inode.
  const Fd file(open(source.c_str(), O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0644));
  if (!file) return system_error("write", source, errno);
  P2P_TRY(write_all(file.get(), source_hash.data(), source_hash.size(), 0, source));
  return sync_fd(file.get(), source);
}

Result<ModelInventory> ModelFolder::inventory() const {
  ModelInventory all;
  P2P_ASSIGN(all.versions, names_in(folder_ / ".versions"));
  P2P_ASSIGN(auto pins, names_in(folder_ / ".pins"));
  all.versions.merge(pins);
  P2P_ASSIGN(auto names, names_in(folder_));
  P2P_ASSIGN(auto sources, names_in(folder_ / ".sources"));
  names.merge(sources);
  for (const std::string& name : names) {
    P2P_ASSIGN(const fs::path target, target_of(folder_ / name));
    const fs::path source = folder_ / ".sources" / name;
    if (name.starts_with('.') || (target.empty() && !may_exist(source))) continue;
    all.models[name] = {target.filename(), !open_locked(source, LOCK_EX | LOCK_NB)};
  }
  return all;
}

Status ModelFolder::remove_model(const std::string& model) const {
  P2P_TRY(remove_tree(staging(model)));
  P2P_TRY(remove_tree(folder_ / model));
  P2P_TRY(remove_tree(folder_ / ".failing" / model));
  return remove_tree(folder_ / ".sources" / model);
}

Status ModelFolder::remove_version(const std::string& version, const client::Client& agent) const {
  const fs::path pin = folder_ / ".pins" / version, files = folder_ / ".versions" / version;
  P2P_ASSIGN(const bool has_pin, is_pinned(agent, version));
  if (has_pin && may_exist(pin)) P2P_TRY(client::set_pinned(agent, version, {false}));
  P2P_TRY(remove_tree(pin));
  P2P_TRY(remove_tree(folder_ / ".stamps" / version));
  if (may_exist(files)) P2P_TRY(move_tree(files, folder_ / (kTrashPrefix + version)));
  net::log_info("deleted version " + version);
  return {};
}

Status ModelFolder::empty_trash() const {
  P2P_ASSIGN(const auto names, names_in(folder_));
  for (const std::string& name : names)
    if (name.starts_with(kTrashPrefix)) P2P_TRY(remove_tree(folder_ / name));
  return {};
}

Result<Variables> read_secret(const fs::path& folder) {
  P2P_ASSIGN(const auto names, names_in(folder));
  Variables entries;
  for (const std::string& name : names) {
    if (name.starts_with("..")) continue;  // the kubelet's own
    P2P_ASSIGN(const auto text, read_state_file(folder / name, kMaxSecretBytes));
    if (text) entries[name] = *text;
  }
  return entries;
}

Result<bool> is_pinned(const client::Client& agent, const std::string& version) {
  P2P_ASSIGN(const auto contents, client::list_contents(agent));
  return std::ranges::any_of(
      contents, [&](const auto& content) { return content.id == version && content.pinned; });
}

Result<std::set<std::string>> unmounted(std::set<std::string> versions, const fs::path& proc) {
  if (versions.empty()) return versions;
  // With the mount option hidepid, the processes of other users would seem to be absent.
  if (!std::ifstream(proc / "1/mountinfo"))
    return io_error(
        "cannot tell which versions of models are mounted, so none is deleted: the "
        "node's /proc/1/mountinfo is unreadable");
  P2P_ASSIGN(const auto processes, names_in(proc));
  for (const std::string& process : processes) {
    std::ifstream table(proc / process / "mountinfo");
    for (std::string line; !versions.empty() && std::getline(table, line);)
      std::erase_if(versions, [&](const std::string& version) {
        return absl::StrContains(line, "/.versions/" + version);
      });
  }
  return versions;
}

}  // namespace p2p::kube
