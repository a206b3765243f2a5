#include "storage/scan/write_watch.h"

#include <algorithm>
#include <utility>

namespace p2p {

WriteWatch::Verdict WriteWatch::on_look(Look look) {
  const std::uint64_t size = look.stamp.size_bytes;
  // The latest time of a change that this stamp allows. A file server's clock may be ahead.
  auto changed =
      look.time - std::max(look.age, std::chrono::nanoseconds::zero()) + look.stamp.clock_step();
  // The head shows each further change of a small file.
  if (size < kSingleWriteBytes) changed = std::min(changed, look.time);

  if (!last_) {
    began_ = look.time;
    quiet_since_ = changed;
  } else if (!look.stamp.is_same_version(last_->stamp) || look.head != last_->head) {
    quiet_since_ = std::max(changed, look.time);
    has_grown_ |= size > last_->stamp.size_bytes;
    may_grow_ &= look.stamp.inode == last_->stamp.inode && size >= last_->stamp.size_bytes &&
                 look.head.starts_with(last_->head);
  }
  last_ = std::move(look);

  // An empty file has often just been truncated.
  const bool is_single_write = size > 0 && size < kSingleWriteBytes;
  const bool is_quiet =
      last_->time - quiet_since_ >= (is_single_write ? kSingleWriteQuietTime : kQuietTime);
  if (is_quiet || last_->writers == Writers::kNone) return Verdict::kWhole;
  return has_expired() && has_grown_ && may_grow_ ? Verdict::kGrowing : Verdict::kUnfinished;
}

}  // namespace p2p
