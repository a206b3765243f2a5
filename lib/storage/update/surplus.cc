#include "storage/update/surplus.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <set>
#include <utility>

#include "content/path_rules.h"
#include "content/unmatched_patterns.h"
#include "os/mounts.h"
#include "os/state_folder.h"
#include "storage/download/part_record.h"
#include "storage/download/partial_folder.h"
#include "storage/download/target_folders.h"
#include "storage/files/folders.h"
#include "storage/files/placeholders.h"
#include "storage/scan/source_excludes.h"

namespace p2p {
namespace {

struct Child {
  std::string name;
  bool is_folder = false, may_be_link = false;
};

// By its shape, since it may be another user's, and its process need not be running.
bool is_own_folder(const Fd& folder, const std::vector<Listed>& names) {
  const auto has = [&](const std::string& name) {
    return std::ranges::binary_search(names, name, {}, &Listed::name);
  };
  if ((has("lock") && has("contents") && has("removed")) || has(".follow-lock")) return true;
  for (const auto& [name, magic] : {std::pair("replicas", "p2pq"), {"names", "p2pn"}})
    if (std::string start(4, ' ');
        has(name) &&
        try_read_all(try_open_beneath(folder.get(), name, O_RDONLY, 0).fd.get(), start.data(), 4,
                     0) == 0 &&
        start == magic)
      return true;
  for (const auto& [name, suffix] :
       {std::pair("seeds", ".json"), {"hashes", ".hashes"}, {"names", ".word"}}) {
    if (!has(name)) continue;
    if (const auto files =
            list_folder(try_open_beneath(folder.get(), name, O_RDONLY | O_DIRECTORY, 0).fd, {}, 16))
      for (const Listed& file : *files)
        if (file.name.ends_with(suffix) &&
            file.name.find_first_not_of("0123456789abcdef") == 2 * ContentId::kSize)
          return true;
  }
  return false;
}

const Entry* first_from(const Manifest& manifest, const std::string& path) {
  const auto at = std::ranges::lower_bound(manifest.entries, path, {}, &Entry::path);
  return at == manifest.entries.end() ? nullptr : &*at;
}

const Entry* entry_at(const Manifest& manifest, const std::string& path) {
  const Entry* const entry = first_from(manifest, path);
  return entry != nullptr && entry->path == path ? entry : nullptr;
}

bool has_folder(const Manifest& manifest, const std::string& path) {
  if (const Entry* const entry = entry_at(manifest, path))
    return entry->kind == Entry::Kind::kEmptyFolder;
  const Entry* const below = first_from(manifest, path + "/");
  return below != nullptr && is_below(below->path, path);
}

// The highest folder of this path that the content lacks, or else the path itself.
std::string top_of_surplus(const Manifest& manifest, const std::string& path) {
  std::size_t end = path.find('/');
  while (end != path.npos && has_folder(manifest, path.substr(0, end)))
    end = path.find('/', end + 1);
  return path.substr(0, end);
}

// A receiver refuses no pattern of a content. One that has too many readings protects only what it
// matches itself, and the others keep theirs.
std::vector<DoubtfulExclude> doubts_about_source(std::vector<std::string> excludes,
                                                 const ExcludeTop& top) {
  std::erase_if(excludes, [](const std::string& each) {
    return !each.starts_with('!') && !without_inner_double_stars(each);
  });
  return doubts_about(excludes, top).value_or({});
}

class SurplusSearch {
 public:
  SurplusSearch(const Manifest& manifest, PartFilter filter, NamePatterns excepted,
                const std::vector<std::string>& unseen, std::filesystem::path shown)
      : unmatched({{}, unseen}),
        manifest_(manifest),
        filter_(std::move(filter)),
        excepted_(std::move(excepted)),
        shown_(std::move(shown)) {
    if (const auto state = state_folder()) stat(state->c_str(), &state_);
  }

