#include "storage/download/replaced_target.h"

#include <fcntl.h>
#include <sys/xattr.h>
#include <unistd.h>

#include <cerrno>

#include "os/mounts.h"
#include "storage/files/folders.h"
#include "storage/files/metadata.h"
#include "storage/records/url_copy.h"
#include "storage/update/deletion_rule.h"
#include "storage/update/permissions.h"
#include "storage/update/surplus.h"

namespace p2p {
namespace {

// Has no other attribute than the ACL, and needs no permission to read the entry.
Result<Metadata> read_access(const NameAt& entry, const struct stat& status,
                             const std::filesystem::path& shown) {
  Metadata access{status.st_mode & ALLPERMS, status.st_uid, status.st_gid};
  P2P_ASSIGN(std::string acl, read_acl(entry.folder, entry.name, shown));
  if (!acl.empty()) access.xattrs.push_back({kAccessAcl, std::move(acl)});
  return access;
}

// Returns whether the entry has the group and the ACL of `old` afterwards.
bool adopt_readers(int fd, const Metadata& old, bool adopts_owner) {
  const bool has_group = (adopts_owner && fchown(fd, old.uid, old.gid) == 0) ||
                         fchown(fd, static_cast<uid_t>(-1), old.gid) == 0;
  fremovexattr(fd, kAccessAcl);
  if (!has_group || old.xattrs.empty()) return has_group;
  const std::string& acl = old.xattrs.front().value;
  return fsetxattr(fd, kAccessAcl, acl.data(), acl.size(), 0) == 0;
}

}  // namespace

Result<std::string> why_not_swapped(const StoreJob& job) {
  const Placement& placement = job.options.placement;
  const bool is_empty = !placement.allows_empty && !has_files(*job.manifest);
  SurplusRules rules;
  if (!placement.deletes_excluded) rules.excludes = job.manifest->excludes;
  const PartPatterns part = placement.url_copy ? placement.url_copy->patterns()
                                               : job.options.part.value_or(PartPatterns());
  rules.patterns.except = part.except;
  // A release is p2p's own folder, in which a host keeps nothing.
  if (placement.is_release || (!is_empty && rules.excludes.empty() && part.except.empty()))
    return std::string();

  const Fd folder(open(job.target.c_str(), O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC));
  if (!folder && !is_missing_or_other(errno)) {
    const Error why = system_error("open", job.target, errno);
    return why.reworded(why.message,
                        "; it is not replaced, since it may have files that must stay");
  }
  if (!folder || is_mount_point(folder.get())) return std::string();
  if (is_empty) return std::string("the source has no files");

  // Files of the content count too, since --except leaves them as they are.
  const Manifest none{Manifest::Root::kFolder, job.manifest->name};
  P2P_ASSIGN(const Surplus surplus,
             find_surplus(part.except.empty() ? *job.manifest : none, rules, folder, job.target));
  const std::string& path = surplus.first_excluded;
  return path.empty() ? path : path + " is excluded, and stays";
}

Result<std::optional<Metadata>> keep_as_closed(const NameAt& staged, const NameAt& replaced,
                                               Restore restore,
                                               const std::filesystem::path& shown) {
  const std::optional<Metadata> unchanged;
  P2P_ASSIGN(const FileStatus there, stat_at(replaced.folder, replaced.name, shown.parent_path()));
  if (!there || (!S_ISREG(there->st_mode) && !S_ISDIR(there->st_mode))) return unchanged;
  P2P_ASSIGN(Metadata old, read_access(replaced, *there, shown));
  if (S_ISREG(there->st_mode)) old.mode = with_execute_for_readers(old.mode);

  const Fd entry(openat(staged.folder, staged.name.c_str(), O_RDONLY | O_NOFOLLOW | O_CLOEXEC));
  struct stat status {};
  // A file that its owner may not read, and a link to a store, stay as they are.
  if (!entry && errno == EACCES) return unchanged;
  if (!entry || fstat(entry.get(), &status) != 0) return system_error("open", shown, errno);
  if (S_ISREG(status.st_mode) && status.st_nlink > 1) return unchanged;
  struct stat folder {};
  const bool is_trusted =
      fstat(replaced.folder, &folder) == 0 && keeps_owner(*there, folder, geteuid());
  const bool adopts_owner = is_trusted && restore != Restore::kAll;
  if (adopts_owner && S_ISREG(status.st_mode) && S_ISREG(there->st_mode) &&
      (fchown(entry.get(), old.uid, old.gid) == 0 || fchown(entry.get(), uid_t(-1), old.gid) == 0))
    fstat(entry.get(), &status);
  P2P_ASSIGN(const Metadata fresh, read_metadata(entry.get(), status, shown));
  if (!gives_more_access(fresh, old)) return unchanged;

  // The old owner of a folder must not become a reader of private files that are new.
  const bool is_public = (plain_mode(fresh) & S_IROTH) != 0;
  const bool has_readers = is_trusted && adopt_readers(entry.get(), old, adopts_owner && is_public);
  const mode_t for_all = plain_mode(old) & S_IRWXO;
  const mode_t allowed = has_readers ? old.mode : for_all << 3 | for_all;
  const mode_t mode = fresh.mode & (allowed | ~mode_t{S_IRWXG | S_IRWXO});
  if (fchmod(entry.get(), mode) != 0 && !is_refused_by_file_system(errno))
    return system_error("set the mode of", shown, errno);

  if (fstat(entry.get(), &status) != 0) return system_error("stat", shown, errno);
  P2P_ASSIGN(Metadata limited, read_metadata(entry.get(), status, shown));
  return std::optional(std::move(limited));
}

}  // namespace p2p
