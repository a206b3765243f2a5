#include "content/checked_record.h"

#include <algorithm>

#include "absl/strings/str_cat.h"
#include "base/check.h"
#include "crypto/digest.h"

namespace p2p {
namespace {

constexpr std::size_t kVersionAt = 4;
constexpr std::size_t kSubjectAt = kVersionAt + 4;
constexpr std::size_t kSubjectBytes = 32;
constexpr std::size_t kBodyAt = kSubjectAt + kSubjectBytes;

}  // namespace

Error malformed_record(const RecordKind& kind, const std::string& problem) {
  return Error{ErrorCode::kMalformed, absl::StrCat(kind.name, ": ", problem)};
}

Bytes wrap_record(const RecordKind& kind, ByteView subject, ByteView body) {
  return wrap_record(kind, subject, body.size(), [&](MutableBytes place) {
    std::copy(body.begin(), body.end(), place.begin());
  });
}

Bytes wrap_record(const RecordKind& kind, ByteView subject, std::size_t body_bytes,
                  const std::function<void(MutableBytes)>& write_body) {
  Bytes bytes = begin_record(kind, subject, body_bytes);
  bytes.resize(kBodyAt + body_bytes);
  write_body(MutableBytes(bytes).subspan(kBodyAt));
  return end_record(std::move(bytes));
}

Bytes begin_record(const RecordKind& kind, ByteView subject, std::size_t body_bytes) {
  P2P_CHECK(subject.size() == kSubjectBytes);
  Bytes bytes(kBodyAt);
  std::copy(kind.magic.begin(), kind.magic.end(), bytes.begin());
  put_u32(bytes.data() + kVersionAt, kind.version);
  std::copy(subject.begin(), subject.end(), bytes.begin() + kSubjectAt);
  bytes.reserve(kBodyAt + body_bytes + Digest::kSize);
  return bytes;
}

Bytes end_record(Bytes record) {
  const Digest checksum = chunk_digest(record);
  record.insert(record.end(), checksum.bytes.begin(), checksum.bytes.end());
  return record;
}

std::uint32_t record_version(ByteView bytes) {
  return bytes.size() < kSubjectAt ? 0 : get_u32(bytes.data() + kVersionAt);
}

Result<ByteView> unwrap_record(const RecordKind& kind, ByteView subject, ByteView bytes) {
  if (bytes.size() < kBodyAt + Digest::kSize) return malformed_record(kind, "truncated");
  if (!std::ranges::equal(bytes.first(kind.magic.size()), kind.magic))
    return malformed_record(kind, "wrong magic number");
  const ByteView checked = bytes.first(bytes.size() - Digest::kSize);
  if (!std::ranges::equal(chunk_digest(checked).view(), bytes.last(Digest::kSize)))
    return malformed_record(kind, "checksum mismatch");
  const std::uint32_t version = record_version(checked);
  if (version != kind.version)
    return malformed_record(
        kind, absl::StrCat("unsupported version ", version, ", expected ", kind.version));
  if (!std::ranges::equal(checked.subspan(kSubjectAt, kSubjectBytes), subject))
    return malformed_record(kind, absl::StrCat("it belongs to ", kind.of_another));
  return checked.subspan(kBodyAt);
}

}  // namespace p2p
