// The ranks of a job often start the same mount at once. One of them mounts, and the others join.
#pragma once

#include <filesystem>
#include <string>

#include "mount/tree_mount.h"
#include "storage/download/fetch_turn.h"
#include "tools/p2p/engine_choice.h"

namespace p2p::cli {

// A bucket appears sooner than all ranks have started, so they may join one on demand for this
// long. Other mounts cannot be joined once they have appeared, since scripts rely on that refusal.
inline constexpr Duration kJoinTime = std::chrono::minutes(1);

// Order of calls: take(); for the owner, then on_mounted(), and end_joining() after kJoinTime.
class MountTurn {
 public:
  enum class Role { kOwner, kJoiner };

  MountTurn(const std::filesystem::path& folder, const Job& job, const mount::MountOptions& how);

  // Blocks while another command is about to mount at the folder.
  Result<Role> take();
  void on_mounted() { starting_.release(); }
  void end_joining() { joinable_.release(); }

 private:
  const std::filesystem::path folder_;
  const Duration timeout_;
  const bool may_join_;
  FetchTurn starting_;  // of any mount at the folder
  FetchTurn joinable_;  // of this very mount
};

}  // namespace p2p::cli
