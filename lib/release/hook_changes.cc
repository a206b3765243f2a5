#include "release/hook_changes.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <chrono>
#include <set>
#include <utility>

#include "crypto/digest.h"
#include "net/log.h"
#include "os/private_file.h"
#include "os/remove_tree.h"
#include "storage/files/folders.h"

namespace p2p::release {
namespace {

namespace fs = std::filesystem;

bool is_put_back(const Digest& hook) { return hook != Digest(); }

// A release with its two records.
class HookedRelease {
 public:
  // Nothing for a release without a manifest that this user can read.
  static Result<std::optional<HookedRelease>> open(const ReleasesFolder& folder,
                                                   const ContentId& id) {
    auto manifest = load_release_manifest(folder, id).value_or(nullptr);
    if (!manifest || !folder.can_verify(id)) return std::optional<HookedRelease>();
    P2P_ASSIGN(ReleaseTree tree, ReleaseTree::open(folder, id, *manifest));
    P2P_ASSIGN(auto record, PathRecord::load(folder, id, tree));
    return std::optional(
        HookedRelease(folder, id, std::move(manifest), std::move(tree), std::move(record)));
  }

  bool is_running() const { return record_ && record_->running; }

  Status begin(const std::optional<std::string>& then) {
    if (is_running()) P2P_TRY(end(true));
    if (!record_) record_ = PathRecord{.paths = std::vector<PathRecord::Path>(tree_.paths.size())};
    P2P_ASSIGN(InstalledFiles installed, compare());
    P2P_TRY(accept_harmless_changes(folder_, id_, installed));

    P2P_ASSIGN(std::vector<PathState> states, tree_.states());
    for (std::size_t i = 0; i < states.size(); ++i)
      record_->paths[i].see(std::move(states[i]), tree_.paths[i].kind);
    for (const ReleaseFile& file : installed.files)
      if (PathRecord::Path& path = path_of(file); path.hooks.empty())
        path.is_published = file.change == FileChange::kNone;

    record_->running = then && record_->knows_all_hooks ? hook_id(*then) : Digest();
    if (is_put_back(*record_->running)) P2P_TRY(save_originals(installed));
    return record_->save(folder_, id_);
  }

  // The stamps are saved first, so that repeating this after a kill gives the same result.
  Status end(bool was_interrupted) {
    P2P_ASSIGN(InstalledFiles installed, compare());
    if (!is_running()) return record_as_hook_changes(installed, [](const auto&) { return true; });

    P2P_ASSIGN(std::vector<PathState> states, tree_.states());
    std::vector<bool> changed(states.size());
    for (std::size_t i = 0; i < states.size(); ++i)
      changed[i] = !states[i].is_same(record_->paths[i].last);
    P2P_TRY(forgive_touched_files(installed, changed));
    P2P_TRY(record_as_hook_changes(
        installed, [&](const ReleaseFile& file) { return changed[tree_.index_of(file.entry)]; }));

    const Digest hook = *std::exchange(record_->running, std::nullopt);
    for (std::size_t i = 0; i < states.size(); ++i) {
      PathRecord::Path& path = record_->paths[i];
      if (changed[i] && is_put_back(hook) && !is_cached_bytecode(tree_.paths[i].name)) {
        if (path.hooks.empty()) path.original = path.last;
        if (std::ranges::count(path.hooks, hook) == 0) path.hooks.push_back(hook);
        // After a kill, somebody else may have made the change.
        path.output = was_interrupted ? FileStamp() : states[i].stamp;
      }
      path.see(std::move(states[i]), tree_.paths[i].kind);
    }

    // Without changes, the saved record still leads to this result.
    const Status saved = record_->save(folder_, id_);
    if (!saved) return std::ranges::count(changed, true) == 0 ? Status() : saved;
    return remove_spare_originals();
  }

  Status blame(const std::string& then, const std::vector<std::size_t>& entries,
               bool were_published) {
    if (!record_) P2P_SET(record_, PathRecord::take(tree_));
    for (const std::size_t entry : entries) {
      PathRecord::Path& path = record_->paths[tree_.index_of(entry)];
      path.hooks = {hook_id(then)};
      path.is_published = were_published;
      path.original = {PathKind::kFile};
      // The mode of the published file is unknown.
      path.original.metadata = path.access.value_or(
          Metadata{S_IRUSR | S_IWUSR, path.last.metadata.uid, path.last.metadata.gid});
    }
    return record_->save(folder_, id_);
  }

