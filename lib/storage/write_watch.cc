#include "storage/write_watch.h"

#include <algorithm>
#include <utility>

namespace p2p {

WriteWatch::Verdict WriteWatch::on_look(Look look) {
  const std::uint64_t size = look.stamp.size_bytes;
  if (!last_) {
    began_ = look.time;
    // A file server's clock may be ahead.
    quiet_since_ = look.time - std::max(look.age, std::chrono::nanoseconds::zero());
  } else if (look.stamp != last_->stamp || look.head != last_->head) {
    quiet_since_ = look.time;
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
