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

}  // namespace

std::vector<PackedPart> pack(ByteView plain, BufferPool& pool) {
  thread_local const std::unique_ptr<ZSTD_CCtx, Free> context(ZSTD_createCCtx());
  std::vector<PackedPart> parts;
  while (!plain.empty() && context) {
    const ByteView part = plain.first(std::min<std::size_t>(plain.size(), kPartBytes));
    const std::size_t most = part.size() - part.size() / 8;
    BufferRef buffer = pool.take(kPartBytes);
    const std::size_t packed =
        ZSTD_compressCCtx(context.get(), buffer->payload(), most, part.data(), part.size(), kLevel);
    if (ZSTD_isError(packed)) return {};
    parts.push_back({static_cast<std::uint32_t>(part.size()), std::move(buffer),
                     static_cast<std::uint32_t>(packed)});
    plain = plain.subspan(part.size());
  }
  return parts;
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
