// The CRCs of object stores. They use the CPU's carry-less multiplication where it has one.
//
// No library of Debian 12 has CRC-64/NVME, which is S3's default, and one routine serves all three.
#pragma once

#include <array>
#include <cstdint>

#include "base/bytes.h"

namespace p2p {

class Crc {
 public:
  static const Crc& crc32();
  static const Crc& crc32c();
  static const Crc& crc64_nvme();

  // The CRC of the earlier bytes followed by `bytes`. That of no bytes is 0.
  std::uint64_t extend(std::uint64_t earlier, ByteView bytes) const;
  // The CRC of two slices in a row, from the CRC of each.
  std::uint64_t combine(std::uint64_t first, std::uint64_t second,
                        std::uint64_t second_bytes) const;

 private:
  Crc(std::uint64_t polynomial, std::uint64_t mask);

  // Polynomials are reflected: bit i is the coefficient of x^(63 - i). A 32-bit CRC is treated as
  // a 64-bit one whose polynomial and remainder are both multiplied by x^32.
  std::uint64_t times_x(std::uint64_t value) const;
  std::uint64_t multiply(std::uint64_t a, std::uint64_t b) const;
  std::uint64_t power_of_x(std::uint64_t exponent) const;
  std::uint64_t by_tables(std::uint64_t remainder, ByteView bytes) const;

  std::uint64_t polynomial_, mask_;
  std::array<std::uint64_t, 2> fold_factors_;
  std::array<std::array<std::uint64_t, 256>, 16> tables_{};
};

}  // namespace p2p
