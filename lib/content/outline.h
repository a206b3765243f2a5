// Outline: the groups of segments of a content, or of some ranges of it, in order
// (content/segments.h). Whoever has the content can make it, and finds the same. A detail is the
// segments of some of its groups.
#pragma once

#include <cstdint>
#include <functional>
#include <vector>

#include "base/bytes.h"
#include "base/result.h"
#include "content/byte_runs.h"
#include "content/chunk_reader.h"
#include "content/layout.h"
#include "content/segments.h"

namespace p2p {

// On the wire: u24 bytes, u64 hash for each group; for each segment of a detail u16 bytes, u64
// hash.
inline constexpr std::size_t kGroupRecordBytes = 11;
inline constexpr std::size_t kSegmentRecordBytes = 10;
// Encoded; that of a content of about 250 GB. Larger ranges have no outline.
inline constexpr std::size_t kMaxOutlineBytes = 64 * 1024 * 1024;

// The outline of this many bytes fits, unless their groups are unusually short.
inline constexpr std::uint64_t kMaxOutlinedBytes = std::uint64_t{208} << 30;
inline constexpr std::size_t kMaxOutlineRanges = 4096;

// In all of these, no `ranges` stand for the whole content, whose scope is 0.
std::uint64_t outline_scope(const ByteRuns& ranges);

struct Outline {
  std::vector<Segment> groups;
  std::vector<std::uint64_t> starts;  // of each, within the content
  std::uint64_t scope = 0;

  explicit Outline(std::vector<Segment> in_order = {}, const ByteRuns& ranges = {});
  std::uint64_t end_of(std::size_t group) const { return starts[group] + groups[group].bytes; }
};

// What cannot be read is an error, or is left out.
enum class Unreadable { kFails, kPassedOver };

// Cuts a content into groups, a strip after another on several threads; each range begins a strip:
// `each` is called from many at once, for the groups of a strip in order. Where it may be passed
// over, a strip ends before what cannot be read. Errors: of the reader; kInterrupted.
using EachGroup = std::function<void(std::uint64_t offset, ByteView group)>;
Status walk_groups(const Layout& layout, const ChunkReader& reader, const HashJob& job,
                   const EachGroup& each, Unreadable unreadable = Unreadable::kFails,
                   const ByteRuns& ranges = {});

// kLimit where it would be longer than kMaxOutlineBytes.
Result<Outline> make_outline(const Layout& layout, const ChunkReader& reader, const HashJob& job,
                             const ByteRuns& ranges = {});

Bytes encode_outline(const Outline& outline);
// kMalformed for what is not the outline of a content of this length: groups of no bytes or of too
// many, too few or too many in all. It may cover `ranges`, or else the whole content.
Result<Outline> decode_outline(ByteView bytes, std::uint64_t total_bytes,
                               const ByteRuns& ranges = {});

// The detail of the groups from `first` on, encoded. Reads them.
Result<Bytes> make_detail(const Outline& outline, std::size_t first, std::size_t count,
                          const Layout& layout, const ChunkReader& reader);
Bytes encode_detail(const std::vector<Segment>& segments);
// kMalformed for segments that do not end where each of the groups does.
Result<std::vector<Segment>> decode_detail(ByteView bytes, const Outline& outline,
                                           std::size_t first, std::size_t count);

}  // namespace p2p
