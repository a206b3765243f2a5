// FileWatch: notices that a file was changed, replaced, made or removed. By looking at it now and
// then: that also sees a file that was renamed over, behind a symlink that was turned, on any file
// system, and costs a stat a second.
#pragma once

#include <array>
#include <chrono>
#include <filesystem>
#include <functional>

#include "base/time.h"
#include "net/lifetime.h"
#include "net/loop.h"

namespace p2p::net {

inline constexpr Duration kFileWatchPeriod = std::chrono::seconds(1);

// Must be destroyed on the loop's thread, before the loop. May be destroyed in its callback.
class FileWatch {
 public:
  // Calls on_change, on the loop, within about a period of each change after the constructor's
  // return; several changes may give one call. So: make the watch, then read the file. A file that
  // is written in place may be seen half-written, and once more when it is whole; whoever replaces
  // it by rename spares its readers that.
  FileWatch(Loop& loop, std::filesystem::path path, std::function<void()> on_change,
            Duration period = kFileWatchPeriod);
  FileWatch(const FileWatch&) = delete;
  FileWatch& operator=(const FileWatch&) = delete;

 private:
  // What differs once a file has changed. All zero: there is none, or none that we may see.
  using Stamp = std::array<std::uint64_t, 7>;
  static Stamp stamp_of(const std::filesystem::path& path);
  void look();

  Loop& loop_;
  const Duration period_;
  std::function<void()> on_change_;
  const std::filesystem::path path_;
  Stamp seen_;
  Lifetime lifetime_;
  Timer timer_;
};

}  // namespace p2p::net
