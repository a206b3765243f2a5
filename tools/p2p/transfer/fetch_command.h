// The body of `p2p fetch`, for commands that do more with the copy.
#pragma once

#include "tools/p2p/engine_choice.h"

namespace p2p::cli {

// How a copy is written.
struct WriteOptions {
  Placement placement;
  bool overwrite = false, same_owner = false, dry_run = false;
  std::string private_entries = {};
};
// All of these flags; --overwrite is returned.
FlagSpec* add_write_options(CommandSpec& command, WriteOptions& options);
// Checks them, and returns the placement with what they imply.
Result<Placement> read_write_options(const WriteOptions& options, bool has_target = true);

struct FetchOptions : NetworkOptions, WriteOptions {
  SourceOptions source;
  std::string output;
  std::vector<std::string> older;
  PartPatterns part;
  double timeout_seconds = 30;
  std::optional<double> linger_seconds;
  bool json = false;
  // These need the agent.
  bool store_only = false, detach = false, pin = false;
  CopyMode copy = CopyMode::kAuto;
  // Gets the objects of a URL that the target has, and returns those that are not to be downloaded.
  // If that leaves no data, it must fail, unless it adds none. Runs on a worker thread.
  std::function<Result<Bitfield>(const ObjectList&, const Bitfield& held)> unwanted_objects =
      nullptr;
  std::optional<ContentId> pinned_as =
      std::nullopt;  // the id to report, if another job has pinned it
  std::function<void(const Manifest&)> on_open = nullptr;
};

Result<int> fetch(const FetchOptions& options);

}  // namespace p2p::cli