  // Returns whether everything in the folder goes. `prefix` is its path with a '/', or empty.
  Result<bool> search(const Fd& folder, const std::string& prefix, std::size_t depth) {
    if (depth > kMaxSurplusDepth)
      return limit_error((shown_ / prefix).string() +
                         " is nested too deeply for --delete; remove it");
    P2P_ASSIGN(const std::vector<Listed> names, list_folder(folder, shown_ / prefix));
    struct stat own {};
    fstat(folder.get(), &own);
    if ((own.st_dev == state_.st_dev && own.st_ino == state_.st_ino) ||
        is_own_folder(folder, names)) {
      found.notes.push_back((shown_ / prefix).string() +
                            " holds the state of p2p, so nothing in it is deleted");
      return false;
    }
    bool is_emptied = true;
    for (const auto& [name, type] : names) {
      Child child{
          name, type == DT_DIR,
          !(excepted_.empty() && excluded.empty()) && (type == DT_LNK || type == DT_UNKNOWN)};
      if (type == DT_UNKNOWN) {
        P2P_ASSIGN(const FileStatus status, stat_at(folder.get(), name, shown_ / prefix));
        child.is_folder = status && S_ISDIR(status->st_mode);
      }
      P2P_ASSIGN(const bool goes, visit(folder, child, prefix + child.name, depth));
      is_emptied &= goes;
    }
    return is_emptied;
  }

  NamePatterns excluded;
  ExcludeCheck own_doubts{{}}, source_doubts{{}};
  bool has_spared = false;
  Surplus found;
  UnmatchedPatterns unmatched;

 private:
  Result<bool> visit(const Fd& folder, const Child& child, const std::string& path,
                     std::size_t depth) {
    // `--except logs/` also means a symlink to a folder, and one whose end cannot be examined.
    const Result<FileStatus> end =
        child.may_be_link ? stat_at(folder.get(), child.name, {}, 0) : FileStatus();
    const bool leads_to_folder = child.is_folder || !end || (*end && S_ISDIR((*end)->st_mode));
    unmatched.add(path, leads_to_folder);
    // A file that the content replaces is no surplus; a folder in a file's place is.
    if (!child.is_folder && entry_at(manifest_, path) != nullptr) return false;
    const bool is_content_folder = has_folder(manifest_, path);
    if (!child.is_folder && is_content_folder) return false;
    if (path == kLostAndFound || PartialFolder::is_name_of_one(child.name) ||
        PartRecord::is_name_of_one(child.name))
      return false;
    if (is_protected(path, leads_to_folder)) return false;
    const bool is_selected = !is_content_folder && filter_.selects(path, child.is_folder);
    if (!child.is_folder && is_placeholder(folder.get(), child.name)) {
      if (is_selected) found.placeholders.push_back(path);
      return true;
    }
    if (is_mount_point(folder.get(), child.name)) {
      if (is_selected)
        found.notes.push_back((shown_ / path).string() + " is a mount point, and is not deleted");
      return false;
    }
    if (is_selected && is_other_spelling(folder, child, path)) return false;
    if (child.is_folder) {
      const Opened inner = try_open_beneath(folder.get(), child.name, O_RDONLY | O_DIRECTORY, 0);
      if (is_missing_or_other(inner.error_number)) return false;
      if (!inner.fd) {
        const Error error = open_error(shown_ / path, inner.error_number);
        return inner.error_number != EACCES
                   ? error
                   : error.reworded(error.message, "; leave it out with --except");
      }
      P2P_ASSIGN(const bool is_emptied, search(inner.fd, path + "/", depth + 1));
      if (!is_emptied) return false;
    }
    if (!is_selected) return false;
    found.all.push_back(child.is_folder ? path + "/" : path);
    return true;
  }

