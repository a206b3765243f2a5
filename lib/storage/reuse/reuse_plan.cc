#include "storage/reuse/reuse_plan.h"

#include <algorithm>
#include <mutex>
#include <utility>

#include "crypto/digest.h"
#include "os/on_threads.h"

namespace p2p {
namespace {

// Where runs of the new content that touch also touch in the old one, they are one run.
void append(std::vector<ReusePlan::Known>& known, const ReusePlan::Known& next) {
  if (!known.empty()) {
    ReusePlan::Known& last = known.back();
    if (last.offset + last.bytes == next.offset && last.place.source == next.place.source &&
        last.place.offset + last.bytes == next.place.offset) {
      last.bytes += next.bytes;
      return;
    }
  }
  known.push_back(next);
}

// Joins ranges until there are at most so many, over the shortest known runs first.
void join_ranges(std::vector<ByteRange>& ranges, std::size_t most) {
  if (ranges.size() <= most) return;
  std::vector<std::uint32_t> gaps;
  for (std::size_t i = 1; i < ranges.size(); ++i)
    gaps.push_back(ranges[i].offset - ranges[i - 1].offset - ranges[i - 1].bytes);
  std::vector<std::uint32_t> sorted = gaps;
  const auto longest_joined =
      sorted.begin() + static_cast<std::ptrdiff_t>(ranges.size() - most - 1);
  std::nth_element(sorted.begin(), longest_joined, sorted.end());
  const std::uint32_t bound = *longest_joined;
  std::vector<ByteRange> joined = {ranges.front()};
  for (std::size_t i = 1; i < ranges.size(); ++i) {
    if (gaps[i - 1] <= bound)
      joined.back().bytes = ranges[i].offset + ranges[i].bytes - joined.back().offset;
    else
      joined.push_back(ranges[i]);
  }
  ranges = std::move(joined);
}

}  // namespace

ReusePlan::ReusePlan(Layout layout, std::shared_ptr<const OldContents> old,
                     std::vector<Known> known, std::size_t max_ranges)
    : layout_(layout) {
  const auto source = std::make_shared<const Source>(Source{std::move(old), std::move(known)});
  source_ = source;
  std::size_t ranges = 0;
  for (std::uint32_t least = kMinKnownBytes;; least *= 2) {
    find_missing(*source, least);
    ranges = 0;
    for (const PartialChunk& partial : partial_) ranges += partial.missing.size();
    if (ranges <= max_ranges || least >= layout_.chunk_bytes) break;
  }
  // A content of more chunks than that: the last of them are fetched whole.
  for (; ranges > max_ranges; partial_.pop_back()) {
    const PartialChunk& last = partial_.back();
    ranges -= last.missing.size();
    known_bytes_ -= layout_.length_of(last.chunk) - bytes_of_ranges(last.missing);
  }
}

std::size_t ReusePlan::Source::first_known(std::uint64_t offset) const {
  const auto found = std::ranges::upper_bound(
      known, offset, {}, [](const Known& one) { return one.offset + one.bytes; });
  return static_cast<std::size_t>(found - known.begin());
}

void ReusePlan::find_missing(const Source& source, std::uint32_t min_known_bytes) {
  const std::vector<Known>& known = source.known;
  whole_ = Bitfield(layout_.chunk_count());
  partial_.clear();
  known_bytes_ = 0;
  for (ChunkIndex chunk = 0; chunk < layout_.chunk_count(); ++chunk) {
    const std::uint64_t start = layout_.offset_of(chunk), end = start + layout_.length_of(chunk);
    std::vector<ByteRange> missing;
    // A known run that is too short to be left out is passed over, unless it touches another.
    std::uint64_t known_to = start;
    const auto miss = [&](std::uint64_t from, std::uint64_t to) {
      if (from == to) return;
      const auto offset = static_cast<std::uint32_t>(from - start);
      const auto bytes = static_cast<std::uint32_t>(to - from);
      if (!missing.empty() &&
          offset - missing.back().offset - missing.back().bytes < min_known_bytes)
        missing.back().bytes = offset + bytes - missing.back().offset;
      else
        missing.push_back({offset, bytes});
    };
    for (std::size_t i = source.first_known(start); i < known.size() && known[i].offset < end;
         ++i) {
      miss(known_to, std::max(known[i].offset, start));
      known_to = std::min(known[i].offset + known[i].bytes, end);
    }
    miss(known_to, end);
    join_ranges(missing, kMaxRangesOfChunk);
    const std::uint64_t missing_bytes = bytes_of_ranges(missing);
    known_bytes_ += end - start - missing_bytes;
    if (missing.empty())
      whole_.set(chunk);
    else if (missing_bytes < end - start)
      partial_.push_back({chunk, std::move(missing)});
  }
}

const PartialChunk* ReusePlan::partial_of(ChunkIndex chunk) const {
  return find_partial(partial_, chunk);
}

std::shared_ptr<const ReusePlan::Source> ReusePlan::source() const {
  const std::lock_guard lock(mutex_);
  return source_;
}

void ReusePlan::let_go() const {
  const std::lock_guard lock(mutex_);
  source_.reset();
}

// Known runs that are fetched as well stand in no range: what came for them is kept.
Status ReusePlan::fill(ChunkIndex chunk, MutableBytes bytes) const {
  const auto source = this->source();
  if (!source) return Error{ErrorCode::kInterrupted, "the older versions are no longer available"};
  const std::uint64_t start = layout_.offset_of(chunk), end = start + bytes.size();
  const PartialChunk* const partial = partial_of(chunk);
  const std::span<const ByteRange> missing =
      partial ? std::span<const ByteRange>(partial->missing) : std::span<const ByteRange>();
  std::size_t next = 0;
  const std::vector<Known>& all = source->known;
  for (std::size_t i = source->first_known(start); i < all.size() && all[i].offset < end; ++i) {
    const Known& known = all[i];
    std::uint64_t at = std::max(known.offset, start);
    const std::uint64_t to = std::min(known.offset + known.bytes, end);
    while (at < to) {
      // The fetched range that this run lies in, or that comes next.
      while (next < missing.size() && start + missing[next].offset + missing[next].bytes <= at)
        ++next;
      const std::uint64_t fetched = next < missing.size() ? start + missing[next].offset : to;
      if (fetched <= at) {
        at = std::min(to, start + missing[next].offset + missing[next].bytes);
        continue;
      }
      const std::uint64_t until = std::min(fetched, to);
      const OldPlace from{known.place.source, known.place.offset + (at - known.offset)};
      const MutableBytes out = bytes.subspan(at - start, until - at);
      if (from.source == kSameChunk)
        std::copy_n(bytes.subspan(from.offset - start).begin(), out.size(), out.begin());
      else
        P2P_TRY(source->old->read(from, out));
      at = until;
    }
  }
  return {};
}

Result<Bitfield> ReusePlan::compose(const Manifest& manifest, const Bitfield& have,
                                    ChunkWriter& writer, const HashJob& job) const {
  std::mutex mutex;  // guards what follows
  Bitfield composed(whole_.size());
  ChunkIndex next = 0;
  Status failed;
  on_threads(job.threads, whole_.count(), [&] {
    Bytes bytes;
    for (;;) {
      ChunkIndex chunk;
      {
        const std::lock_guard lock(mutex);
        chunk = whole_.next_set_not_in(have, next);
        if (chunk >= whole_.size() || !failed || job.stop.stop_requested()) return;
        next = chunk + 1;
      }
      bytes.resize(layout_.length_of(chunk));
      const bool good = fill(chunk, bytes) && chunk_digest(bytes) == manifest.chunk_hashes[chunk];
      Status written = good ? writer.write_chunk(chunk, bytes) : Status();
      const std::lock_guard lock(mutex);
      if (!written && failed) failed = std::move(written);
      if (good && failed) composed.set(chunk);
    }
  });
  P2P_TRY(failed);
  if (job.stop.stop_requested())
    return Error{ErrorCode::kInterrupted, "interrupted while reading an older version"};
  return composed;
}

ReuseSearch::ReuseSearch(std::shared_ptr<const Outline> outline, std::shared_ptr<OldContents> old,
                         ByteRuns wanted)
    : outline_(std::move(outline)), old_(std::move(old)), wanted_(std::move(wanted)) {
  for (std::size_t i = 0; i < outline_->groups.size(); ++i) {
    const Segment& group = outline_->groups[i];
    if (runs_touching(wanted_, {outline_->starts[i], group.bytes}).empty()) continue;
    total_bytes_ += group.bytes;
    if (const auto place = old_->find_group(group))
      known_.push_back({outline_->starts[i], group.bytes, *place});
    else
      missing_groups_.push_back(static_cast<std::uint32_t>(i));
  }
}

void ReuseSearch::skip(const ByteRuns& runs) {
  std::erase_if(missing_groups_, [&](std::uint32_t group) {
    const ByteRun run{outline_->starts[group], outline_->groups[group].bytes};
    if (!is_mostly_within(run, runs)) return false;
    total_bytes_ -= run.bytes;
    return true;
  });
}

std::uint64_t ReuseSearch::found_bytes() const {
  std::uint64_t found = 0;
  for (const ReusePlan::Known& known : known_) found += known.bytes;
  return found;
}

bool ReuseSearch::is_worthwhile() const {
  const std::uint64_t found = found_bytes();
  return found > 0 && found >= total_bytes_ / kWorthwhileShare;
}

bool ReuseSearch::may_find_more() const {
  return old_->bytes_left() > (total_bytes_ - found_bytes()) / kWorthwhileShare;
}

std::vector<std::uint32_t> ReuseSearch::sample_groups() const {
  if (found_bytes() >= total_bytes_ / kAmpleShare) return {};
  const std::size_t missing = missing_groups_.size();
  std::vector<std::uint32_t> sample(std::min(
      missing / 2, std::clamp(missing / kSampleStride, kMinSampleGroups, kMaxSampleGroups)));
  for (std::size_t i = 0; i < sample.size(); ++i)
    sample[i] = missing_groups_[(2 * i + 1) * missing / (2 * sample.size())];
  return sample;
}

bool ReuseSearch::details_pay_off(const std::function<std::size_t(Bytes)>& wire_bytes) const {
  Bytes found;
  for (const ReusePlan::Known& known : known_segments_) {
    if (found.size() + known.bytes >= detailed_content_bytes_ / kAmpleShare) return true;
    found.resize(found.size() + known.bytes);
    if (!old_->read(known.place, MutableBytes(found).last(known.bytes)))
      found.resize(found.size() - known.bytes);
  }
  // Twice the cost, since the ranges must be sent too, and the rest of a chunk compresses less
  // well.
  return wire_bytes(std::move(found)) > 2 * detail_bytes_;
}

void ReuseSearch::add_detail(std::size_t first_group, const std::vector<Segment>& segments) {
  std::uint64_t offset = outline_->starts[first_group];
  for (std::size_t group = first_group; const Segment& segment : segments) {
    if (offset == outline_->end_of(group)) offset = outline_->starts[++group];
    if (const auto place = old_->find_segment(segment))
      append(known_segments_, {offset, segment.bytes, *place});
    detail_bytes_ += kSegmentRecordBytes;
    detailed_content_bytes_ += segment.bytes;
    offset += segment.bytes;
  }
}

std::shared_ptr<const ReusePlan> ReuseSearch::plan(const Layout& layout,
                                                   std::vector<ReusePlan::Known> others) {
  for (const ReusePlan::Known& known : std::exchange(known_segments_, {})) append(known_, known);
  for (const auto& [offset, bytes, place] : known_)
    for (const ByteRun& run : runs_touching(wanted_, {offset, bytes})) {
      const std::uint64_t from = std::max(offset, run.offset),
                          to = std::min(offset + bytes, run.end());
      others.push_back({from, to - from, {place.source, place.offset + from - offset}});
    }
  std::ranges::sort(others, {}, &ReusePlan::Known::offset);
  std::vector<ReusePlan::Known> joined;
  for (const ReusePlan::Known& known : others) append(joined, known);
  known_ = {};
  old_->forget_index();
  return std::make_shared<const ReusePlan>(layout, old_, std::move(joined));
}

}  // namespace p2p
