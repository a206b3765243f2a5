#include "net/connection/compression.h"

#include <zstd.h>

#include <array>
#include <memory>

#include "content/zeros.h"

namespace p2p::net {
namespace {

// Sixteen hosts that share two cores got sources after 10.9 s with level 1, and after 12.2 s with
// level 3, which makes them smaller by a sixth.
constexpr int kLevel = 1;
constexpr std::array<std::uint8_t, 4> kZstdMagic = {0x28, 0xb5, 0x2f, 0xfd};
// A run of zeros is found if it covers an aligned step. Dense data costs one load for each step.
constexpr std::uint32_t kZeroStepBytes = 1024;
// Fewer zeros than one in this many bytes of a part are not worth the copies at both ends.
constexpr std::uint32_t kZeroShare = 32;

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

// Returns 0 unless the part shrinks by an eighth.
std::size_t write_compressed_frame(ByteView part, Bytes& frame) {
  thread_local const std::unique_ptr<ZSTD_CCtx, Free> context(ZSTD_createCCtx());
  if (!context) return 0;
  const std::size_t bytes = ZSTD_compressCCtx(
      context.get(), frame.data(), part.size() - part.size() / 8, part.data(), part.size(), kLevel);
  return ZSTD_isError(bytes) ? 0 : bytes;
}

CompressedPart compress_part(MutableBytes part, Effort effort) {
  thread_local Bytes scratch(kPartBytes);
  const auto plain = static_cast<std::uint32_t>(part.size());
  const std::vector<ByteRange> zeros = find_zero_runs(part);
  const std::uint64_t zero_bytes = bytes_of_ranges(zeros);
  std::size_t compressed = 0;
  if (effort == Effort::kFull && zero_bytes < plain)
    compressed = write_compressed_frame(part, scratch);
  if (compressed == 0 && !zeros.empty() && zero_bytes >= plain / kZeroShare)
    compressed = write_sparse_frame(part, zeros, scratch);
  std::copy_n(scratch.begin(), compressed, part.begin());
  return {plain, static_cast<std::uint32_t>(compressed)};
}

}  // namespace

std::vector<CompressedPart> compress(MutableBytes block, Effort effort) {
  std::vector<CompressedPart> parts;
  for (std::size_t at = 0; at < block.size(); at += kPartBytes) {
    const std::size_t bytes = std::min<std::size_t>(block.size() - at, kPartBytes);
    parts.push_back(compress_part(block.subspan(at, bytes), effort));
  }
  if (std::ranges::none_of(parts, &CompressedPart::compressed_bytes)) parts.clear();
  return parts;
}

std::size_t compressed_size(Bytes data) {
  std::size_t size = data.size();
  for (const CompressedPart& part : compress(data))
    if (part.compressed_bytes > 0) size -= part.plain_bytes - part.compressed_bytes;
  return size;
}

Result<std::size_t> decompress(ByteView compressed, MutableBytes to) {
  if (!is_one_standard_frame(compressed))
    return malformed_error("sent compressed data that is not a single zstd frame");
  thread_local const std::unique_ptr<ZSTD_DCtx, Free> context(ZSTD_createDCtx());
  const std::size_t bytes = context ? ZSTD_decompressDCtx(context.get(), to.data(), to.size(),
                                                          compressed.data(), compressed.size())
                                    : 0;
  if (bytes == 0 || ZSTD_isError(bytes))
    return malformed_error("sent data that cannot be decompressed");
  return bytes;
}

}  // namespace p2p::net
