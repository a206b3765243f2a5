#include "crypto/checksum.h"

#include <endian.h>
#include <openssl/crypto.h>
#include <openssl/evp.h>

#include <array>
#include <cstring>
#include <utility>

#include "base/result.h"

namespace p2p {
namespace {

// A reflected CRC of up to 64 bits, sliced by 16 bytes. No library of Debian 12 has CRC-64/NVME.
class CrcTables {
 public:
  explicit CrcTables(std::uint64_t polynomial) {
    for (std::size_t byte = 0; byte < 256; ++byte) {
      std::uint64_t crc = byte;
      for (auto& table : tables_) {
        for (int bit = 0; bit < 8; ++bit) crc = crc >> 1 ^ ((crc & 1) != 0 ? polynomial : 0);
        table[byte] = crc;
      }
    }
  }

  std::uint64_t update(std::uint64_t crc, ByteView bytes) const {
    for (std::array<std::uint64_t, 2> words{}; bytes.size() >= 16; bytes = bytes.subspan(16)) {
      std::memcpy(words.data(), bytes.data(), 16);
      const std::uint64_t low = le64toh(words[0]) ^ crc, high = le64toh(words[1]);
      crc = 0;
#pragma GCC unroll 8
      for (std::size_t i = 0; i < 8; ++i)
        crc ^= tables_[15 - i][low >> 8 * i & 0xff] ^ tables_[7 - i][high >> 8 * i & 0xff];
    }
    for (const std::uint8_t byte : bytes) crc = crc >> 8 ^ tables_[0][(crc ^ byte) & 0xff];
    return crc;
  }

 private:
  std::array<std::array<std::uint64_t, 256>, 16> tables_{};
};

template <std::uint64_t kPolynomial>
std::uint64_t update_crc(std::uint64_t crc, ByteView bytes) {
  static const CrcTables tables(kPolynomial);
  return tables.update(crc, bytes);
}

struct Algorithm {
  const char* name;
  std::size_t bytes;
  const EVP_MD* (*digest)();
  std::uint64_t (*crc)(std::uint64_t, ByteView) = nullptr;
};

const Algorithm& algorithm_of(Checksum::Kind kind) {
  static constexpr Algorithm kAll[] = {{"", 0, nullptr},
                                       {"SHA-256", 32, EVP_sha256},
                                       {"git hash", 20, EVP_sha1},
                                       {"SHA-1", 20, EVP_sha1},
                                       {"MD5", 16, EVP_md5},
                                       {"CRC32", 4, nullptr, update_crc<0xedb88320>},
                                       {"CRC32C", 4, nullptr, update_crc<0x82f63b78>},
                                       {"CRC64NVME", 8, nullptr, update_crc<0x9a6c9329ac4bc9b5>}};
  return kAll[static_cast<std::size_t>(kind)];
}

}  // namespace

const char* Checksum::name() const { return algorithm_of(kind).name; }
bool Checksum::has_valid_length() const { return value.size() == algorithm_of(kind).bytes; }

ChecksumHasher::ChecksumHasher(Checksum::Kind kind, std::uint64_t file_bytes,
                               std::vector<std::uint64_t> part_bytes)
    : kind_(kind), context_(EVP_MD_CTX_new(), EVP_MD_CTX_free), left_(std::move(part_bytes)) {
  P2P_CHECK(context_ != nullptr && kind != Checksum::Kind::kNone);
  P2P_CHECK(OPENSSL_init_crypto(OPENSSL_INIT_NO_LOAD_CONFIG | OPENSSL_INIT_NO_ATEXIT, nullptr) ==
            1);
  begin();
  if (kind == Checksum::Kind::kGitHash) add(bytes_of("blob " + std::to_string(file_bytes) + '\0'));
}

void ChecksumHasher::begin() {
  const Algorithm& algorithm = algorithm_of(kind_);
  crc_ = algorithm.bytes == 8 ? UINT64_MAX : UINT32_MAX;
  if (algorithm.digest != nullptr)
    P2P_CHECK(EVP_DigestInit_ex(context_.get(), algorithm.digest(), nullptr) == 1);
}

void ChecksumHasher::add(ByteView bytes) {
  if (const auto crc = algorithm_of(kind_).crc)
    crc_ = crc(crc_, bytes);
  else
    P2P_CHECK(EVP_DigestUpdate(context_.get(), bytes.data(), bytes.size()) == 1);
}

std::string ChecksumHasher::end() {
  Bytes value(algorithm_of(kind_).bytes);
  if (algorithm_of(kind_).crc == nullptr)
    P2P_CHECK(EVP_DigestFinal_ex(context_.get(), value.data(), nullptr) == 1);
  else
    for (std::size_t i = 0; i < value.size(); ++i)
      value[value.size() - 1 - i] = static_cast<std::uint8_t>(~crc_ >> 8 * i);
  return std::string(text_of(value));
}

void ChecksumHasher::update(ByteView bytes) {
  for (; part_ < left_.size() && left_[part_] <= bytes.size(); ++part_) {
    add(bytes.first(left_[part_]));
    bytes = bytes.subspan(left_[part_]);
    of_parts_ += end();
    begin();
  }
  if (part_ < left_.size()) left_[part_] -= bytes.size();
  add(bytes);
}

std::string ChecksumHasher::finish() {
  add(bytes_of(of_parts_));
  return end();
}

}  // namespace p2p
