// Fills a Staging with clones of, or hard links to, the files of a complete copy.
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>

#include "absl/strings/str_cat.h"
#include "content/hash_chunks.h"
#include "os/reflink.h"
#include "storage/download/staging.h"
#include "storage/files/holes.h"

namespace p2p {
namespace {

namespace fs = std::filesystem;

// The file system has no such thing, or not between these two places or for this user; another way
// may do.
bool is_unsupported(int error_number) {
  constexpr std::array kErrors = {EOPNOTSUPP, ENOSYS, ENOTTY, EINVAL, EXDEV, EPERM, EACCES, EMLINK};
  return std::ranges::count(kErrors, error_number) > 0;
}

}  // namespace

class Staging::Copier {
 public:
  Copier(Staging& staging, const fs::path& source, CopyMode mode,
         const std::function<bool(std::uint64_t)>& progress)
      : staging_(staging), job_(staging.job_), source_(source), mode_(mode), progress_(progress) {}

  Result<CopyMode> run() {
    P2P_TRY(clear());
    if (const Status shared = share_all(); !shared) {
      P2P_TRY(clear());
      return shared.error();
    }
    staging_.copied_ = mode_;
    return mode_;
  }

 private:
  static Error interrupted() { return interrupted_error("interrupted"); }
  static Error damaged(const fs::path& path) {
    return corrupt_error(path.string() + " is corrupt or unreadable");
  }

  Status clear() {
    staging_.copied_.reset();
    P2P_TRY(remove_tree_at(staging_.partial_.fd().get(), PartialFolder::kData,
                           staging_.partial_.path()));
    P2P_TRY(staging_.open_data());
    return {};
  }

  // A part also takes the other files in its chunks, which the hashes cover. commit() removes them.
  Status share_all() {
    const fs::path folder = job_.is_folder() ? source_ : source_.parent_path();
    from_ = open_folder(folder);
    if (!from_) return damaged(folder);
    const Manifest& manifest = *job_.manifest;
    const Bitfield chunks = Part{staging_.plan_.chosen}.chunks(manifest);
    const Layout layout = manifest.layout();
    const auto is_hashed = [&](std::uint64_t offset) {
      return chunks.test(layout.chunk_at(offset));
    };
    std::uint64_t end = 0;
    for (std::size_t i = 0; i < manifest.entries.size(); ++i) {
      const Entry& entry = manifest.entries[i];
      if (!entry.is_file()) continue;
      const std::uint64_t start = end;
      end += entry.size_bytes;
      if (!staging_.plan_.chosen[i] && !(end > start && (is_hashed(start) || is_hashed(end - 1))))
        continue;
      P2P_TRY(share(entry));
      done_ += entry.size_bytes;
      if (!progress_(done_)) return interrupted();
    }
    return verify(chunks);
  }

  // Hashes the new files and not the source, which a repair may have replaced by now.
  Status verify(const Bitfield& chunks) const {
    const Manifest& manifest = *job_.manifest;
    P2P_ASSIGN(Fd root, duplicate(staging_.root(), staging_.partial_.path()));
    const auto files = FileSet::open_at(job_.manifest, std::move(root), PartialFolder::kData,
                                        source_, FileSet::Mode::kRead);
    Status outcome;
    const auto check = [&](ChunkIndex chunk, const Result<Digest>& hash) {
      if (!hash || *hash != manifest.chunk_hashes[chunk])
        outcome = damaged(files->path_of(chunk));
      else if (!progress_(done_))
        outcome = interrupted();
      return outcome.has_value();
    };
    P2P_TRY(hash_chunks(manifest.layout(), *files, chunks, {}, check));
    return outcome;
  }

  Status share(const Entry& entry) const {
    const bool folder = job_.is_folder();
    const std::string name = folder ? entry.path : source_.filename().string();
    const std::string target = folder ? entry.path : PartialFolder::kData;
    const int root = staging_.root().get();
    const fs::path shown = staging_.shown_root();
    const Opened file = try_open_beneath(from_.get(), name, O_RDONLY, 0);
    if (file.error_number == EACCES)
      return usage_error(Cause::kPermissionDenied,
                         "permission denied: cannot open " + (source_ / name).string());
    if (!file.fd || static_cast<std::uint64_t>(file.status.st_size) != entry.size_bytes)
      return damaged(folder ? source_ / name : source_);
    if (folder) P2P_TRY(make_folders_beneath(root, entry.path, false, shown));
    if (mode_ == CopyMode::kLink && !may_link(entry, file.status))
      return copy(entry, file, root, target, shown / target);
    const int failure =
        mode_ == CopyMode::kLink ? link(file.fd, root, target) : clone(file.fd, root, target);
    if (failure == 0) return {};
    if (!is_unsupported(failure)) return system_error("copy to", shown / target, failure);
    return usage_error(
        Cause::kUnsupported, mode_ == CopyMode::kLink ? "cannot hard-link " : "cannot clone ",
        source_.string(), " to ", job_.target.string(),
        ": both must be on one file system that supports it, and this user needs permission");
  }

  // A link has the mode and the owner of the store's file. Root may later give a private file of a
  // release to another user.
  bool may_link(const Entry& entry, const struct stat& stored) const {
    if (!entry.is_private()) return true;
    if (job_.restore_job.limit_for(entry.audience) != Audience::kOwner) return false;
    return (stored.st_mode & (S_IRWXG | S_IRWXO)) == 0 && stored.st_uid == geteuid() &&
           !(job_.options.placement.is_release && stored.st_uid == 0);
  }

  Status copy(const Entry& entry, const Opened& file, int root, const std::string& target,
              const fs::path& shown) const {
    FolderCursor cursor(root);
    const int folder = cursor.open(folder_part(target));
    const std::string name = name_part(target);
    if (const int failure = try_copy_file(file, folder, name.c_str(), S_IRUSR | S_IWUSR))
      return system_error("copy to", shown, failure);

    const Opened made = try_open_beneath(folder, name, O_RDONLY, 0);
    if (!made.fd) return open_error(shown, made.error_number);
    RestoreJob& job = staging_.job_.restore_job;
    return finish_mode(made, entry, job.limit_for(entry.audience), job, shown);
  }

  // These two return 0 or an error number.
  static int link(const Fd& file, int root, const std::string& target) {
    FolderCursor cursor(root);
    const int folder = cursor.open(folder_part(target));
    if (folder < 0) return EIO;
    const std::string opened = absl::StrCat("/proc/self/fd/", file.get()), name = name_part(target);
    return linkat(AT_FDCWD, opened.c_str(), folder, name.c_str(), AT_SYMLINK_FOLLOW) == 0 ? 0
                                                                                          : errno;
  }

  static int clone(const Fd& file, int root, const std::string& target) {
    const Opened made = try_open_beneath(root, target, O_WRONLY | O_CREAT | O_TRUNC, 0666);
    if (!made.fd) return made.error_number;
    if (reflink(file.get(), made.fd.get())) return 0;
    // Where there are no clones some file systems say that the descriptor is none
    // (ioctl_ficlone(2)).
    return errno == EBADF ? EOPNOTSUPP : errno;
  }

  Staging& staging_;
  const StoreJob& job_;
  const fs::path source_;
  const CopyMode mode_;
  const std::function<bool(std::uint64_t)>& progress_;
  Fd from_;
  std::uint64_t done_ = 0;
};

Result<CopyMode> Staging::copy_from(const fs::path& source, CopyMode mode,
                                    const std::function<bool(std::uint64_t)>& progress) {
  return Copier(*this, source, mode, progress).run();
}

}  // namespace p2p