  bool is_protected(const std::string& path, bool is_folder) {
    if (excluded.match(path, is_folder) || excepted_.match(path, is_folder)) {
      own_doubts.add_harmless(path, is_folder);
      if (found.first_excluded.empty()) found.first_excluded = path;
      return true;
    }

    const bool has_other_reading = source_doubts.add(path, is_folder, false);
    if (!own_doubts.add(path, is_folder, false) && !has_other_reading) return false;
    if (found.first_excluded.empty()) found.first_excluded = path;
    if (!std::exchange(has_spared, true))
      found.notes.push_back("not deleting " + (shown_ / path).string() +
                            " and the like, which an exclude may have been meant for; a pattern "
                            "that starts with '/' matches only at the top of the folder");
    return true;
  }

  // Whether `name` leads to the directory entry of `child`. A hard link is another entry.
  static bool is_alias_of(const Fd& folder, const Child& child, const std::string& name) {
    struct stat own = {}, other = {};
    if (fstatat(folder.get(), child.name.c_str(), &own, AT_SYMLINK_NOFOLLOW) != 0 ||
        fstatat(folder.get(), name.c_str(), &other, AT_SYMLINK_NOFOLLOW) != 0)
      return false;
    return own.st_ino == other.st_ino && (child.is_folder || own.st_nlink == 1);
  }

  // On a file system that ignores case, "Readme" in the target is the content's "README".
  bool is_other_spelling(const Fd& folder, const Child& child, const std::string& path) {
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
    return name != child.name && is_alias_of(folder, child, name);
  }

  using Spelling = std::pair<std::string, std::string_view>;  // the collision key of a path
  const Manifest& manifest_;
  PartFilter filter_;
  NamePatterns excepted_;  // such a folder is not opened
  std::filesystem::path shown_;
  struct stat state_ {};  // of this user's state folder
  std::vector<Spelling> spellings_;
};

}  // namespace

void spare_new_paths(Surplus& surplus, const std::vector<std::string>& earlier) {
  std::string last_new;
  for (std::string& path : std::exchange(surplus.all, {}))
    if (!std::ranges::binary_search(earlier, path))
      last_new = std::move(path);
    else if (!path.ends_with('/') || !last_new.starts_with(path))
      surplus.all.push_back(std::move(path));
}

void spare_extensions(Surplus& surplus, const Manifest& manifest,
                      const std::vector<std::string>& extensions) {
  if (extensions.empty()) return;

  const auto is_spared = [&](const std::string& file) {
    return std::ranges::count(extensions, std::filesystem::path(file).extension().native()) > 0;
  };
  std::set<std::string> spared;
  for (const std::string& path : surplus.all)
    if (!path.ends_with('/') && is_spared(path)) spared.insert(top_of_surplus(manifest, path));

  surplus.withheld = std::erase_if(surplus.all, [&](const std::string& path) {
    return spared.contains(top_of_surplus(manifest, path));
  });
}

Result<Surplus> find_surplus(const Manifest& manifest, const SurplusRules& rules, const Fd& target,
                             const std::filesystem::path& shown) {
  P2P_ASSIGN(PartFilter filter, PartFilter::parse(rules.patterns));
  P2P_ASSIGN(NamePatterns excepted, NamePatterns::parse(rules.patterns.except));
  SurplusSearch search(manifest, std::move(filter), std::move(excepted), rules.unmatched, shown);
  P2P_ASSIGN(search.excluded, NamePatterns::parse(rules.excludes));

  const ExcludeTop top = exclude_top(shown, manifest.name);
  P2P_ASSIGN(std::vector<DoubtfulExclude> doubts, doubts_about(rules.unmatched, top));
  doubts.insert(doubts.end(), rules.doubts.begin(), rules.doubts.end());
  search.own_doubts = ExcludeCheck(doubts);
  search.source_doubts = ExcludeCheck(doubts_about_source(rules.excludes, top));

  P2P_TRY(search.search(target, "", 0));
  for (const Entry& entry : manifest.entries) search.own_doubts.add_harmless(entry.path, false);
  P2P_TRY(search.own_doubts.verdict(shown / ""));
  search.unmatched.add(manifest);
  if (!search.has_spared) search.found.unused_patterns = search.unmatched.left().except;
  return std::move(search.found);
}

}  // namespace p2p
