#include "storage/download/target_probe.h"

#include <fcntl.h>
#include <unistd.h>

#include <cerrno>

#include "content/private_entries.h"

namespace p2p {
namespace {

// Some file systems, such as FAT and CIFS, have one mode for all files, and may ignore a chmod.
Status probe_privacy(const PartialFolder& partial, const std::filesystem::path& target) {
  const int folder = partial.fd().get();
  const Fd file(openat(folder, "probe", O_WRONLY | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600));
  if (!file) return {};  // the download reports a full disk

  struct stat made {};
  fchmod(file.get(), 0600);
  const bool is_open = fstat(file.get(), &made) == 0 && (made.st_mode & S_IROTH) != 0;
  unlinkat(folder, "probe", 0);
  if (!is_open) return {};
  return io_error(Cause::kUnsupported, "the file system of ", target.string(),
                  " cannot keep the content's private files from other users; fetch to another "
                  "one, or pass --private open");
}

}  // namespace

Status probe_file_system(const PartialFolder& partial, const Manifest& manifest,
                         const std::vector<bool>& entries, RestoreJob& job,
                         const std::filesystem::path& target) {
  const bool restores = manifest.archive && job.restore != Restore::kNothing;
  bool has_symlink = false, has_hard_link = false;
  bool has_private = manifest.private_folders.size() >
                     (job.ignores_private_top && has_private_top(manifest) ? 1U : 0U);
  for (std::size_t i = 0; i < entries.size(); ++i) {
    has_private |= entries[i] && manifest.entries[i].is_private();
    has_symlink |= entries[i] && manifest.entries[i].kind == Entry::Kind::kSymlink;
    has_hard_link |= entries[i] && restores && manifest.archive->first_names[i] != i;
  }
  if (has_private && job.restore != Restore::kNothing &&
      job.private_entries != PrivateEntries::kOpen)
    P2P_TRY(probe_privacy(partial, target));
  if (!has_symlink && !restores) return {};

  // PartialFolder::remove() knows both names.
  const char *const one = "probe", *const other = "probe.new";
  const int folder = partial.fd().get();
  const char* lacking = nullptr;
  const auto attempt = [&](int result, const char* what) {
    if (result != 0 && is_refused_by_file_system(errno)) lacking = what;
    unlinkat(folder, other, 0);
  };
  if (has_symlink) attempt(symlinkat(one, folder, other), "symlinks");
  if (restores) {
    const timespec times[] = {{0, UTIME_OMIT}, {1'000'000'000, 0}};
    if (symlinkat(one, folder, other) == 0)
      job.file_system.follows_symlinks =
          utimensat(folder, other, times, AT_SYMLINK_NOFOLLOW) != 0 && errno == ENOENT;
    // A mount that resolves all links cannot remove a dangling one.
    const Fd file(openat(folder, one, O_WRONLY | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600));
    unlinkat(folder, other, 0);
    if (has_hard_link) attempt(linkat(folder, one, folder, other, 0), "hard links");
    attempt(futimens(file.get(), times), "modification times");
    attempt(fchmod(file.get(), 0640), "file modes");
    const auto& all = manifest.archive->entries;
    if (job.restore == Restore::kAll && !all.empty())
      attempt(fchown(file.get(), all[0].uid, static_cast<gid_t>(-1)), "owners (--same-owner)");
    unlinkat(folder, one, 0);
  }
  if (lacking == nullptr) return {};
  return io_error(Cause::kUnsupported, "the file system of ", target.string(),
                  " cannot store the content's ", lacking,
                  "; fetch to another one, or seed the content ",
                  restores ? "without --archive" : "with --dereference");
}

// No folder can be renamed onto a non-empty one, and overlayfs checks its own condition first.
Status probe_replacement(const std::filesystem::path& target) {
  std::string probe = target.parent_path() / ".p2p-probe-XXXXXX";
  if (!FileSystem::at(target).has_lower_layers || mkdtemp(probe.data()) == nullptr) return {};
  const std::string inner = probe + "/full";
  const bool is_fixed = mkdir(inner.c_str(), 0700) == 0 &&
                        rename(target.c_str(), probe.c_str()) != 0 && errno == EXDEV;
  rmdir(inner.c_str());
  rmdir(probe.c_str());
  if (!is_fixed) return {};
  return exists_error(Cause::kUnsupported, target.string(),
                      " cannot be replaced, since it is part of the container's image (overlayfs); "
                      "pass --update --delete instead of --overwrite");
}

}  // namespace p2p