 private:
  HookedRelease(ReleasesFolder folder, const ContentId& id,
                std::shared_ptr<const Manifest> manifest, ReleaseTree tree,
                std::optional<PathRecord> record)
      : folder_(std::move(folder)),
        id_(id),
        manifest_(std::move(manifest)),
        tree_(std::move(tree)),
        record_(std::move(record)) {}

  PathRecord::Path& path_of(const ReleaseFile& file) {
    return record_->paths[tree_.index_of(file.entry)];
  }

  Result<InstalledFiles> compare() const {
    P2P_ASSIGN(auto stamps, load_stamps(folder_, id_, *manifest_));
    return InstalledFiles::compare(folder_.path_of(id_), manifest_, std::move(stamps));
  }

  // A file that cannot be saved is missed only if the hook changes it, and no peer has it.
  Status save_originals(const InstalledFiles& installed) {
    P2P_TRY(make_folder(folder_.originals(id_), S_IRWXU));
    const Fd originals = folder_.open_originals(id_);
    if (!originals) return system_error("open the folder", folder_.originals(id_), errno);

    FolderCursor parents(tree_.fd.get());
    for (const ReleaseFile& file : installed.files) {
      if (!file.is_present() || !path_of(file).hooks.empty()) continue;
      const std::size_t index = tree_.index_of(file.entry);
      const std::string &path = tree_.paths[index].name, name = std::to_string(index);
      unlinkat(originals.get(), name.c_str(), 0);

      if (file.change == FileChange::kRecorded && !is_cached_bytecode(path)) {
        const Opened data = try_open_beneath(tree_.fd.get(), path, O_RDONLY, 0);
        if (data.fd &&
            save_original(originals, index, file.stamp, data.fd.get(), folder_.originals(id_)))
          continue;
      }
      (void)linkat(parents.open(folder_part(path)), name_part(path).c_str(), originals.get(),
                   name.c_str(), 0);
    }
    return sync_fd(originals.get(), folder_.originals(id_));
  }

  // A file whose time is all that the hook has changed needs no restoring, and stays verified.
  Status forgive_touched_files(InstalledFiles& installed, std::vector<bool>& changed) {
    if (!installed.record) return {};
    const auto may_be_intact = [&](const ReleaseFile& file) {
      const FileStamp& before = path_of(file).last.stamp;
      return file.change == FileChange::kRewritten && file.stamp.inode == before.inode &&
             file.stamp.size_bytes == before.size_bytes && changed[tree_.index_of(file.entry)];
    };
    const Fd originals = folder_.open_originals(id_);
    const auto open_as_before = [&](const ReleaseFile& file) {
      const std::size_t index = tree_.index_of(file.entry);
      if (Fd saved = open_original(originals, index, path_of(file).last.stamp)) return saved;
      return try_open_beneath(tree_.fd.get(), tree_.paths[index].name, O_RDONLY, 0).fd;
    };

    const Layout layout = manifest_->layout();
    Bitfield doubtful(layout.chunk_count()), intact = doubtful;
    for (const ReleaseFile& file : installed.files)
      if (may_be_intact(file)) file.mark_chunks(doubtful);
    Bytes bytes;
    for (ChunkIndex chunk = doubtful.next_set(0); chunk < doubtful.size();
         chunk = doubtful.next_set(chunk + 1))
      if (installed.assemble(layout, chunk, InstalledFiles::Recorded::kAsZeros, open_as_before,
                             bytes) &&
          Hasher().update(bytes).finish() == installed.record->chunk_hashes[chunk])
        intact.set(chunk);

    bool has_forgiven = false;
    for (std::size_t i = 0; i < installed.files.size(); ++i) {
      const ReleaseFile& file = installed.files[i];
      if (may_be_intact(file) && file.is_within(intact)) {
        installed.trust(i);
        has_forgiven = true;
      }
      if (file.change == FileChange::kNone) changed[tree_.index_of(file.entry)] = false;
    }
    return has_forgiven ? save_stamps(folder_, id_, *installed.record) : Status();
  }

