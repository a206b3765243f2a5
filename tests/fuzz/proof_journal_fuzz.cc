// Any bytes that decode as a proof journal record are that record's only encoding.
//
// The input is tried as a record, and as the body of a record with a valid checksum.
#include <algorithm>
#include <cstddef>
#include <cstdint>

#include "base/check.h"
#include "content/checked_record.h"
#include "storage/download/journal.h"

namespace {

constexpr p2p::RecordKind kKind{"record", {'p', '2', 'p', 'b'}, 1, "another file"};
constexpr p2p::ChunkIndex kChunk = 3;  // as in the corpus

void check(p2p::ByteView record) {
  const auto proven = p2p::decode_proof_record(record, {}, kChunk);
  if (!proven) return;
  P2P_CHECK(record.size() == p2p::kProofRecordBytes);
  P2P_CHECK(std::ranges::equal(p2p::encode_proof_record({}, kChunk, *proven), record));
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  check({data, size});
  check(p2p::wrap_record(kKind, p2p::ContentId{}.view(), {data, size}));
  return 0;
}
