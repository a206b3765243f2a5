#include "crypto/checksum.h"

#include <openssl/crypto.h>
#include <openssl/evp.h>

#include <algorithm>
#include <utility>

#include "base/result.h"
#include "crypto/crc.h"

namespace p2p {
namespace {

struct Algorithm {
  const char* name;
  std::size_t bytes;
  const EVP_MD* (*digest)();
  const Crc& (*crc)() = nullptr;
};

const Algorithm& algorithm_of(Checksum::Kind kind) {
  static constexpr Algorithm kAll[] = {{"", 0, nullptr},
                                       {"SHA-256", 32, EVP_sha256},
                                       {"git hash", 20, EVP_sha1},
                                       {"SHA-1", 20, EVP_sha1},
                                       {"MD5", 16, EVP_md5},
                                       {"CRC32", 4, nullptr, Crc::crc32},
                                       {"CRC32C", 4, nullptr, Crc::crc32c},
                                       {"CRC64NVME", 8, nullptr, Crc::crc64_nvme}};
  return kAll[static_cast<std::size_t>(kind)];
}

}  // namespace

const char* Checksum::name() const { return algorithm_of(kind).name; }
bool Checksum::has_valid_length() const { return value.size() == algorithm_of(kind).bytes; }

ChecksumHasher::ChecksumHasher(Checksum::Kind kind, std::uint64_t file_bytes,
                               const std::vector<std::uint64_t>& part_bytes)
    : kind_(kind), is_composite_(!part_bytes.empty()) {
  P2P_CHECK(kind != Checksum::Kind::kNone);
  P2P_CHECK(OPENSSL_init_crypto(OPENSSL_INIT_NO_LOAD_CONFIG | OPENSSL_INIT_NO_ATEXIT, nullptr) ==
            1);

  for (std::uint64_t end = 0; const std::uint64_t bytes : part_bytes)
    slices_.push_back({end += bytes});
  if (is_composite_) return;

  if (algorithm_of(kind).crc != nullptr)
    for (std::uint64_t end = kCrcSliceBytes; end < file_bytes; end += kCrcSliceBytes)
      slices_.push_back({end});
  slices_.push_back({file_bytes});
  if (kind == Checksum::Kind::kGitHash)
    add(slices_.front(), bytes_of("blob " + std::to_string(file_bytes) + '\0'));
}

// Bytes beyond the file's end go into the last slice, and so spoil the checksum.
std::size_t ChecksumHasher::slice_at(std::uint64_t offset) const {
  return std::ranges::upper_bound(slices_.begin(), slices_.end() - 1, offset, {}, &Slice::end) -
         slices_.begin();
}

std::vector<ChecksumHasher::Range> ChecksumHasher::split(Range range) const {
  std::vector<Range> ranges;
  for (std::uint64_t at = range.first; at < range.end; at = ranges.back().end) {
    const std::uint64_t end = slices_[slice_at(at)].end;
    ranges.push_back({at, end > at ? std::min(end, range.end) : range.end});
  }
  return ranges;
}

void ChecksumHasher::add(Slice& slice, ByteView bytes) const {
  const Algorithm& algorithm = algorithm_of(kind_);
  if (algorithm.crc != nullptr) {
    slice.crc = algorithm.crc().extend(slice.crc, bytes);
    return;
  }

  if (!slice.context) {
    slice.context = {EVP_MD_CTX_new(), EVP_MD_CTX_free};
    P2P_CHECK(slice.context &&
              EVP_DigestInit_ex(slice.context.get(), algorithm.digest(), nullptr) == 1);
  }
  P2P_CHECK(EVP_DigestUpdate(slice.context.get(), bytes.data(), bytes.size()) == 1);
}

std::string ChecksumHasher::value_of(Slice& slice) const {
  add(slice, {});  // an empty slice has no context yet
  Bytes value(algorithm_of(kind_).bytes);
  if (slice.context)
    P2P_CHECK(EVP_DigestFinal_ex(slice.context.get(), value.data(), nullptr) == 1);
  else
    for (std::size_t i = 0; i < value.size(); ++i)
      value[value.size() - 1 - i] = static_cast<std::uint8_t>(slice.crc >> 8 * i);
  return std::string(text_of(value));
}

void ChecksumHasher::update(ByteView bytes) {
  update_at(position_, bytes);
  position_ += bytes.size();
}

void ChecksumHasher::update_at(std::uint64_t offset, ByteView bytes) {
  for (const auto [first, end] : split({offset, offset + bytes.size()}))
    add(slices_[slice_at(first)], bytes.subspan(first - offset, end - first));
}

std::string ChecksumHasher::finish() {
  if (!is_composite_ && slices_.size() == 1) return value_of(slices_.front());

  Slice whole;
  for (Slice& slice : slices_) {
    if (is_composite_)
      add(whole, bytes_of(value_of(slice)));
    else
      whole.crc = algorithm_of(kind_).crc().combine(whole.crc, slice.crc, slice.end - whole.end);
    whole.end = slice.end;
  }
  return value_of(whole);
}

}  // namespace p2p
