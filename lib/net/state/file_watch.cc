#include "net/state/file_watch.h"

#include <sys/stat.h>

#include <cstdint>
#include <utility>

#include "net/jobs.h"

namespace p2p::net {

FileWatch::Stamp FileWatch::stamp_of(const std::filesystem::path& path) {
  struct stat status {};
  if (stat(path.c_str(), &status) != 0) return {};
  const auto number = [](auto value) { return static_cast<std::uint64_t>(value); };
  return {number(status.st_dev),          number(status.st_ino),
          number(status.st_size),         number(status.st_mtim.tv_sec),
          number(status.st_mtim.tv_nsec), number(status.st_ctim.tv_sec),
          number(status.st_ctim.tv_nsec)};
}

FileWatch::FileWatch(Loop& loop, std::filesystem::path path, std::function<void()> on_change,
                     Duration period)
    : loop_(loop),
      period_(period),
      on_change_(std::move(on_change)),
      path_(std::move(path)),
      seen_(stamp_of(path_)),
      timer_(loop, [this] { look(); }) {
  timer_.arm(Loop::now() + period_);
}

// On the thread pool: a file system that hangs must not hang the loop.
void FileWatch::look() {
  run_job(
      loop_, path_, Loop::Job::kShort, [path = path_] { return stamp_of(path); },
      lifetime_.guard([this](const Stamp& found) {
        timer_.arm(Loop::now() + period_);
        if (std::exchange(seen_, found) == found) return;
        const std::function<void()> on_change = on_change_;  // may destroy the watch
        on_change();
      }));
}

}  // namespace p2p::net
