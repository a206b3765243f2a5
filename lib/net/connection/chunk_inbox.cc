#include "net/connection/chunk_inbox.h"

#include <cstring>

#include "absl/strings/str_cat.h"
#include "base/check.h"

namespace p2p::net {
namespace {

constexpr std::size_t kMaxPrefixedFrames = kMaxChunkBytes / kPartBytes;  // of one chunk

Error violation(std::string_view what, ChunkIndex chunk) {
  return Error{ErrorCode::kMalformed, absl::StrCat(std::string(what), " (chunk ", chunk, ")")};
}

}  // namespace

// We tell no lies about ourselves.
void ChunkInbox::on_partial(const peer::Partial& partial, const Layout& layout) {
  P2P_CHECK(told_.on_partial(partial, layout).has_value());
}

ByteRange ChunkInbox::next_of(ChunkIndex chunk, std::uint32_t length) const {
  const std::vector<ByteRange>* const ranges = told_.of(chunk);
  if (!ranges) return {received_, length - received_};
  std::uint32_t before = received_;
  for (const ByteRange& range : *ranges) {
    if (before < range.bytes) return {range.offset + before, range.bytes - before};
    before -= range.bytes;
  }
  return {length, 0};
}

Status ChunkInbox::on_give(ChunkIndex chunk, const Layout& layout) {
  if (any_credits_ == 0) return violation("granted a chunk that was not requested", chunk);
  if (chunk >= layout.chunk_count()) return violation("granted a chunk that does not exist", chunk);
  if (dropped_.contains(chunk) || !expected_.insert(chunk).second)
    return violation("granted a chunk that is already in flight", chunk);
  --any_credits_;
  return {};
}

void ChunkInbox::on_reject(ChunkIndex chunk) { end(chunk); }

void ChunkInbox::on_any_rejected() {
  if (any_credits_ > 0) --any_credits_;
}

void ChunkInbox::drop(ChunkIndex chunk) {
  if (expected_.erase(chunk) == 0) return;
  dropped_.insert(chunk);
  if (current_ == chunk) buffer_.reset();
}

void ChunkInbox::clear() { *this = ChunkInbox(std::move(pool_)); }

void ChunkInbox::end(ChunkIndex chunk) {
  dropped_.erase(chunk);
  expected_.erase(chunk);
  if (current_ == chunk) {
    current_.reset();
    received_ = next_offset_ = 0;
    prefixed_ = {};
    buffer_.reset();
  }
  if (!expects_data()) buffer_.reset();
}

std::uint8_t* ChunkInbox::payload(const Layout& layout) {
  if (!buffer_) buffer_ = pool_->take(layout.chunk_bytes);
  return buffer_->payload();
}

ChunkInbox::Place ChunkInbox::place_for(std::size_t payload_bytes, const Layout& layout) {
  if (next_offset_ + payload_bytes > layout.chunk_bytes) return {};
  if (current_ && dropped_.contains(*current_)) return {};  // it needs no memory
  std::uint8_t* const place = payload(layout) + next_offset_;
  return {buffer_, place};
}

Result<ChunkInbox::Progress> ChunkInbox::on_data(ChunkIndex chunk, std::uint32_t offset,
                                                 ByteView bytes, const Layout& layout) {
  return take(chunk, {offset, static_cast<std::uint32_t>(bytes.size())}, bytes.data(), layout);
}

Result<ChunkInbox::Progress> ChunkInbox::on_decompressed(ChunkIndex chunk, std::uint32_t offset,
                                                         ByteView bytes, const Layout& layout) {
  return take_all(chunk, ranges_from(chunk, {offset, static_cast<std::uint32_t>(bytes.size())}),
                  bytes.data(), layout);
}

Result<ChunkInbox::Progress> ChunkInbox::on_prefixed(ChunkIndex chunk, std::uint32_t offset,
                                                     PrefixedFrame frame, const Layout& layout) {
  if (current_ == chunk && prefixed_.size() == kMaxPrefixedFrames)
    return violation("sent too many frames with a prefix", chunk);

  frame.ranges = ranges_from(chunk, {offset, frame.plain_bytes});
  P2P_ASSIGN(Progress progress, take_all(chunk, frame.ranges, nullptr, layout));
  if (!progress.dropped)
    (progress.whole ? progress.prefixed : prefixed_).push_back(std::move(frame));
  return progress;
}

std::vector<ByteRange> ChunkInbox::ranges_from(ChunkIndex chunk, ByteRange plain) const {
  std::vector<ByteRange> found;
  const std::vector<ByteRange>* const ranges = told_.of(chunk);
  for (std::size_t i = 1; ranges && i < ranges->size(); ++i) {
    const std::uint32_t end = (*ranges)[i - 1].offset + (*ranges)[i - 1].bytes;
    if (end <= plain.offset) continue;
    if (plain.bytes <= end - plain.offset) break;
    found.push_back({plain.offset, end - plain.offset});
    plain = {(*ranges)[i].offset, plain.bytes - found.back().bytes};
  }
  found.push_back(plain);
  return found;
}

Result<ChunkInbox::Progress> ChunkInbox::take_all(ChunkIndex chunk,
                                                  const std::vector<ByteRange>& ranges,
                                                  const std::uint8_t* bytes, const Layout& layout) {
  Progress progress{};
  std::uint32_t taken = 0;
  for (const ByteRange& range : ranges) {
    P2P_SET(progress, take(chunk, range, bytes == nullptr ? nullptr : bytes + taken, layout));
    taken += range.bytes;
  }
  progress.bytes = taken;
  return progress;
}

Result<ChunkInbox::Progress> ChunkInbox::take(ChunkIndex chunk, ByteRange range,
                                              const std::uint8_t* bytes, const Layout& layout) {
  if (chunk >= layout.chunk_count()) return violation("sent a chunk that does not exist", chunk);
  const std::uint32_t length = layout.length_of(chunk);
  if (range.offset > length || range.bytes > length - range.offset)
    return violation("sent data past the end of a chunk", chunk);
  const bool dropped = dropped_.contains(chunk);
  if (!dropped && !expected_.contains(chunk))
    return violation("sent a chunk that was not requested", chunk);
  if (current_ != chunk) {
    if (current_) end(*current_);
    current_ = chunk;
  }
  const ByteRange next = next_of(chunk, length);
  if (range.offset != next.offset) return violation("sent data out of order", chunk);
  if (range.bytes > next.bytes) return violation("sent a range that was not requested", chunk);

  Progress progress{chunk, range.bytes, dropped, nullptr};
  received_ += progress.bytes;
  const ByteRange then = next_of(chunk, length);
  next_offset_ = then.offset;
  const bool last = then.bytes == 0;
  progress.partial = told_.of(chunk) != nullptr;
  if (!dropped) {
    std::uint8_t* const place = payload(layout) + range.offset;
    if (bytes != nullptr && place != bytes) std::memmove(place, bytes, range.bytes);
    if (last) progress.whole = std::move(buffer_);
    if (last) progress.prefixed = std::move(prefixed_);
  }
  if (last) end(chunk);
  return progress;
}

}  // namespace p2p::net
