// A list of suspect files survives its encoding, and merging it twice adds nothing.
//
// The input is tried as a record and as a record's body, since mutations break the checksum.
#include <cstddef>
#include <cstdint>

#include "base/check.h"
#include "content/checked_record.h"
#include "crypto/digest.h"
#include "storage/records/suspects.h"

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  constexpr p2p::RecordKind kKind{"list", {'p', '2', 'p', 'u'}, 1, "something else"};
  const p2p::ByteView input(data, size);
  (void)p2p::Suspects::decode(input);
  const auto list = p2p::Suspects::decode(p2p::wrap_record(kKind, p2p::Digest().view(), input));
  P2P_CHECK(list.has_value() == (size % 40 == 0 && size / 40 <= p2p::kMaxSuspects));
  if (!list) return 0;
  const auto again = p2p::Suspects::from_hex(list->hex());
  P2P_CHECK(again && again->tag() == list->tag());
  p2p::Suspects merged;
  P2P_CHECK(merged.merge(*list).tag() == list->tag());
  P2P_CHECK(merged.merge(*list).empty());
  return 0;
}
