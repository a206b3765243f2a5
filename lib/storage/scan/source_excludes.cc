#include "storage/scan/source_excludes.h"

#include <fnmatch.h>
#include <sys/stat.h>

#include <algorithm>
#include <cstdlib>

#include "content/exclude_list.h"
#include "content/path_rules.h"
#include "storage/files/folders.h"
#include "storage/scan/walk.h"

namespace p2p {
namespace {

namespace fs = std::filesystem;

// Lists what the excludes leave of a tree. It skips what it cannot list, which walk_paths()
// reports.
class ExcludeSearch {
 public:
  ExcludeSearch(const GivenExcludes& given, NamePatterns excludes, ExcludeCheck& check)
      : given_(given), excludes_(std::move(excludes)), check_(check) {}

  // `path` is within the content, and empty for its top.
  Status visit(int parent, const Listed& listed, const std::string& path, const fs::path& shown) {
    const int follows = given_.dereference ? 0 : AT_SYMLINK_NOFOLLOW;
    const char* const name = listed.name.c_str();
    bool is_folder = listed.type == DT_DIR;
    if (struct stat status{}; listed.type == DT_UNKNOWN || (listed.type == DT_LNK && follows == 0))
      is_folder = fstatat(parent, name, &status, follows) == 0 && S_ISDIR(status.st_mode);

    if (!path.empty() && excludes_.match_itself(path, is_folder)) {
      check_.add_harmless(path, is_folder);
      return {};
    }
    if (!path.empty()) check_.add(path, is_folder, true);
    if (!is_folder) return {};

    const int flags = O_RDONLY | O_DIRECTORY | O_CLOEXEC | (follows == 0 ? 0 : O_NOFOLLOW);
    return visit_folder(Fd(openat(parent, name, flags)), path, shown);
  }

  // Those of the .gitignore files, each before those of its subfolders.
  const std::vector<std::string>& ignored() const { return ignored_; }

 private:
  Status visit_folder(const Fd& folder, const std::string& path, const fs::path& shown) {
    struct stat status {};
    if (!folder || fstat(folder.get(), &status) != 0) return {};
    const std::pair id(status.st_dev, status.st_ino);
    if (ancestors_.size() > kMaxPathDepth || std::ranges::count(ancestors_, id) > 0) return {};
    const auto names = list_folder(folder, shown, kMaxEntries);
    if (!names) return {};

    if (given_.gitignore && std::ranges::binary_search(*names, kGitignore, {}, &Listed::name))
      P2P_TRY(read_gitignore(folder, path, shown / kGitignore));
    ancestors_.push_back(id);
    for (const Listed& each : *names)
      P2P_TRY(visit(folder.get(), each, path.empty() ? each.name : path + "/" + each.name,
                    shown / each.name));
    ancestors_.pop_back();
    return {};
  }

  // Like git, it follows no symlink.
  Status read_gitignore(const Fd& folder, const std::string& path, const fs::path& shown) {
    P2P_ASSIGN(const FileStatus status, stat_at(folder.get(), kGitignore, shown.parent_path()));
    if (!status || !S_ISREG(status->st_mode)) return {};
    const Opened file = try_open_beneath(folder.get(), kGitignore, O_RDONLY, 0);
    if (!file.fd) return open_error(shown, file.error_number);
    if (std::cmp_greater(file.status.st_size, kMaxIgnoreFileBytes))
      return limit_error(shown.string(), " is larger than ", kMaxIgnoreFileBytes, " bytes");

    std::string text(static_cast<std::size_t>(file.status.st_size), ' ');
    if (const int failure = try_read_all(file.fd.get(), text.data(), text.size(), 0); failure != 0)
      return system_error("read", shown, failure);
    for (std::string& pattern : parse_gitignore(text, path)) {
      P2P_ASSIGN(NamePattern parsed, NamePattern::parse(pattern));
      excludes_.add_weak(std::move(parsed));
      ignored_.push_back(std::move(pattern));
    }
    return ignored_.size() > kMaxExcludes ? parse_excludes(ignored_).error() : Status();
  }

  static constexpr char kGitignore[] = ".gitignore";

  const GivenExcludes& given_;
  NamePatterns excludes_;
  ExcludeCheck& check_;
  std::vector<std::string> ignored_;
  std::vector<std::pair<dev_t, ino_t>> ancestors_;
};

}  // namespace

ExcludeTop exclude_top(const fs::path& folder, std::string name) {
  const std::string real = real_path(folder).value_or(folder);
  const auto has_path = [real](const std::string& start) {
    const auto is_folder = [&](const fs::path& path) {
      std::error_code ignored;
      return fs::equivalent(path, real, ignored);
    };
    // No shell expands the "~" of --exclude=~/logs. Under sudo, it is another user's home.
    if (const char* const home = std::getenv("HOME"); (start + "/").starts_with("~/"))
      return (start != "~" && real.ends_with(start.substr(1))) ||
             (home != nullptr && is_folder(home + start.substr(1)));

    const fs::path relative = fs::path(start).relative_path();
    const bool may_be_glob = real.starts_with(start.substr(0, start.find('/', 1)) + "/");
    return is_folder(start) || is_folder(relative) || relative == fs::path(real).filename() ||
           (may_be_glob && fnmatch(start.c_str(), real.c_str(), FNM_PATHNAME) == 0);
  };
  return {std::move(name), has_path};
}

Result<SourceExcludes> source_excludes(const std::vector<fs::path>& paths,
                                       const GivenExcludes& given) {
  const bool is_single = paths.size() == 1;
  const fs::path top = is_single ? paths.front() : paths.front().parent_path() / ".";
  SourceExcludes result{given.patterns};
  if (given.gitignore) result.patterns.insert(result.patterns.begin(), ".git");

  P2P_ASSIGN(auto doubts, doubts_about(given.patterns, exclude_top(top, given.name)));
  doubts.insert(doubts.end(), given.doubts.begin(), given.doubts.end());
  ExcludeCheck check(doubts);
  P2P_ASSIGN(NamePatterns excludes, parse_excludes(result.patterns));
  if (check.empty() && !given.gitignore) return result;

  ExcludeSearch search(given, std::move(excludes), check);
  for (const fs::path& path : paths)
    if (const auto real = real_path(path)) {
      std::error_code ignored;
      const bool is_top = is_single && fs::is_directory(*real, ignored);
      P2P_TRY(search.visit(AT_FDCWD, {*real}, is_top ? "" : given_name(path, *real), path));
    }
  std::error_code ignored;
  P2P_ASSIGN(const std::string warning,
             check.verdict(is_single && fs::is_directory(top, ignored) ? top / "" : ""));
  if (!warning.empty()) result.warnings.push_back(warning);

  // Only a host may have the files that these were meant for, and no host knows the source's path.
  for (std::string& meant : check.meant_paths()) {
    result.warnings.push_back("an exclude begins with the path of " + top.string() +
                              ", but patterns start inside that folder; adding '" + meant + "'");
    result.patterns.push_back(std::move(meant));
  }
  result.patterns.insert(result.patterns.begin(), search.ignored().begin(), search.ignored().end());
  P2P_TRY(parse_excludes(result.patterns));
  return result;
}

}  // namespace p2p
