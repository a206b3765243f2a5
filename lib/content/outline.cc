#include "content/outline.h"

#include <algorithm>
#include <cstring>
#include <mutex>

#include "absl/strings/str_cat.h"
#include "base/check.h"
#include "crypto/digest.h"
#include "os/on_threads.h"

namespace p2p {
namespace {

// What is held of a strip: a group is cut where all that may belong to it is there, and what is
// left of the last read is moved to the front. Small enough for the core's own cache.
constexpr std::size_t kBufferBytes = 2 * kMaxGroupBytes;

Error malformed(const char* problem) {
  return Error{ErrorCode::kMalformed, absl::StrCat("segment index: ", problem)};
}

// A record is the segment's length in two or three bytes, and then its hash.
Bytes encode_records(const std::vector<Segment>& segments, std::size_t record_bytes) {
  Bytes bytes;
  bytes.reserve(segments.size() * record_bytes);
  for (const Segment& segment : segments) {
    std::uint8_t wide[12];
    put_u32(wide, segment.bytes);
    put_u64(wide + 4, segment.hash);
    bytes.insert(bytes.end(), std::end(wide) - record_bytes, std::end(wide));
  }
  return bytes;
}

Status walk_strip(const Layout& layout, const ChunkReader& reader, std::uint64_t start,
                  std::uint64_t end, const HashJob& job, Bytes& buffer, const EachGroup& each) {
  std::size_t held = 0;
  for (std::uint64_t at = start; at < end;) {
    const auto wanted =
        static_cast<std::size_t>(std::min<std::uint64_t>(buffer.size() - held, end - at - held));
    P2P_TRY(read_run(layout, reader, at + held, MutableBytes(buffer).subspan(held, wanted)));
    held += wanted;
    const bool last = at + held == end;
    std::size_t used = 0;
    while (used < held && (last || held - used >= kMaxGroupBytes)) {
      const ByteView rest = ByteView(buffer).subspan(used, held - used);
      const std::uint32_t length = group_length(rest);
      each(at + used, rest.first(length));
      used += length;
    }
    at += used;
    held -= used;
    std::memmove(buffer.data(), buffer.data() + used, held);
    if (job.stop.stop_requested())
      return Error{ErrorCode::kInterrupted, "interrupted while indexing segments"};
  }
  return {};
}

ByteRuns strips_of(const Layout& layout, const ByteRuns& ranges) {
  ByteRuns strips;
  for (const ByteRun& range : ranges.empty() ? ByteRuns{{0, layout.total_bytes}} : ranges)
    for (std::uint64_t at = range.offset; at < range.end(); at += kStripBytes)
      strips.push_back({at, std::min(kStripBytes, range.end() - at)});
  return strips;
}

}  // namespace

std::uint64_t outline_scope(const ByteRuns& ranges) {
  if (ranges.empty()) return 0;
  Hasher hasher;
  for (const ByteRun& range : ranges) hasher.update_number(range.offset).update_number(range.bytes);
  return get_u64(hasher.finish().bytes.data()) | 1;
}

Outline::Outline(std::vector<Segment> in_order, const ByteRuns& ranges)
    : groups(std::move(in_order)), scope(outline_scope(ranges)) {
  starts.reserve(groups.size());
  std::uint64_t start = 0, end = 0;
  for (auto next = ranges.begin(); const Segment& group : groups) {
    if (start == end && next != ranges.end()) {
      start = next->offset;
      end = next++->end();
    }
    starts.push_back(start);
    start += group.bytes;
  }
}

Status walk_groups(const Layout& layout, const ChunkReader& reader, const HashJob& job,
                   const EachGroup& each, Unreadable unreadable, const ByteRuns& ranges) {
  const ByteRuns strips = strips_of(layout, ranges);
  const std::uint64_t total = bytes_of_runs(strips);
  std::mutex mutex;  // guards what follows, and the calls of progress
  std::uint64_t next = 0, done = 0;
  Status failed;
  on_threads(job.threads, strips.size(), [&] {
    Bytes buffer(kBufferBytes);
    for (;;) {
      ByteRun strip;
      {
        const std::lock_guard lock(mutex);
        if (next == strips.size() || !failed) return;
        strip = strips[next++];
      }
      Status walked = walk_strip(layout, reader, strip.offset, strip.end(), job, buffer, each);
      const std::lock_guard lock(mutex);
      const bool passed_over = !walked && unreadable == Unreadable::kPassedOver &&
                               walked.error().code != ErrorCode::kInterrupted;
      if (!walked && failed && !passed_over) failed = std::move(walked);
      done += strip.bytes;
      if (job.progress) job.progress(done, total);
    }
  });
  return failed;
}

Result<Outline> make_outline(const Layout& layout, const ChunkReader& reader, const HashJob& job,
                             const ByteRuns& ranges) {
  const auto too_long = [] {
    return limit_error("the content is too large: its segment index would exceed ",
                       kMaxOutlineBytes, " bytes");
  };
  // What cannot fit is not read: groups have kMaxGroupBytes at most.
  const ByteRuns places = strips_of(layout, ranges);
  if (bytes_of_runs(places) / kMaxGroupBytes * kGroupRecordBytes > kMaxOutlineBytes)
    return too_long();
  // Each strip has its place: threads share nothing.
  std::vector<std::vector<Segment>> strips(places.size());
  const auto add = [&](std::uint64_t offset, ByteView group) {
    strips[runs_touching(places, {offset, 1}).data() - places.data()].push_back(
        {static_cast<std::uint32_t>(group.size()), segment_hash(group)});
  };
  P2P_TRY(walk_groups(layout, reader, job, add, Unreadable::kFails, ranges));
  std::vector<Segment> all;
  for (const std::vector<Segment>& strip : strips)
    all.insert(all.end(), strip.begin(), strip.end());
  if (all.size() * kGroupRecordBytes > kMaxOutlineBytes) return too_long();
  return Outline(std::move(all), ranges);
}

Bytes encode_outline(const Outline& outline) {
  return encode_records(outline.groups, kGroupRecordBytes);
}

Result<Outline> decode_outline(ByteView bytes, std::uint64_t total_bytes, const ByteRuns& ranges) {
  if (bytes.size() > kMaxOutlineBytes) return malformed("too long");
  if (bytes.size() % kGroupRecordBytes != 0) return malformed("not a whole number of groups");
  std::vector<Segment> groups;
  groups.reserve(bytes.size() / kGroupRecordBytes);
  std::uint64_t left = total_bytes;
  for (; !bytes.empty(); bytes = bytes.subspan(kGroupRecordBytes)) {
    const Segment group{get_u32(bytes.data()) >> 8, get_u64(bytes.data() + 3)};
    if (group.bytes == 0 || group.bytes > kMaxGroupBytes || group.bytes > left)
      return malformed("invalid group size");
    left -= group.bytes;
    groups.push_back(group);
  }
  if (left == 0) return Outline(std::move(groups));
  if (ranges.empty() || total_bytes - left != bytes_of_runs(ranges))
    return malformed("does not cover the whole content");

  // After a group that crosses the end of a range, all others stay behind their ranges.
  Outline outline(std::move(groups), ranges);
  if (outline.end_of(outline.groups.size() - 1) != ranges.back().end())
    return malformed("a group crosses the end of a range");
  return outline;
}

Result<Bytes> make_detail(const Outline& outline, std::size_t first, std::size_t count,
                          const Layout& layout, const ChunkReader& reader) {
  P2P_CHECK(first + count <= outline.groups.size());
  std::vector<Segment> all;
  Bytes group;
  for (std::size_t i = first; i < first + count; ++i) {
    group.resize(outline.groups[i].bytes);
    P2P_TRY(read_run(layout, reader, outline.starts[i], group));
    const std::vector<Segment> segments = segments_of(group);
    all.insert(all.end(), segments.begin(), segments.end());
  }
  return encode_detail(all);
}

Bytes encode_detail(const std::vector<Segment>& segments) {
  return encode_records(segments, kSegmentRecordBytes);
}

Result<std::vector<Segment>> decode_detail(ByteView bytes, const Outline& outline,
                                           std::size_t first, std::size_t count) {
  P2P_CHECK(first + count <= outline.groups.size());
  if (bytes.size() % kSegmentRecordBytes != 0 ||
      bytes.size() / kSegmentRecordBytes > count * kMaxSegmentsInGroup)
    return malformed("not a whole number of segments, or too many");
  std::vector<Segment> segments;
  segments.reserve(bytes.size() / kSegmentRecordBytes);
  for (std::size_t group = first; group < first + count; ++group) {
    for (std::uint32_t left = outline.groups[group].bytes; left > 0;) {
      if (bytes.empty()) return malformed("the segments do not cover their group");
      const Segment segment{get_u16(bytes.data()), get_u64(bytes.data() + 2)};
      if (segment.bytes == 0 || segment.bytes > kMaxSegmentBytes || segment.bytes > left)
        return malformed("invalid segment size");
      left -= segment.bytes;
      segments.push_back(segment);
      bytes = bytes.subspan(kSegmentRecordBytes);
    }
  }
  if (!bytes.empty()) return malformed("segments after the last group");
  return segments;
}

}  // namespace p2p
