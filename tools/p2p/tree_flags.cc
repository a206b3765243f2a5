#include "tools/p2p/tree_flags.h"

#include <filesystem>

#include "absl/strings/str_cat.h"
#include "absl/strings/strip.h"
#include "content/exclude_list.h"
#include "net/log.h"
#include "os/private_file.h"
#include "storage/files/folders.h"
#include "storage/scan/source_excludes.h"
#include "storage/scan/walk.h"
#include "tools/p2p/commands.h"
#include "tools/p2p/flag_warnings.h"

namespace p2p::cli {
namespace {

Result<std::vector<std::string>> read_ignore_file(const std::string& path) {
  P2P_ASSIGN(const std::string text, read_flag_file("--exclude-from", path, kMaxIgnoreFileBytes));
  auto patterns = parse_exclude_file(text);
  if (patterns) return patterns;
  return usage_error("--exclude-from: ", path, ": ", patterns.error().message);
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
      ->adds_to_file()
      ->group(FlagGroup::kSelection)
      ->frequent();
  add_option(command, "--exclude-from FILE", flags.exclude_from,
             "Read exclude patterns from this file, one on each line")
      ->adds_to_file()
      ->group(FlagGroup::kSelection);
  add_option(command, "--gitignore", flags.gitignore,
             "Exclude .git, and what the .gitignore files in the folder match")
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

std::optional<PrivateEntries> parse_private_flag(const std::string& mode) {
  using enum PrivateEntries;
  if (mode.empty()) return std::nullopt;
  return mode == "open" ? kOpen : mode == "refuse" ? kRefuse : kKeep;
}

Result<TreeOptions> parse_tree_flags(const TreeFlags& flags) {
  TreeOptions tree{{}, flags.dereference, flags.archive, flags.chunking != "fixed"};
  if (tree.cuts_at_files && !flags.chunking.empty() && flags.chunking != "files")
    return usage_error("--chunking: must be fixed or files, not " + flags.chunking);
  tree.private_entries = parse_private_flag(flags.private_entries).value_or(PrivateEntries::kKeep);
  if (tree.archive && tree.private_entries == PrivateEntries::kOpen)
    return usage_error(
        "--private open and --archive cannot be combined: an archive keeps its modes");

  for (const std::string& path : flags.exclude_from) {
    P2P_ASSIGN(const auto patterns, read_ignore_file(path));
    tree.excludes.insert(tree.excludes.end(), patterns.begin(), patterns.end());
  }
  for (const std::string& text : flags.exclude) {
    const auto pattern = parse_exclude(text);
    if (!pattern) return pattern.error().prefixed("--exclude: ");
    tree.excludes.push_back(*pattern);
  }
  if (const auto parsed = parse_excludes(tree.excludes); !parsed)
    return usage_error("--exclude: " + parsed.error().message);
  return tree;
}

Result<TreeOptions> read_tree_flags(const TreeFlags& flags, const std::vector<std::string>& paths) {
  P2P_ASSIGN(TreeOptions tree, parse_tree_flags(flags));
  const std::filesystem::path first = paths.front();
  if (std::error_code ignored; paths.size() == 1 && is_regular_file(first, ignored)) {
    for (const char* flag : {"--exclude", "--exclude-from", "--gitignore"})
      warn_of_no_effect(flag, "on a single file");
  } else {
    const std::string name =
        paths.size() == 1 ? given_name(first, real_path(first).value_or("")) : "";
    P2P_ASSIGN(SourceExcludes excludes,
               source_excludes({paths.begin(), paths.end()},
                               {tree.excludes, flags.gitignore, tree.dereference, name}));
    for (const std::string& warning : excludes.warnings) net::log_warn(warning);
    tree.excludes = std::move(excludes.patterns);
  }
  tree.records_excludes = !tree.excludes.empty();
  return tree;
}

Error with_tree_advice(const Error& why, const std::string& path) {
  std::error_code ignored;
  if (why.code != ErrorCode::kUnreachable || !std::filesystem::is_directory(path, ignored))
    return why;
  return why.reworded(absl::StripSuffix(why.message, "."),
                      ". An intact copy with its source's name needs no peer, if you pass the "
                      "--exclude, --exclude-from or --gitignore that the link was made with");
}

void warn_of_unused_tree_flags(const std::string& reason) {
  for (const char* flag : {"--exclude", "--exclude-from", "--gitignore", "--dereference",
                           "--archive", "--private", "--chunking"})
    warn_of_no_effect(flag, reason);
}

}  // namespace p2p::cli
