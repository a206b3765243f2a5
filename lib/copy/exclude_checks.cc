#include "copy/exclude_checks.h"

#include <fnmatch.h>

#include "absl/strings/str_cat.h"
#include "content/name_pattern.h"
#include "copy/location.h"
#include "os/private_file.h"
#include "os/state_file.h"

namespace p2p::copy {
namespace {

namespace fs = std::filesystem;

// Patterns are relative, so one that begins with the path of `folder` matches nothing, unless
// `tree` repeats that path. Returns the rest of such a pattern, or an empty string.
std::string after_path(const std::string& pattern, const std::string& folder,
                       const std::string& tree) {
  if (!pattern.starts_with('/')) return "";
  const std::string first = pattern.substr(0, pattern.find('/', 1) + 1);
  const bool may_be_glob = folder.starts_with(first) && !may_exist(tree + first);

  std::error_code ignored;
  for (std::size_t at = 0; (at = pattern.find('/', at + 1)) != pattern.npos;) {
    const std::string start = pattern.substr(0, at);
    const bool is_folder =
        fs::equivalent(start, folder, ignored) && !fs::exists(tree + start, ignored);
    const bool is_glob = may_be_glob && fnmatch(start.c_str(), folder.c_str(), FNM_PATHNAME) == 0;
    if (is_folder || is_glob) return pattern.substr(at);
  }
  return "";
}

// Looks at excluded files too. A folder that cannot be listed can be neither copied nor emptied.
Status check_doubts(const std::vector<DoubtfulExclude>& doubts, const fs::path& root) {
  std::vector<std::pair<NamePattern, std::string>> meanings;
  for (const DoubtfulExclude& doubt : doubts)
    if (auto meant = NamePattern::parse(doubt.meant))
      meanings.emplace_back(*std::move(meant), doubt.refusal);
  if (meanings.empty() || !may_exist(root)) return {};

  std::error_code failure, ignored;
  const auto check = [&](const fs::directory_entry& entry, const std::string& path) -> Status {
    for (const auto& [meant, refusal] : meanings)
      if (meant.matches(path, entry.is_directory(ignored)))
        return usage_error(entry.path().string(), ": ", refusal);
    return {};
  };
  if (!fs::is_directory(root, ignored)) return check({root, ignored}, root.filename());

  fs::recursive_directory_iterator at(root, fs::directory_options::skip_permission_denied, failure);
  for (; !failure && at != end(at); at.increment(failure))
    P2P_TRY(check(*at, at->path().lexically_relative(root)));
  return failure ? system_error("list", root, failure.value()) : Status();
}

}  // namespace

Status check_excludes_at_source(const SeedJob& job, const fs::path& source,
                                const Manifest& content) {
  for (const std::string& each : job.tree.excludes)
    if (const std::string rest = after_path(expand_home(each), source, source); !rest.empty())
      if (const Entry* const entry = first_match(rest, content))
        return usage_error("the exclude '", each, "' does not exclude ", entry->path,
                           ", because patterns are relative to the source; write '", rest, "'");
  return check_doubts(job.doubts, source);
}

Status check_excludes_at_target(const FetchJob& job, const fs::path& target,
                                const std::string& home) {
  if (!job.placement.deletes && !job.overwrite) return {};

  std::vector<DoubtfulExclude> doubts = job.doubts;
  for (const std::string& pattern : job.part.except) {
    // No shell expands the "~" of --exclude=~/logs.
    for (const std::string& rest :
         {after_path(expand_home(pattern, home), target, target),
          after_path(expand_home(pattern, job.source.home), job.source.path, target)})
      if (rest.size() > 1)
        doubts.push_back({rest, absl::StrCat("the exclude '", pattern,
                                             "' would protect nothing; write '", rest, "'")});
  }
  return check_doubts(doubts, target);
}

}  // namespace p2p::copy