  Status record_as_hook_changes(InstalledFiles& installed, const IsChosen& is_by_hook) const {
    P2P_ASSIGN(const bool has_changed, installed.withdraw(is_by_hook));
    return has_changed ? save_stamps(folder_, id_, *installed.record) : Status();
  }

  Status remove_spare_originals() const {
    std::set<std::string> needed;
    for (std::size_t i = 0; i < record_->paths.size(); ++i)
      if (!record_->paths[i].hooks.empty()) needed.insert(std::to_string(i));
    const Fd originals = folder_.open_originals(id_);
    if (needed.empty() || !originals) return remove_tree(folder_.originals(id_));

    P2P_ASSIGN(const std::vector<Listed> saved, list_folder(originals, folder_.originals(id_)));
    for (const Listed& each : saved)
      if (!needed.contains(each.name)) unlinkat(originals.get(), each.name.c_str(), 0);
    return {};
  }

  ReleasesFolder folder_;
  ContentId id_;
  std::shared_ptr<const Manifest> manifest_;
  ReleaseTree tree_;
  std::optional<PathRecord> record_;
};

Status with_hooked_release(const ReleasesFolder& folder, const ContentId& id,
                           const std::function<Status(HookedRelease&)>& act) {
  P2P_ASSIGN(auto release, HookedRelease::open(folder, id));
  return release ? act(*release) : Status();
}

void warn_not_recorded(const ContentId& id, const Error& why) {
  net::log_warn("cannot record what the hook changes in release ", id.short_hex(), ": ",
                why.message);
}

}  // namespace

void begin_hook(const ReleasesFolder& folder, const ContentId& id,
                const std::optional<std::string>& then) {
  const Status begun =
      with_hooked_release(folder, id, [&](HookedRelease& release) { return release.begin(then); });
  if (begun) return;

  warn_not_recorded(id, begun.error());
  unlink(folder.paths_of(id).c_str());
  (void)remove_tree(folder.originals(id));
}

void end_hook(const ReleasesFolder& folder, const ContentId& id) {
  const Status ended =
      with_hooked_release(folder, id, [](HookedRelease& release) { return release.end(false); });
  if (!ended) warn_not_recorded(id, ended.error());
}

Status end_interrupted_hook(const ReleasesFolder& folder, const ContentId& id) {
  return with_hooked_release(folder, id, [](HookedRelease& release) {
    return release.is_running() ? release.end(true) : Status();
  });
}

Status blame_hook(const ReleasesFolder& folder, const ContentId& id, const std::string& then,
                  const std::vector<std::size_t>& entries, bool were_published) {
  return with_hooked_release(folder, id, [&](HookedRelease& release) {
    return release.blame(then, entries, were_published);
  });
}

// A copy has another inode, and so has each file of a folder that was restored from a backup.
Fd open_original(const Fd& originals, std::size_t index, const FileStamp& stamp) {
  if (!originals) return {};
  Opened saved = try_open_beneath(originals.get(), std::to_string(index), O_RDONLY, 0);
  const FileStamp now = stamp_of(saved.status);
  const bool is_intact = now.size_bytes == stamp.size_bytes && now.mtime_ns == stamp.mtime_ns;
  return is_intact ? std::move(saved.fd) : Fd();
}

Status save_original(const Fd& originals, std::size_t index, const FileStamp& stamp, int data,
                     const fs::path& shown) {
  // The old name may be a link to a file in use.
  const std::string name = std::to_string(index);
  unlinkat(originals.get(), name.c_str(), 0);
  P2P_ASSIGN(const Fd copy,
             open_beneath(originals.get(), name, O_WRONLY | O_CREAT | O_EXCL, 0600, shown));
  P2P_TRY(copy_file_data(data, copy.get(), stamp.size_bytes, shown / name));

  // Only the time makes it valid, so that follows the data to the disk.
  P2P_TRY(sync_fd(copy.get(), shown / name));
  const std::chrono::nanoseconds time(stamp.mtime_ns);
  const auto seconds = std::chrono::floor<std::chrono::seconds>(time);
  const timespec times[] = {{0, UTIME_OMIT}, {seconds.count(), (time - seconds).count()}};
  return futimens(copy.get(), times) == 0 ? Status()
                                          : system_error("set the time of", shown / name, errno);
}

}  // namespace p2p::release
