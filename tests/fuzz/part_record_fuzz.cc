// Whatever text is taken for the record of a part is its one encoding, and its patterns can be
// matched with any name.
//
// Input: the record, then, behind the first byte 0, a name.
#include <cstddef>
#include <cstdint>

#include "base/check.h"
#include "content/name_pattern.h"
#include "storage/download/part_record.h"

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  const std::string_view given = p2p::text_of(p2p::ByteView(data, size));
  const std::size_t end = given.find('\0');
  const auto record = p2p::PartRecord::decode(given.substr(0, end));
  if (!record) return 0;
  P2P_CHECK(record->encode() == given.substr(0, end));
  const std::string_view name = end == std::string_view::npos ? "a/b.c" : given.substr(end + 1);
  for (const auto& fetch : record->fetches)
    for (const auto* texts : {&fetch.patterns.only, &fetch.patterns.except}) {
      auto patterns = p2p::NamePatterns::parse(*texts);
      P2P_CHECK(patterns.has_value());
      (void)patterns->match(name, size % 2 == 0);
    }
  return 0;
}
