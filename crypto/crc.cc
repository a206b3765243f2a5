#include "crypto/crc.h"

#include <endian.h>

#include <cstring>

#if defined(__x86_64__)
#include <wmmintrin.h>
#elif defined(__AARCH64EL__)
#include <arm_neon.h>
#include <sys/auxv.h>
#endif

namespace p2p {
namespace {

// Folding replaces a message by one block with the same remainder. The lanes of a block are
// independent, which hides the latency of the multiplication.
constexpr std::size_t kFoldLanes = 8;
using FoldLane [[gnu::vector_size(16)]] = std::uint64_t;
constexpr std::size_t kFoldBytes = kFoldLanes * sizeof(FoldLane);
using FoldedBlock = std::array<std::uint8_t, kFoldBytes>;

#if defined(__x86_64__)
#define P2P_FOLDS [[gnu::target("pclmul")]]
bool can_fold() { return __builtin_cpu_supports("pclmul"); }

P2P_FOLDS inline FoldLane advance_lane(FoldLane lane, FoldLane factors) {
  const auto a = reinterpret_cast<__m128i>(lane), b = reinterpret_cast<__m128i>(factors);
  return reinterpret_cast<FoldLane>(_mm_clmulepi64_si128(a, b, 0) ^
                                    _mm_clmulepi64_si128(a, b, 0x11));
}
#elif defined(__AARCH64EL__)
#define P2P_FOLDS [[gnu::target("+crypto")]]
bool can_fold() { return (getauxval(AT_HWCAP) & HWCAP_PMULL) != 0; }

P2P_FOLDS inline FoldLane advance_lane(FoldLane lane, FoldLane factors) {
  return vreinterpretq_u64_p128(vmull_p64(lane[0], factors[0])) ^
         vreinterpretq_u64_p128(vmull_p64(lane[1], factors[1]));
}
#endif

#ifdef P2P_FOLDS
// `bytes` has one or more whole blocks.
P2P_FOLDS FoldedBlock fold_blocks(std::uint64_t remainder, ByteView bytes, FoldLane factors) {
  FoldLane lanes[kFoldLanes];
  std::memcpy(lanes, bytes.data(), kFoldBytes);
  lanes[0] ^= FoldLane{remainder, 0};

  for (std::size_t at = kFoldBytes; at < bytes.size();) {
#pragma GCC unroll 8
    for (FoldLane& lane : lanes) {
      FoldLane next;
      std::memcpy(&next, bytes.data() + at, sizeof next);
      lane = advance_lane(lane, factors) ^ next;
      at += sizeof next;
    }
  }

  FoldedBlock block{};
  std::memcpy(block.data(), lanes, kFoldBytes);
  return block;
}
#endif

}  // namespace

const Crc& Crc::crc32() {
  static const Crc crc(0xedb88320, UINT32_MAX);
  return crc;
}

const Crc& Crc::crc32c() {
  static const Crc crc(0x82f63b78, UINT32_MAX);
  return crc;
}

const Crc& Crc::crc64_nvme() {
  static const Crc crc(0x9a6c9329ac4bc9b5, UINT64_MAX);
  return crc;
}

// The factors move the two halves of a lane by one block. The product of two reflected values
// comes out multiplied by x, so each exponent is one less.
Crc::Crc(std::uint64_t polynomial, std::uint64_t mask)
    : polynomial_(polynomial),
      mask_(mask),
      fold_factors_{power_of_x(8 * kFoldBytes + 63), power_of_x(8 * kFoldBytes - 1)} {
  for (std::size_t byte = 0; byte < 256; ++byte) {
    std::uint64_t remainder = byte;
    for (auto& table : tables_) {
      for (int bit = 0; bit < 8; ++bit) remainder = times_x(remainder);
      table[byte] = remainder;
    }
  }
}

std::uint64_t Crc::times_x(std::uint64_t value) const {
  return value >> 1 ^ ((value & 1) != 0 ? polynomial_ : 0);
}

std::uint64_t Crc::multiply(std::uint64_t a, std::uint64_t b) const {
  std::uint64_t product = 0;
  for (int bit = 0; bit < 64; ++bit) product = times_x(product) ^ ((a >> bit & 1) != 0 ? b : 0);
  return product;
}

std::uint64_t Crc::power_of_x(std::uint64_t exponent) const {
  constexpr std::uint64_t kOne = std::uint64_t{1} << 63;
  std::uint64_t power = kOne;
  for (std::uint64_t square = times_x(kOne); exponent > 0; exponent /= 2) {
    if (exponent % 2 != 0) power = multiply(power, square);
    square = multiply(square, square);
  }
  return power;
}

std::uint64_t Crc::by_tables(std::uint64_t remainder, ByteView bytes) const {
  for (std::array<std::uint64_t, 2> words{}; bytes.size() >= 16; bytes = bytes.subspan(16)) {
    std::memcpy(words.data(), bytes.data(), 16);
    const std::uint64_t low = le64toh(words[0]) ^ remainder, high = le64toh(words[1]);
    remainder = 0;
    for (std::size_t i = 0; i < 8; ++i)
      remainder ^= tables_[15 - i][low >> 8 * i & 0xff] ^ tables_[7 - i][high >> 8 * i & 0xff];
  }

  for (const std::uint8_t byte : bytes)
    remainder = remainder >> 8 ^ tables_[0][(remainder ^ byte) & 0xff];
  return remainder;
}

std::uint64_t Crc::extend(std::uint64_t earlier, ByteView bytes) const {
  std::uint64_t remainder = earlier ^ mask_;
#ifdef P2P_FOLDS
  if (const std::size_t whole = bytes.size() / kFoldBytes * kFoldBytes; whole > 0 && can_fold()) {
    const FoldLane factors{fold_factors_[0], fold_factors_[1]};
    remainder = by_tables(0, fold_blocks(remainder, bytes.first(whole), factors));
    bytes = bytes.subspan(whole);
  }
#endif
  return by_tables(remainder, bytes) ^ mask_;
}

std::uint64_t Crc::combine(std::uint64_t first, std::uint64_t second,
                           std::uint64_t second_bytes) const {
  return multiply(first, power_of_x(8 * second_bytes)) ^ second;
}

}  // namespace p2p
