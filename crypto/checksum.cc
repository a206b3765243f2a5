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
    pieces_.push_back({end += bytes});
  if (is_composite_) return;

  if (algorithm_of(kind).crc != nullptr)
    for (std::uint64_t end = kCrcPieceBytes; end < file_bytes; end += kCrcPieceBytes)
      pieces_.push_back({end});
  pieces_.push_back({file_bytes});
  if (kind == Checksum::Kind::kGitHash)
    add(pieces_.front(), bytes_of("blob " + std::to_string(file_bytes) + '\0'));
}

// Bytes beyond the file's end go into the last piece, and so spoil the checksum.
std::size_t ChecksumHasher::piece_at(std::uint64_t offset) const {
  return std::ranges::upper_bound(pieces_.begin(), pieces_.end() - 1, offset, {}, &Piece::end) -
         pieces_.begin();
}

std::vector<ChecksumHasher::Range> ChecksumHasher::split(Range range) const {
  std::vector<Range> ranges;
  for (std::uint64_t at = range.first; at < range.end; at = ranges.back().end) {
    const std::uint64_t end = pieces_[piece_at(at)].end;
    ranges.push_back({at, end > at ? std::min(end, range.end) : range.end});
  }
  return ranges;
}

void ChecksumHasher::add(Piece& piece, ByteView bytes) const {
  const Algorithm& algorithm = algorithm_of(kind_);
  if (algorithm.crc != nullptr) {
    piece.crc = algorithm.crc().extend(piece.crc, bytes);
    return;
  }

  if (!piece.context) {
    piece.context = {EVP_MD_CTX_new(), EVP_MD_CTX_free};
    P2P_CHECK(piece.context &&
              EVP_DigestInit_ex(piece.context.get(), algorithm.digest(), nullptr) == 1);
  }
  P2P_CHECK(EVP_DigestUpdate(piece.context.get(), bytes.data(), bytes.size()) == 1);
}

std::string ChecksumHasher::value_of(Piece& piece) const {
  add(piece, {});  // an empty piece has no context yet
  Bytes value(algorithm_of(kind_).bytes);
  if (piece.context)
    P2P_CHECK(EVP_DigestFinal_ex(piece.context.get(), value.data(), nullptr) == 1);
  else
    for (std::size_t i = 0; i < value.size(); ++i)
      value[value.size() - 1 - i] = static_cast<std::uint8_t>(piece.crc >> 8 * i);
  return std::string(text_of(value));
}

void ChecksumHasher::update(ByteView bytes) {
  update_at(position_, bytes);
  position_ += bytes.size();
}

void ChecksumHasher::update_at(std::uint64_t offset, ByteView bytes) {
  for (const auto [first, end] : split({offset, offset + bytes.size()}))
    add(pieces_[piece_at(first)], bytes.subspan(first - offset, end - first));
}

std::string ChecksumHasher::finish() {
  if (!is_composite_ && pieces_.size() == 1) return value_of(pieces_.front());

  Piece whole;
  for (Piece& piece : pieces_) {
    if (is_composite_)
      add(whole, bytes_of(value_of(piece)));
    else
      whole.crc = algorithm_of(kind_).crc().combine(whole.crc, piece.crc, piece.end - whole.end);
    whole.end = piece.end;
  }
  return value_of(whole);
}

}  // namespace p2p
