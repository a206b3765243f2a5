// What is taken for the record of a name is its one encoding; so is what it says of releases, as
// far as this version goes. Links of names are read again from what they are written as.
#include <cstddef>
#include <cstdint>

#include "base/check.h"
#include "crypto/signed_record.h"
#include "release/host_report.h"
#include "release/name_link.h"
#include "release/release_list.h"

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  const p2p::ByteView given(data, size);
  if (const auto signed_record = p2p::SignedRecord::decode(given))
    P2P_CHECK(p2p::text_of(signed_record->encode()) == p2p::text_of(given));
  if (const auto releases = p2p::ReleaseList::decode(given)) {
    const auto again = p2p::ReleaseList::decode(releases->encode());
    P2P_CHECK(again.has_value() && *again == *releases);
  }
  if (const auto report = p2p::HostReport::decode(given))
    P2P_CHECK(p2p::HostReport::decode(report->encode()) == report);
  if (const auto memory = p2p::HostMemory::decode(given))
    P2P_CHECK(p2p::HostMemory::decode(memory->encode()) == memory);
  if (const auto link = p2p::NameLink::parse(p2p::text_of(given))) {
    const auto again = p2p::NameLink::parse(link->to_string());
    P2P_CHECK(again.has_value() && again->to_string() == link->to_string());
  }
  return 0;
}
