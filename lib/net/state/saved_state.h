// SavedState: a file that a daemon reads once, and then replaces with its state in memory. While
// the file is unreadable, the daemon runs without it, writes are refused, and reads are retried.
#pragma once

#include <cstdint>
#include <filesystem>
#include <functional>
#include <string>
#include <string_view>

#include "base/bytes.h"
#include "base/result.h"
#include "net/loop.h"

namespace p2p::net {

inline constexpr Duration kStateRetryInterval = std::chrono::seconds(1);

class SavedState {
 public:
  enum class Found { kAbsent, kIntact, kCorrupt, kUnreadable };
  // Merges the file into the state in memory, which may have changed if the read was retried. An
  // error means that the file is corrupt.
  using Decode = std::function<Status(std::string_view)>;

  SavedState(Loop& loop, std::filesystem::path path, std::uint64_t max_bytes);

  // Call it once; it blocks. A corrupt file is renamed to NAME.corrupt. Problems are logged.
  // `on_recovered` follows the retry that ends kUnreadable, and should save the merged state.
  Found load(Decode decode, std::function<void()> on_recovered = nullptr);

  Found found() const { return found_; }
  // An error while the file is unreadable.
  Status readable() const { return found_ == Found::kUnreadable ? problem_ : Status(); }
  // Set for kCorrupt and kUnreadable.
  const Error& problem() const { return problem_; }
  const std::filesystem::path& path() const { return path_; }

  // Returns a job for any thread, which replaces the file, or fails as readable() does now.
  std::function<Status()> writer(Bytes bytes) const;

 private:
  void read();

  const std::filesystem::path path_;
  const std::uint64_t max_bytes_;
  Decode decode_;
  std::function<void()> on_recovered_;
  Found found_ = Found::kAbsent;
  Error problem_;
  Timer retry_timer_;
};

}  // namespace p2p::net
