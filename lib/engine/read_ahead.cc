#include "engine/read_ahead.h"

#include <algorithm>
#include <iterator>

namespace p2p::engine {
namespace {

constexpr std::size_t kMostReaders = 32;
// Whoever has not read for so long may have ended, or has all in the kernel's cache.
constexpr Duration kGone = std::chrono::seconds(3);
// The kernel reads ahead in several requests at once, which come in any order.
constexpr std::uint64_t kNear = 512 * 1024;
constexpr int kMostBackward = 4;
// Enough for a fast network while a program looks at what it has read.
constexpr std::uint64_t kMostAhead = 64 * 1024 * 1024;

}  // namespace

void ReadAhead::on_read(std::uint64_t offset, std::size_t bytes, Time now) {
  const std::uint64_t end = offset + bytes;
  // The last that fits, since it was there last.
  const auto found = std::find_if(readers_.rbegin(), readers_.rend(), [&](const Reader& reader) {
    return offset <= reader.end + kNear && reader.first <= end + kNear;
  });
  Reader reader{offset, end, 0, 0, now};
  if (found != readers_.rend()) {
    const int step = offset < found->first ? 1 : -1;
    reader.in_a_row = found->in_a_row + bytes;
    reader.backward = std::clamp(found->backward + step, -kMostBackward, kMostBackward);
    readers_.erase(std::next(found).base());
  } else if (readers_.size() == kMostReaders) {
    readers_.erase(readers_.begin());
  }
  readers_.push_back(reader);
}

std::vector<ChunkIndex> ReadAhead::next(const Bitfield& have, Time now) const {
  std::vector<ChunkIndex> chunks;
  Bitfield known = have;
  const auto add = [&](std::uint64_t chunk) {
    const auto missing = static_cast<ChunkIndex>(chunk);
    if (known.set(missing)) chunks.push_back(missing);
  };
  for (auto reader = readers_.rbegin(); reader != readers_.rend(); ++reader) {
    if (now - reader->read_at > kGone) break;
    const std::uint64_t ahead = std::min(reader->in_a_row, kMostAhead);
    if (reader->backward > 1) {
      const std::uint64_t from = layout_.chunk_at(reader->end - 1);
      const std::uint64_t to = layout_.chunk_at(reader->first - std::min(reader->first, ahead));
      for (std::uint64_t chunk = from + 1; chunk > to; --chunk) add(chunk - 1);
    } else {
      const std::uint64_t end = std::min(reader->end + ahead, layout_.total_bytes);
      for (ChunkIndex chunk = layout_.chunk_at(reader->first); layout_.offset_of(chunk) < end;
           ++chunk)
        add(chunk);
    }
  }
  return chunks;
}

}  // namespace p2p::engine
