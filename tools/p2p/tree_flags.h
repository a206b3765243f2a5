// The flags that choose which files below a path are seeded, and with what metadata.
#pragma once

#include <string>
#include <vector>

#include "base/result.h"
#include "content/excludes.h"
#include "tools/p2p/parser/command_spec.h"

namespace p2p::cli {

struct TreeFlags {
  std::vector<std::string> exclude, exclude_from;
  bool gitignore = false, dereference = false, archive = false;
  std::string chunking, private_entries;  // empty if not given
};

// The file may be a pipe. Of a longer one, it returns `max_bytes` and one more.
Result<std::string> read_flag_file(const char* flag, const std::string& path,
                                   std::size_t max_bytes);

// --exclude, --exclude-from, --gitignore and --dereference.
void add_selection_flags(CommandSpec& command, TreeFlags& flags);
// Those, --archive, --private and --chunking.
void add_tree_flags(CommandSpec& command, TreeFlags& flags);

// Reads the files of --exclude-from, which may be pipes, so call it once. As in git, --exclude
// overrides them. The result has the defaults of `seed`, and still needs source_excludes().
Result<TreeOptions> parse_tree_flags(const TreeFlags& flags);
// The same with source_excludes(), for the paths that will be walked.
Result<TreeOptions> read_tree_flags(const TreeFlags& flags, const std::vector<std::string>& paths);

// Nothing if the flag is not given.
std::optional<PrivateEntries> parse_private_flag(const std::string& mode);

// For a path that does not give a link's id, if no peer has sent the link's manifest.
Error with_tree_advice(const Error& why, const std::string& path);

// For a command that walks no path this time.
void warn_of_unused_tree_flags(const std::string& reason);

}  // namespace p2p::cli
