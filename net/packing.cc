#include "net/packing.h"

#include <zstd.h>

#include <algorithm>
#include <array>
#include <memory>

namespace p2p::net {
namespace {

// Sixteen hosts that share two cores got sources after 10.9 s with level 1, and after 12.2 s with
// level 3, which makes them smaller by a sixth.
constexpr int kLevel = 1;

struct Free {
  void operator()(ZSTD_CCtx* context) const { ZSTD_freeCCtx(context); }
  void operator()(ZSTD_DCtx* context) const { ZSTD_freeDCtx(context); }
};

// The library would also decode concatenated frames, and its legacy formats, whose decoders
// allocate for each frame. The magic number is checked first, so that no legacy code sees the
// input.
bool is_one_standard_frame(ByteView packed) {
  constexpr std::array<std::uint8_t, 4> kMagic = {0x28, 0xb5, 0x2f, 0xfd};
  return packed.size() > kMagic.size() && std::ranges::equal(packed.first(kMagic.size()), kMagic) &&
         ZSTD_findFrameCompressedSize(packed.data(), packed.size()) == packed.size();
}

PackedPart pack_part(MutableBytes part) {
  thread_local const std::unique_ptr<ZSTD_CCtx, Free> context(ZSTD_createCCtx());
  thread_local Bytes scratch(kPartBytes);
  const auto plain = static_cast<std::uint32_t>(part.size());
  if (!context) return {plain};
  const std::size_t packed = ZSTD_compressCCtx(context.get(), scratch.data(), plain - plain / 8,
                                               part.data(), plain, kLevel);
  if (ZSTD_isError(packed)) return {plain};
  std::copy_n(scratch.begin(), packed, part.begin());
  return {plain, static_cast<std::uint32_t>(packed)};
}

}  // namespace

std::vector<PackedPart> pack(MutableBytes block, std::span<const ByteRange> ranges) {
  const ByteRange whole{0, static_cast<std::uint32_t>(block.size())};
  std::vector<PackedPart> parts;
  for (const ByteRange& range : ranges.empty() ? std::span(&whole, 1) : ranges) {
    for (std::uint32_t at = 0; at < range.bytes; at += kPartBytes)
      parts.push_back(pack_part(block.subspan(at, std::min(range.bytes - at, kPartBytes))));
    block = block.subspan(range.bytes);
  }
  if (std::ranges::none_of(parts, &PackedPart::packed_bytes)) parts.clear();
  return parts;
}

std::size_t packed_size(Bytes data) {
  std::size_t size = data.size();
  for (const PackedPart& part : pack(data))
    if (part.packed_bytes > 0) size -= part.plain_bytes - part.packed_bytes;
  return size;
}

Result<std::size_t> unpack(ByteView packed, MutableBytes to) {
  if (!is_one_standard_frame(packed))
    return Error{ErrorCode::kMalformed, "sent compressed data that is not a single zstd frame"};
  thread_local const std::unique_ptr<ZSTD_DCtx, Free> context(ZSTD_createDCtx());
  const std::size_t bytes = context ? ZSTD_decompressDCtx(context.get(), to.data(), to.size(),
                                                          packed.data(), packed.size())
                                    : 0;
  if (bytes == 0 || ZSTD_isError(bytes))
    return Error{ErrorCode::kMalformed, "sent packed bytes that cannot be unpacked"};
  return bytes;
}

}  // namespace p2p::net
