#include "storage/reuse/old_contents.h"

#include <algorithm>
#include <mutex>
#include <tuple>

#include "absl/strings/str_cat.h"
#include "crypto/digest.h"
#include "os/on_threads.h"
#include "storage/scan/scan.h"

namespace p2p {
namespace {

// Groups that a thread takes at once to cut them into segments.
constexpr std::size_t kGroupsAtOnce = 64;

}  // namespace

OldContents::OldContents(std::vector<OldSource> sources) : sources_(std::move(sources)) {}

Result<OldSource> OldContents::source_at(const std::filesystem::path& path, bool is_unfinished) {
  std::error_code failure;
  if (!std::filesystem::exists(path, failure))
    return Error{failure ? ErrorCode::kIo : ErrorCode::kUsage,
                 absl::StrCat("cannot use the older version at ", path.string(),
                              failure ? ": " + failure.message() : ": not found"),
                 cause_of_errno(failure ? failure.value() : ENOENT)};
  auto listing = list_path(path);
  if (!listing)
    return Error{ErrorCode::kIo,
                 absl::StrCat("cannot use ", path.string(),
                              " as an older version: ", listing.error().message),
                 listing.error().cause};
  return OldSource{listing->manifest->layout(), std::move(listing->files), listing->manifest,
                   is_unfinished};
}

void OldContents::sort(std::vector<Entry>& entries) {
  std::ranges::sort(entries, {}, [](const Entry& each) {
    return std::tuple(each.hash, each.source + 0u, each.offset);
  });
}

std::vector<OldContents::Entry>::const_iterator OldContents::find(const std::vector<Entry>& entries,
                                                                  const Segment& segment) {
  auto found = std::ranges::lower_bound(entries, segment.hash, {}, &Entry::hash);
  while (found != entries.end() && found->hash == segment.hash && found->bytes != segment.bytes)
    ++found;
  return found != entries.end() && found->hash == segment.hash ? found : entries.end();
}

Status OldContents::index_groups(const HashJob& job, const std::vector<ByteRuns>& ranges) {
  std::mutex mutex;
  for (std::uint32_t source = 0; source < sources_.size(); ++source) {
    if (!ranges.empty() && ranges[source].empty()) continue;
    const auto add = [&](std::uint64_t offset, ByteView group) {
      const Entry entry{segment_hash(group), static_cast<std::uint32_t>(group.size()), source,
                        false, offset};
      const std::lock_guard lock(mutex);
      groups_.push_back(entry);
    };
    P2P_TRY(walk_groups(sources_[source].layout, *sources_[source].reader, job, add,
                        Unreadable::kPassedOver, ranges.empty() ? ByteRuns() : ranges[source]));
  }
  sort(groups_);
  return {};
}

Status OldContents::index_segments(const HashJob& job) {
  std::vector<Entry> left;
  for (const Entry& group : groups_)
    if (!group.found) left.push_back(group);
  std::ranges::sort(left, {}, [](const Entry& of) { return std::pair(of.source + 0u, of.offset); });
  std::mutex mutex;  // guards segments_
  for_each_index(job.threads, left.size() / kGroupsAtOnce + 1, [&](std::size_t batch) {
    Bytes bytes;
    std::vector<Entry> own;
    const std::size_t at = batch * kGroupsAtOnce;
    for (std::size_t i = at; i < std::min(at + kGroupsAtOnce, left.size()); ++i) {
      const Entry& group = left[i];
      bytes.resize(group.bytes);
      if (!read({group.source, group.offset}, bytes)) continue;
      std::uint64_t offset = group.offset;
      for (const Segment& segment : segments_of(bytes)) {
        own.push_back({segment.hash, segment.bytes, group.source, false, offset});
        offset += segment.bytes;
      }
    }
    const std::lock_guard lock(mutex);
    const bool room = segments_.size() + own.size() <= kMaxOldSegments;
    if (room) segments_.insert(segments_.end(), own.begin(), own.end());
    return room && !job.stop.stop_requested();
  });
  if (job.stop.stop_requested())
    return Error{ErrorCode::kInterrupted, "interrupted while indexing segments"};
  sort(segments_);
  return {};
}

std::optional<OldPlace> OldContents::find_group(const Segment& group) {
  const auto found = find(groups_, group);
  if (found == groups_.end()) return std::nullopt;
  groups_[static_cast<std::size_t>(found - groups_.cbegin())].found = true;
  return OldPlace{found->source, found->offset};
}

std::optional<OldPlace> OldContents::find_segment(const Segment& segment) const {
  const auto found = find(segments_, segment);
  if (found == segments_.end()) return std::nullopt;
  return OldPlace{found->source, found->offset};
}

void OldContents::skip(std::uint32_t source, const ByteRuns& runs) {
  for (Entry& group : groups_)
    if (group.source == source && is_mostly_within({group.offset, group.bytes}, runs))
      group.found = true;
}

std::uint64_t OldContents::bytes_left() const {
  std::uint64_t left = 0;
  for (const Entry& group : groups_)
    if (!group.found) left += group.bytes;
  return left;
}

void OldContents::forget_index() {
  groups_ = {};
  segments_ = {};
}

Status OldContents::read(const OldPlace& place, MutableBytes out) const {
  const OldSource& source = sources_[place.source];
  if (place.offset > source.layout.total_bytes ||
      out.size() > source.layout.total_bytes - place.offset)
    return Error{ErrorCode::kCorrupt, "read past the end of an older version"};
  return read_run(source.layout, *source.reader, place.offset, out);
}

}  // namespace p2p
