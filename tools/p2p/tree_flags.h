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
  bool dereference = false, archive = false;
  std::string chunking, private_entries;  // empty if not given
};

// The file may be a pipe. Of a longer one, it returns `max_bytes` and one more.
Result<std::string> read_flag_file(const char* flag, const std::string& path,
                                   std::size_t max_bytes);

// --exclude, --exclude-from and --dereference.
void add_selection_flags(CommandSpec& command, TreeFlags& flags);
// Those, --archive, --private and --chunking.
void add_tree_flags(CommandSpec& command, TreeFlags& flags);

// Reads the files of --exclude-from, which may be pipes, so call it once. As in git, --exclude
// overrides them. `paths` are those that will be walked. The result has the defaults of `seed`.
Result<TreeOptions> read_tree_flags(const TreeFlags& flags, const std::vector<std::string>& paths);

// For a command that walks no path this time.
void warn_of_unused_tree_flags(const std::string& reason);

}  // namespace p2p::cli
