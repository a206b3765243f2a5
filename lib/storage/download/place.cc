#include "storage/download/place.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <system_error>

#include "absl/strings/str_cat.h"
#include "base/hex_id.h"
#include "os/mounts.h"
#include "storage/download/partial_folder.h"
#include "storage/download/target_folders.h"
#include "storage/files/folders.h"
#include "storage/files/placeholders.h"
#include "storage/records/url_copy.h"

namespace p2p {
namespace {

namespace fs = std::filesystem;

constexpr const char* kThereAlready =
    " already exists; choose another target with -o, pass --update to update it or --overwrite to "
    "replace it";

Error taken(const fs::path& target, const std::string& how) {
  return exists_error(target.string() + how);
}

std::string inside(const fs::path& target) {
  return absl::StrCat("fetch into it with -o ", target.string(), "/");
}

bool leads_to_folder(int parent, const std::string& name) {
  struct stat status {};
  return fstatat(parent, name.c_str(), &status, 0) == 0 && S_ISDIR(status.st_mode);
}

// The kernel's limit for one lookup (path_resolution(7)).
constexpr int kMaxSymlinkHops = 40;

// Also true for a device that is absent now, such as an inactive logical volume, and for a link to
// a file descriptor, such as /dev/stdout, whatever that is redirected to.
bool leads_to_special_file(fs::path link) {
  std::error_code failure;
  const fs::file_status end = fs::status(link, failure);
  if (fs::is_other(end)) return true;
  for (int hop = 0; hop < kMaxSymlinkHops; ++hop) {
    const fs::path text = fs::read_symlink(link, failure);
    if (failure) break;
    const fs::path next = fs::absolute(link.parent_path() / text, failure);
    link = fs::weakly_canonical(next.parent_path(), failure) / next.filename();
    if (failure) break;
    const std::string& path = link.native();
    if (path.starts_with("/proc/")) return true;
    if (!fs::exists(end) && path.starts_with("/dev/") && !path.starts_with("/dev/shm/"))
      return true;
  }
  return false;
}

}  // namespace

fs::path intended_place(const std::optional<fs::path>& output, const Manifest& manifest) {
  if (!output || output->empty()) return manifest.name;
  std::error_code failure;
  const fs::path last = output->filename();
  const bool is_spelled_as_folder = last.empty() || last == "." || last == "..";
  const bool goes_inside = is_spelled_as_folder || (manifest.root == Manifest::Root::kFile &&
                                                    fs::is_directory(*output, failure));
  return goes_inside ? *output / manifest.name : *output;
}

Result<fs::path> place_of(const std::optional<fs::path>& output, const Manifest& manifest) {
  std::error_code failure;
  if (output && !output->empty() && !output->has_filename())
    fs::create_directories(output->parent_path(), failure);
  if (failure) return system_error("create the folder", *output, failure.value());
  return intended_place(output, manifest);
}

std::optional<ContentId> release_at(const std::filesystem::path& real) {
  if (real.parent_path().filename() != "releases") return std::nullopt;
  return id_of_hex<ContentId>(real.filename().string());
}

Status check_unambiguous(const std::optional<fs::path>& output, const Manifest& manifest,
                         const Placement& placement) {
  if (!placement.deletes || placement.is_exact || !output ||
      manifest.root != Manifest::Root::kFolder)
    return {};
  if (placement.url_copy && placement.url_copy->objects().manifest) return {};  // it has checked
  std::error_code ignored;
  const fs::path outer = (fs::absolute(*output, ignored) / "").lexically_normal().parent_path(),
                 inner = outer / manifest.name;
  if (!fs::is_directory(inner, ignored) || fs::is_empty(inner, ignored)) return {};
  const auto entries_at = [&](const fs::path& place) -> Result<std::size_t> {
    const Fd root(::open(place.c_str(), O_PATH | O_DIRECTORY | O_CLOEXEC));
    if (!root) return system_error("open the folder", place, errno);
    Looker looker(root.get(), place);
    std::size_t count = 0;
    for (const Entry& entry : manifest.entries) {
      P2P_ASSIGN(const FileStatus status, looker.look(entry.path));
      count += status ? 1 : 0;
    }
    return count;
  };
  P2P_ASSIGN(const std::size_t at_outer, entries_at(outer));
  P2P_ASSIGN(const std::size_t at_inner, entries_at(inner));
  const bool means_inner = intended_place(output, manifest) != *output;
  const bool has_namesake = std::ranges::any_of(manifest.entries, [&](const Entry& entry) {
    return entry.path.starts_with(manifest.name + "/");
  });
  const bool looks_like_package = has_namesake && outer.filename() == manifest.name &&
                                  !fs::exists(inner / manifest.name, ignored);
  if (means_inner ? at_outer <= at_inner && !looks_like_package : at_inner <= 2 * at_outer)
    return {};
  return usage_error(
      "-o ", output->string(), " would delete files in ", (means_inner ? inner : outer).string(),
      ", but the copy of ", manifest.name, " seems to be ", (means_inner ? outer : inner).string(),
      "; nothing was changed. ",
      means_inner ? "Pass one of these two paths to -o, without a trailing '/'"
                  : "Pass that path to -o, or run the command once without --delete");
}

Result<Standing> look_at_target(int parent, const std::string& name, const fs::path& target,
                                Manifest::Root root, bool overwrite) {
  struct stat status {};
  if (fstatat(parent, name.c_str(), &status, AT_SYMLINK_NOFOLLOW) != 0) {
    if (errno == ENOENT) return Standing::kFree;
    return system_error("stat", target, errno);
  }
  const mode_t mode = status.st_mode;
  if (S_ISDIR(mode)) {
    if (root == Manifest::Root::kFile)
      return taken(
          target,
          " is a folder and cannot be replaced by a file; choose another target with -o, or " +
              inside(target));
    if (is_mount_point(parent, name)) return Standing::kVolume;
    if (std::error_code ignored; !overwrite && fs::is_empty(target, ignored))
      return taken(target, " already exists and is empty; pass --update or --overwrite, or " +
                               inside(target));
    if (!overwrite) return taken(target, kThereAlready + (", or " + inside(target)));
    // The swap would carry the mount away with the old tree.
    if (const auto mount = find_mount_beneath(target))
      return taken(target, absl::StrCat(" cannot be replaced: ", mount->string(),
                                        " is a mount point; unmount it, choose another target with "
                                        "-o, or pass --update instead"));
    return Standing::kFree;
  }
  if (!S_ISREG(mode) && !S_ISLNK(mode))
    return taken(target, " is a FIFO, socket or device, and cannot be replaced");
  if (S_ISLNK(mode) && leads_to_special_file(target))
    return taken(target,
                 " is a symlink to a FIFO, socket or device, and cannot be replaced; to write into "
                 "it, use -o - and redirect the output");
  if (S_ISREG(mode) && is_mount_point(parent, name))
    return taken(target, " is a mount point and cannot be replaced; choose another target with -o");
  if (overwrite) return Standing::kFree;
  if (leads_to_folder(parent, name))
    return taken(target, (root == Manifest::Root::kFolder
                              ? kThereAlready
                              : " already exists; choose another target with -o") +
                             (", or " + inside(target)));
  return taken(target, kThereAlready);
}

Status check_empty(const Fd& volume, const std::string& partial, const fs::path& target) {
  P2P_ASSIGN(const std::vector<Listed> names, list_folder(volume, target));
  for (const auto& [name, type] : names) {
    if (name == kLostAndFound || name == partial) continue;
    if (PartialFolder::is_variant_of(name, partial)) continue;
    if (is_placeholder(volume.get(), name) || is_trash_name(name)) continue;
    return taken(
        target,
        absl::StrCat(" is a mounted volume, which cannot be replaced, and '", name,
                     "' already exists in it; pass --update, empty it, or fetch into it with -o ",
                     target.string(), "/"));
  }
  return {};
}

}  // namespace p2p
