#include "replica/version_stamp.h"

#include <algorithm>
#include <charconv>

#include "absl/strings/str_cat.h"

namespace p2p::replica {
namespace {

constexpr char kEndedMark[] = " [until ", kExpectedMark[] = " [expected ";

std::string stamp_text(const VersionStamp& stamp, std::uint64_t version) {
  return absl::StrCat(stamp.kind == VersionStamp::Kind::kEnded ? kEndedMark : kExpectedMark,
                      stamp.unix_ms, " v", version, "]");
}

}  // namespace

std::optional<VersionStamp> stamp_of(const Request& request) {
  const std::string text = request.owner.substr(without_stamp(request.owner).size());
  const std::size_t digits = text.find_first_of("0123456789");
  if (digits == std::string::npos) return std::nullopt;

  std::uint64_t unix_ms = 0;
  std::from_chars(text.data() + digits, text.data() + text.size(), unix_ms);
  for (const auto kind : {VersionStamp::Kind::kExpected, VersionStamp::Kind::kEnded})
    if (const VersionStamp stamp{kind, unix_ms}; text == stamp_text(stamp, request.version))
      return stamp;
  return std::nullopt;
}

void set_stamp(Request& request, const VersionStamp& stamp) {
  const std::string text = stamp_text(stamp, request.version);
  request.owner =
      std::string(without_stamp(request.owner).substr(0, kMaxOwnerBytes - text.size())) + text;
}

std::string_view without_stamp(std::string_view owner) {
  return owner.substr(0, std::min(owner.find(kEndedMark), owner.find(kExpectedMark)));
}

}  // namespace p2p::replica
