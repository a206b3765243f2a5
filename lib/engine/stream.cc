#include "engine/stream.h"

#include <system_error>
#include <thread>

namespace p2p::engine {
namespace {

struct Range {
  std::uint64_t first = 0, end = 0;
};

Result<Range> range_of_file(const Manifest& manifest, const Part* part) {
  if (part == nullptr && manifest.root == Manifest::Root::kFolder)
    return usage_error(manifest.name,
                       " is a folder and cannot be written to stdout; fetch it to a path, "
                       "or select one file with --only");
  Range range;
  std::size_t files = 0;
  std::uint64_t start = 0;
  for (std::size_t i = 0; i < manifest.entries.size(); ++i) {
    const Entry& entry = manifest.entries[i];
    if ((part == nullptr || part->chosen[i]) && entry.is_file() && ++files == 1)
      range = {start, start + entry.size_bytes};
    start += entry.size_bytes;
  }
  if (files == 1) return range;
  return usage_error(files, " files of ", manifest.name,
                     " match, but only one can be written to stdout; "
                     "select it with --only, or fetch them to a path");
}

}  // namespace

Status start_stream(Handle& handle, std::function<Status(ByteView)> sink, OnDone done) {
  P2P_ASSIGN(const Range range, range_of_file(*handle.manifest(), handle.part()));
  try {
    std::thread([source = handle.bytes(), range, layout = handle.manifest()->layout(),
                 sink = std::move(sink), done = std::move(done)] {
      done(read_range(*source, range.first, range.end, layout, sink));
    }).detach();
  } catch (const std::system_error& failure) {
    return io_error(Cause::kOutOfResources, "cannot start a thread: ", failure.what());
  }
  return {};
}

}  // namespace p2p::engine
