#include "net/connection/compression.h"

#include <zstd.h>

#include <algorithm>
#include <array>
#include <bit>
#include <memory>

#include "content/zeros.h"

namespace p2p::net {
namespace {

// zstd's level for each Effort after the first.
constexpr std::array kLevels = {-2, 1, 4, 6};
// With a prefix, level 4 takes three times as long, to save 4 %.
constexpr int kPrefixLevel = 3;
// A part's window extends this far beyond its place in a long prefix.
constexpr std::uint64_t kWindowMarginBytes = kPartBytes;
constexpr std::array<std::uint8_t, 4> kZstdMagic = {0x28, 0xb5, 0x2f, 0xfd};
// A run of zeros is found if it covers an aligned step. Dense data costs one load for each step.
constexpr std::uint32_t kZeroStepBytes = 1024;
// Fewer zeros than one in this many bytes of a part are not worth the copies at both ends.
constexpr std::uint32_t kZeroShare = 32;

int level_of(Effort effort) { return kLevels.at(static_cast<std::size_t>(effort) - 1); }

struct Free {
  void operator()(ZSTD_CCtx* context) const { ZSTD_freeCCtx(context); }
  void operator()(ZSTD_DCtx* context) const { ZSTD_freeDCtx(context); }
};

// The library would also decode concatenated frames, and its legacy formats, whose decoders
// allocate for each frame. The magic number is checked first, so that no legacy code sees the
// input.
bool is_one_standard_frame(ByteView compressed) {
  return compressed.size() > kZstdMagic.size() &&
         std::ranges::equal(compressed.first(kZstdMagic.size()), kZstdMagic) &&
         ZSTD_findFrameCompressedSize(compressed.data(), compressed.size()) == compressed.size();
}

Result<std::size_t> plain_size_of(ByteView compressed, std::size_t most) {
  // The values for an error and for a missing size are above any limit.
  const std::uint64_t size = is_one_standard_frame(compressed)
                                 ? ZSTD_getFrameContentSize(compressed.data(), compressed.size())
                                 : 0;
  if (size == 0 || size > most) return malformed_error("sent a zstd frame without a valid size");
  return size;
}

std::vector<ByteRange> find_zero_runs(ByteView part) {
  const auto is_zero_step = [&](std::uint32_t at) {
    return at + kZeroStepBytes <= part.size() && is_all_zeros(part.subspan(at, kZeroStepBytes));
  };
  std::vector<ByteRange> runs;
  for (std::uint32_t at = 0; at < part.size(); at += kZeroStepBytes) {
    if (part[at] != 0 || !is_zero_step(at)) continue;
    std::uint32_t start = at;
    while (start > 0 && part[start - 1] == 0) --start;
    do at += kZeroStepBytes;
    while (is_zero_step(at));
    std::uint32_t end = at;
    while (end < part.size() && part[end] == 0) ++end;
    runs.push_back({start, end - start});
  }
  return runs;
}

// Writes a zstd frame of raw blocks and, for the zeros, RLE blocks (RFC 8878, section 3.1.1).
// Returns its size.
std::size_t write_sparse_frame(ByteView part, std::span<const ByteRange> zeros, Bytes& frame) {
  constexpr std::uint8_t kSingleSegmentWithSize = 0xa0;
  constexpr std::uint32_t kRaw = 0, kRle = 1;
  const auto size = static_cast<std::uint32_t>(part.size());
  auto out = std::ranges::copy(kZstdMagic, frame.begin()).out;
  const auto put = [&](std::uint32_t little_endian, int bytes) {
    for (; bytes > 0; --bytes, little_endian >>= 8)
      *out++ = static_cast<std::uint8_t>(little_endian);
  };
  put(kSingleSegmentWithSize, 1);
  put(size, 4);
  std::uint32_t done = 0;
  const auto add_block = [&](std::uint32_t type, std::uint32_t end) {
    if (end == done) return;
    put((end - done) << 3 | type << 1 | (end == size ? 1 : 0), 3);
    out = std::copy_n(part.subspan(done).begin(), type == kRaw ? end - done : 1, out);
    done = end;
  };
  for (const ByteRange& run : zeros) {
    add_block(kRaw, run.offset);
    add_block(kRle, run.offset + run.bytes);
  }
  add_block(kRaw, size);
  return static_cast<std::size_t>(out - frame.begin());
}

// Returns 0 unless the frame fits into `to`.
std::size_t write_zstd_frame(ByteView plain, MutableBytes to, int level, ByteView prefix = {}) {
  thread_local const std::unique_ptr<ZSTD_CCtx, Free> context(ZSTD_createCCtx());
  if (!context) return 0;
  ZSTD_CCtx_reset(context.get(), ZSTD_reset_session_and_parameters);
  ZSTD_CCtx_setParameter(context.get(), ZSTD_c_compressionLevel, level);
  if (!prefix.empty()) {
    ZSTD_CCtx_setParameter(context.get(), ZSTD_c_windowLog,
                           static_cast<int>(std::bit_width(prefix.size() + plain.size())));
    ZSTD_CCtx_refPrefix(context.get(), prefix.data(), prefix.size());
  }
  const std::size_t bytes =
      ZSTD_compress2(context.get(), to.data(), to.size(), plain.data(), plain.size());
  return ZSTD_isError(bytes) ? 0 : bytes;
}

// Data must shrink by a sixteenth to be worth its decompression.
std::size_t most_compressed(std::size_t plain_bytes) { return plain_bytes - 1 - plain_bytes / 16; }

std::size_t write_prefixed_frame(ByteView part, const PrefixUse& prefix, MutableBytes to) {
  if (to.size() <= PrefixedFrame::kHeaderBytes) return 0;
  const auto scaled = [&](std::uint64_t offset) {
    return offset * prefix.bytes.size() / prefix.sent_bytes;
  };
  const std::uint64_t first =
                          std::max(scaled(prefix.offset), kWindowMarginBytes) - kWindowMarginBytes,
                      end = std::min(scaled(prefix.offset + part.size()) + kWindowMarginBytes,
                                     prefix.bytes.size());

  put_u64(to.data(), prefix.tag);
  put_u32(&to[8], static_cast<std::uint32_t>(first));
  put_u32(&to[12], static_cast<std::uint32_t>(end - first));
  const std::size_t bytes =
      write_zstd_frame(part, to.subspan(PrefixedFrame::kHeaderBytes), kPrefixLevel,
                       prefix.bytes.subspan(first, end - first));
  return bytes == 0 ? 0 : PrefixedFrame::kHeaderBytes + bytes;
}

// Holds one part, on the threads that compress or decode.
Bytes& scratch_part() {
  thread_local Bytes scratch(kPartBytes);
  return scratch;
}

CompressedPart compress_part(MutableBytes part, Effort effort,
                             const std::optional<PrefixUse>& prefix) {
  Bytes& scratch = scratch_part();
  const auto plain = static_cast<std::uint32_t>(part.size());
  const MutableBytes room = MutableBytes(scratch).first(most_compressed(plain));
  const std::vector<ByteRange> zeros = find_zero_runs(part);
  const std::uint64_t zero_bytes = bytes_of_ranges(zeros);

  std::size_t compressed = 0;
  if (zero_bytes < plain && prefix)
    compressed = write_prefixed_frame(part, *prefix, room);
  else if (zero_bytes < plain && effort != Effort::kZerosOnly)
    compressed = write_zstd_frame(part, room, level_of(effort));
  const bool has_prefix = prefix && compressed > 0;
  if (compressed == 0 && !zeros.empty() && zero_bytes >= plain / kZeroShare)
    compressed = write_sparse_frame(part, zeros, scratch);

  std::copy_n(scratch.begin(), compressed, part.begin());
  return {plain, static_cast<std::uint32_t>(compressed), has_prefix};
}

}  // namespace

std::vector<CompressedPart> compress(MutableBytes block, Effort effort,
                                     const std::optional<PrefixUse>& prefix) {
  std::vector<CompressedPart> parts;
  std::optional<PrefixUse> next = prefix;
  for (std::size_t at = 0; at < block.size(); at += kPartBytes) {
    const std::size_t bytes = std::min<std::size_t>(block.size() - at, kPartBytes);
    parts.push_back(compress_part(block.subspan(at, bytes), effort, next));
    if (next) next->offset += kPartBytes;
  }
  if (std::ranges::none_of(parts, &CompressedPart::compressed_bytes)) parts.clear();
  return parts;
}

std::size_t payload_of(const std::vector<CompressedPart>& parts) {
  std::size_t bytes = 0;
  for (const CompressedPart& part : parts)
    bytes += part.compressed_bytes > 0 ? part.compressed_bytes : part.plain_bytes;
  return bytes;
}

std::size_t compressed_size(Bytes data, const std::optional<PrefixUse>& prefix) {
  const std::vector<CompressedPart> parts = compress(data, Effort::kFast, prefix);
  return parts.empty() ? data.size() : payload_of(parts);
}

bool append_compressed(ByteView plain, Bytes& out) {
  const std::size_t start = out.size();
  out.resize(start + most_compressed(plain.size()));
  out.resize(start +
             write_zstd_frame(plain, MutableBytes(out).subspan(start), level_of(Effort::kFast)));
  return out.size() > start;
}

Result<Bytes> decompress_message(ByteView compressed, std::size_t most) {
  P2P_ASSIGN(const std::size_t size, plain_size_of(compressed, most));
  Bytes plain(size);
  P2P_TRY(decompress(compressed, plain));
  return plain;
}

Result<std::size_t> decompress(ByteView compressed, MutableBytes to, ByteView prefix) {
  if (!is_one_standard_frame(compressed))
    return malformed_error("sent compressed data that is not a single zstd frame");
  thread_local const std::unique_ptr<ZSTD_DCtx, Free> context(ZSTD_createDCtx());
  std::size_t bytes = 0;
  // A frame that fails early leaves its prefix in the context.
  if (context && !ZSTD_isError(ZSTD_DCtx_reset(context.get(), ZSTD_reset_session_and_parameters)) &&
      (prefix.empty() ||
       !ZSTD_isError(ZSTD_DCtx_refPrefix(context.get(), prefix.data(), prefix.size()))))
    bytes = ZSTD_decompressDCtx(context.get(), to.data(), to.size(), compressed.data(),
                                compressed.size());
  if (bytes == 0 || ZSTD_isError(bytes))
    return malformed_error("sent data that cannot be decompressed");
  return bytes;
}

Result<PrefixedFrame> PrefixedFrame::parse(ByteView payload) {
  const ByteView compressed = payload.subspan(std::min(kHeaderBytes, payload.size()));
  P2P_ASSIGN(const std::size_t plain_bytes, plain_size_of(compressed, kPartBytes));
  if (payload.size() >= plain_bytes) return malformed_error("used a prefix that saves nothing");
  return PrefixedFrame{get_u64(payload.data()),
                       {get_u32(&payload[8]), get_u32(&payload[12])},
                       static_cast<std::uint32_t>(plain_bytes),
                       Bytes(compressed.begin(), compressed.end())};
}

bool PrefixedFrame::decode(ByteView prefix, MutableBytes chunk) const {
  if (window.offset > prefix.size() || window.bytes > prefix.size() - window.offset) return false;
  const MutableBytes plain = MutableBytes(scratch_part()).first(plain_bytes);
  if (decompress(compressed, plain, prefix.subspan(window.offset, window.bytes)).value_or(0) !=
      plain_bytes)
    return false;

  for (const std::uint8_t* from = plain.data(); const ByteRange& range : ranges) {
    std::copy_n(from, range.bytes, &chunk[range.offset]);
    from += range.bytes;
  }
  return true;
}

}  // namespace p2p::net
