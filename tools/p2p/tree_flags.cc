#include "tools/p2p/tree_flags.h"

#include <filesystem>

#include "absl/strings/str_cat.h"
#include "content/name_pattern.h"
#include "os/private_file.h"
#include "tools/p2p/commands.h"
#include "tools/p2p/flag_warnings.h"

namespace p2p::cli {
namespace {

Result<std::vector<std::string>> read_ignore_file(const std::string& path) {
  P2P_ASSIGN(const std::string text, read_flag_file("--exclude-from", path, kMaxIgnoreFileBytes));
  auto patterns = parse_ignore_file(text);
  if (patterns) return patterns;
  return usage_error("--exclude-from: ", path, ": ", patterns.error().message);
}

// `seed app --exclude app/.env`, as a shell completes it, would ship the file.
Status check_patterns_lack_root(const std::vector<std::string>& patterns, const std::string& root) {
  namespace fs = std::filesystem;
  std::error_code ignored;
  const fs::path folder = fs::weakly_canonical(root, ignored);
  for (const std::string& pattern : patterns) {
    const fs::path given(pattern);
    if (pattern.find('/') == std::string::npos || !fs::exists(given, ignored) ||
        fs::exists(folder / given.relative_path(), ignored))
      continue;
    const std::string inside =
        fs::weakly_canonical(given, ignored).lexically_relative(folder).string();
    if (inside.empty() || inside == "." || inside.starts_with("../") || inside == "..") continue;
    return usage_error("--exclude ", pattern, " does not match that path, because patterns ",
                       "are relative to ", root, "; write --exclude ", exclude_argument(inside));
  }
  return {};
}

}  // namespace

Result<std::string> read_flag_file(const char* flag, const std::string& path,
                                   std::size_t max_bytes) {
  const auto text = read_file_start(path, max_bytes + 1);
  return text ? text : text.error().prefixed(absl::StrCat(flag, ": "));
}

void add_selection_flags(CommandSpec& command, TreeFlags& flags) {
  add_option(command, "--exclude PATTERN", flags.exclude,
             "Exclude the files that match this .gitignore pattern")
      ->group(FlagGroup::kSelection)
      ->frequent();
  add_option(command, "--exclude-from FILE", flags.exclude_from,
             "Read exclude patterns from this file, in .gitignore syntax")
      ->group(FlagGroup::kSelection);
  add_option(command, "-L,--dereference", flags.dereference,
             "Follow symlinks, and take their targets instead")
      ->group(FlagGroup::kSelection);
}

void add_tree_flags(CommandSpec& command, TreeFlags& flags) {
  add_selection_flags(command, flags);
  add_option(command, "-a,--archive", flags.archive,
             "Preserve modes, times, hard links, owners and extended attributes. The content id "
             "covers them")
      ->group(FlagGroup::kSelection)
      ->frequent();
  add_flag_option(
      command, "--private MODE", flags.private_entries,
      "For files and folders that other users cannot read: `keep` them private in every "
      "copy (the default), `open` them, or `refuse` them (the default of publish)")
      ->one_of({"keep", "open", "refuse"})
      ->group(FlagGroup::kSelection);
  add_flag_option(command, "--chunking MODE", flags.chunking,
                  "How to cut a folder into chunks: at the borders of `files` (the default), or "
                  "at `fixed` offsets. That changes the id")
      ->group(FlagGroup::kSelection);
}

Result<TreeOptions> read_tree_flags(const TreeFlags& flags, const std::vector<std::string>& paths) {
  TreeOptions tree{{}, flags.dereference, flags.archive, flags.chunking != "fixed"};
  if (tree.cuts_at_files && !flags.chunking.empty() && flags.chunking != "files")
    return usage_error("--chunking: must be fixed or files, not " + flags.chunking);
  tree.private_entries = flags.private_entries == "open"     ? PrivateEntries::kOpen
                         : flags.private_entries == "refuse" ? PrivateEntries::kRefuse
                                                             : PrivateEntries::kKeep;
  if (tree.archive && tree.private_entries == PrivateEntries::kOpen)
    return usage_error(
        "--private open and --archive cannot be combined: an archive keeps its modes");

  for (const std::string& path : flags.exclude_from) {
    P2P_ASSIGN(const auto patterns, read_ignore_file(path));
    tree.excludes.insert(tree.excludes.end(), patterns.begin(), patterns.end());
  }
  tree.excludes.insert(tree.excludes.end(), flags.exclude.begin(), flags.exclude.end());
  if (const auto parsed = parse_excludes(tree.excludes); !parsed)
    return usage_error("--exclude: " + parsed.error().message);
  tree.records_excludes = !tree.excludes.empty();
  if (paths.size() != 1) return tree;
  if (std::error_code ignored; std::filesystem::is_regular_file(paths.front(), ignored))
    for (const char* flag : {"--exclude", "--exclude-from"})
      warn_of_no_effect(flag, "on a single file");
  P2P_TRY(check_patterns_lack_root(flags.exclude, paths.front()));
  return tree;
}

void warn_of_unused_tree_flags(const std::string& reason) {
  for (const char* flag :
       {"--exclude", "--exclude-from", "--dereference", "--archive", "--private", "--chunking"})
    warn_of_no_effect(flag, reason);
}

}  // namespace p2p::cli
