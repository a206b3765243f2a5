// ReusePlan: which bytes of each chunk of a new content are in older ones, and where. Made once,
// then shared by threads and never changed, but for the end of its use.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <mutex>
#include <vector>

#include "base/result.h"
#include "content/bitfield.h"
#include "content/chunk_reader.h"
#include "content/partial_chunk.h"
#include "storage/reuse/old_contents.h"

namespace p2p {

// A shorter known run between two missing ones is fetched as well: to leave it out costs as much as
// to send it (a range in a message, a frame of its own).
inline constexpr std::uint32_t kMinKnownBytes = 64;

// Details are about a hundredth of a content. Where less than this share of it is in groups that
// were found they are not worth it: hardly anything is likely to be found by them.
inline constexpr std::uint64_t kWorthwhileShare = 128;  // one byte in so many

// Details do not compress, so for compressible data they can cost more than they save. A sample of
// the missing groups decides: one in kSampleStride, within these bounds.
inline constexpr std::size_t kSampleStride = 16;
inline constexpr std::size_t kMinSampleGroups = 16, kMaxSampleGroups = 64;
// Finding one byte in this many always pays for the details.
inline constexpr std::uint64_t kAmpleShare = 4;

class ReusePlan {
 public:
  // A run of the new content that an old one has.
  struct Known {
    std::uint64_t offset;
    std::uint64_t bytes;
    OldPlace place;
  };
  // As the source of a place: bytes of the new content that are fetched with the run's own chunk.
  static constexpr std::uint32_t kSameChunk = UINT32_MAX;
  // `known`: in ascending order, not overlapping.
  ReusePlan(Layout layout, std::shared_ptr<const OldContents> old, std::vector<Known> known,
            std::size_t max_ranges = kMaxRanges);

  // All of the chunk is in the old contents, as it seems.
  const Bitfield& whole() const { return whole_; }
  // By chunk.
  const std::vector<PartialChunk>& partial() const { return partial_; }
  // Null for a chunk that is known whole, or not at all.
  const PartialChunk* partial_of(ChunkIndex chunk) const;
  std::uint64_t known_bytes() const { return known_bytes_; }  // as it seems

  // Fills in what is known of the chunk; `bytes` is all of it. Errors: of the readers; kInterrupted
  // after let_go().
  Status fill(ChunkIndex chunk, MutableBytes bytes) const;
  // Nothing more is to be filled in: the old contents are closed, and what is remembered of them is
  // forgotten, once nobody reads them. Thread-safe, as fill() is.
  void let_go() const;
  // Puts the chunks of whole() that are not in `have` together, and writes those that match their
  // hash. What cannot be read, or does not match, is to be fetched. Errors: of the writer;
  // kInterrupted.
  Result<Bitfield> compose(const Manifest& manifest, const Bitfield& have, ChunkWriter& writer,
                           const HashJob& job) const;

 private:
  // What is needed to fill in chunks.
  struct Source {
    std::shared_ptr<const OldContents> old;
    std::vector<Known> known;
    std::size_t first_known(std::uint64_t offset) const;
  };
  void find_missing(const Source& source, std::uint32_t min_known_bytes);
  std::shared_ptr<const Source> source() const;

  Layout layout_;
  mutable std::mutex mutex_;
  mutable std::shared_ptr<const Source> source_;  // guarded by mutex_; null once it was let go
  Bitfield whole_;
  std::vector<PartialChunk> partial_;
  std::uint64_t known_bytes_ = 0;
};

// A plan that is made while chunks already arrive. Thread-safe.
class LateReusePlan {
 public:
  void set(std::shared_ptr<const ReusePlan> plan) {
    const std::lock_guard lock(mutex_);
    plan_ = std::move(plan);
  }
  std::shared_ptr<const ReusePlan> get() const {
    const std::lock_guard lock(mutex_);
    return plan_;
  }

 private:
  mutable std::mutex mutex_;
  std::shared_ptr<const ReusePlan> plan_;  // guarded by mutex_
};

// Puts together what is known, from the groups of the outline that were found and, of the others,
// the segments that were. The steps of a search:
//   1. OldContents::index_groups
//   2. ReuseSearch(outline, old): missing_groups() are those whose details are wanted
//   3. OldContents::index_segments, where there are any; then add_detail() for each that came
//   4. plan()
class ReuseSearch {
 public:
  // Only the `wanted` bytes of the outline are searched for.
  ReuseSearch(std::shared_ptr<const Outline> outline, std::shared_ptr<OldContents> old,
              ByteRuns wanted = {{0, kMaxContentBytes}});

  const std::vector<std::uint32_t>& missing_groups() const { return missing_groups_; }
  // The groups that were found, in ascending order.
  const std::vector<ReusePlan::Known>& found() const { return known_; }
  // Missing groups that lie mostly in these bytes need no details.
  void skip(const ByteRuns& runs);
  // See kWorthwhileShare.
  bool is_worthwhile() const;
  // Could details find more than they cost? Not where the old contents have hardly anything beside
  // the groups that were found.
  bool may_find_more() const;
  // Evenly spaced missing groups whose details should be fetched first. Empty if no sample is
  // needed.
  std::vector<std::uint32_t> sample_groups() const;
  // Whether the details added so far save clearly more than they cost. `wire_bytes` estimates the
  // cost of fetching some data. Reads the old contents.
  bool details_pay_off(const std::function<std::size_t(Bytes)>& wire_bytes) const;
  // Of consecutive groups, of which each is missing.
  void add_detail(std::size_t first_group, const std::vector<Segment>& segments);
  // Once. The old contents forget what was searched in them. `others` lie outside the wanted bytes.
  std::shared_ptr<const ReusePlan> plan(const Layout& layout,
                                        std::vector<ReusePlan::Known> others = {});

 private:
  std::uint64_t found_bytes() const;

  std::shared_ptr<const Outline> outline_;
  std::shared_ptr<OldContents> old_;
  ByteRuns wanted_;
  std::uint64_t total_bytes_ = 0;  // of the groups that have wanted bytes
  std::vector<std::uint32_t> missing_groups_;
  std::vector<ReusePlan::Known> known_;  // groups
  std::vector<ReusePlan::Known> known_segments_;
  std::uint64_t detail_bytes_ = 0, detailed_content_bytes_ = 0;
};

}  // namespace p2p
