#include "storage/surplus.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <utility>

#include "content/path_rules.h"
#include "os/mounts.h"
#include "storage/folders.h"
#include "storage/part_record.h"
#include "storage/partial_folder.h"
#include "storage/target_folders.h"

namespace p2p {
namespace {

struct Child {
  std::string name;
  bool is_folder = false;
};

// A pattern that begins with the target's own path would protect nothing.
Status check_start(const std::string& pattern, const Fd& target,
                   const std::filesystem::path& shown) {
  std::error_code ignored;
  for (const auto& path : {shown, shown.filename(), std::filesystem::absolute(shown, ignored)}) {
    const std::string inside = path.relative_path().string();
    if (pattern.size() > path.native().size() + 1 && is_below(pattern, path.native()) &&
        faccessat(target.get(), inside.c_str(), F_OK, AT_SYMLINK_NOFOLLOW) != 0)
      return Error{ErrorCode::kUsage, "--except '" + pattern +
                                          "' would protect nothing from --delete, since patterns "
                                          "start inside the target; write '" +
                                          pattern.substr(path.native().size()) + "'"};
  }
  return {};
}

class SurplusSearch {
 public:
  SurplusSearch(const Manifest& manifest, PartFilter filter, NamePatterns excepted,
                std::filesystem::path shown)
      : manifest_(manifest),
        filter_(std::move(filter)),
        excepted_(std::move(excepted)),
        shown_(std::move(shown)) {}

  // Returns whether everything in the folder goes. `prefix` is its path with a '/', or empty.
  Result<bool> search(const Fd& folder, const std::string& prefix, std::size_t depth) {
    if (depth > kMaxSurplusDepth)
      return Error{ErrorCode::kLimit,
                   (shown_ / prefix).string() + " is nested too deeply for --delete; remove it"};
    P2P_ASSIGN(const std::vector<Listed> names, list_folder(folder, shown_ / prefix));
    bool is_emptied = true;
    for (const auto& [name, type] : names) {
      Child child{name, type == DT_DIR};
      if (struct stat status{}; type == DT_UNKNOWN && fstatat(folder.get(), name.c_str(), &status,
                                                              AT_SYMLINK_NOFOLLOW) == 0)
        child.is_folder = S_ISDIR(status.st_mode);
      P2P_ASSIGN(const bool goes, visit(folder, child, prefix + child.name, depth));
      is_emptied &= goes;
    }
    return is_emptied;
  }

  Surplus found;

 private:
  Result<bool> visit(const Fd& folder, const Child& child, const std::string& path,
                     std::size_t depth) {
    const Entry* const entry = entry_at(path);
    const bool is_content_folder =
        entry != nullptr ? entry->kind == Entry::Kind::kEmptyFolder : has_entry_below(path);
    // A file that the content replaces is no surplus; a folder in a file's place is.
    if (!child.is_folder && (entry != nullptr || is_content_folder)) return false;
    if (path == kLostAndFound || PartialFolder::is_name_of_one(child.name) ||
        PartRecord::is_name_of_one(child.name))
      return false;
    if (excepted_.match(path, child.is_folder)) return false;
    const bool is_selected = !is_content_folder && filter_.selects(path, child.is_folder);
    if (is_mount_point(folder.get(), child.name)) {
      if (is_selected) found.mounts.push_back(path);
      return false;
    }
    if (is_selected && is_other_spelling(folder, child, path)) return false;
    const std::size_t tops = found.tops.size();
    if (child.is_folder) {
      P2P_ASSIGN(const Fd inner, open_beneath(folder.get(), child.name, O_RDONLY | O_DIRECTORY, 0,
                                              shown_ / folder_part(path)));
      P2P_ASSIGN(const bool is_emptied, search(inner, path + "/", depth + 1));
      if (!is_emptied) return false;
    }
    if (!is_selected) return false;
    found.tops.resize(tops);
    found.tops.push_back(path);
    found.all.push_back(child.is_folder ? path + "/" : path);
    return true;
  }

  const Entry* first_from(const std::string& path) const {
    const auto at = std::ranges::lower_bound(manifest_.entries, path, {}, &Entry::path);
    return at == manifest_.entries.end() ? nullptr : &*at;
  }
  const Entry* entry_at(const std::string& path) const {
    const Entry* const entry = first_from(path);
    return entry != nullptr && entry->path == path ? entry : nullptr;
  }
  bool has_entry_below(const std::string& path) const {
    const Entry* const entry = first_from(path + "/");
    return entry != nullptr && is_below(entry->path, path);
  }

  // On a file system that ignores case, "Readme" in the target is the content's "README".
  bool is_other_spelling(const Fd& folder, const Child& child, const std::string& path) {
    if (!check_path(path)) return false;
    if (spellings_.empty()) {
      for (const Entry& entry : manifest_.entries)
        spellings_.emplace_back(collision_key(entry.path), entry.path);
      for (const std::string_view each : parent_folders(manifest_, true))
        spellings_.emplace_back(collision_key(each), each);
      std::ranges::sort(spellings_);
    }
    const std::string key = collision_key(path);
    const auto twin = std::ranges::lower_bound(spellings_, key, {}, &Spelling::first);
    if (twin == spellings_.end() || twin->first != key) return false;
    const std::string name = name_part(twin->second);
    struct stat own {
    }, other{};
    return name != child.name &&
           fstatat(folder.get(), child.name.c_str(), &own, AT_SYMLINK_NOFOLLOW) == 0 &&
           fstatat(folder.get(), name.c_str(), &other, AT_SYMLINK_NOFOLLOW) == 0 &&
           own.st_ino == other.st_ino && (child.is_folder || own.st_nlink == 1);
  }

  using Spelling = std::pair<std::string, std::string_view>;  // the collision key of a path
  const Manifest& manifest_;
  PartFilter filter_;
  NamePatterns excepted_;  // such a folder is not opened
  std::filesystem::path shown_;
  std::vector<Spelling> spellings_;
};

}  // namespace

Result<Surplus> find_surplus(const Manifest& manifest, const PartPatterns& patterns,
                             const Fd& target, const std::filesystem::path& shown) {
  P2P_ASSIGN(PartFilter filter, PartFilter::parse(patterns));
  P2P_ASSIGN(NamePatterns excepted, NamePatterns::parse(patterns.except));
  for (const std::string& pattern : patterns.except) P2P_TRY(check_start(pattern, target, shown));
  SurplusSearch search(manifest, std::move(filter), std::move(excepted), shown);
  P2P_TRY(search.search(target, "", 0));
  return std::move(search.found);
}

}  // namespace p2p
