#include "origin/listing.h"

#include "absl/strings/ascii.h"
#include "absl/strings/str_format.h"

namespace p2p::origin {

std::string encode_path(std::string_view path) {
  constexpr std::string_view kPlain = "/-._~";
  std::string encoded;
  for (const char each : path) {
    const auto byte = static_cast<unsigned char>(each);
    if (absl::ascii_isalnum(byte) || kPlain.find(each) != kPlain.npos)
      encoded += each;
    else
      absl::StrAppendFormat(&encoded, "%%%02X", byte);
  }
  return encoded;
}

Request Listing::request_for(const Object& object) const {
  Request one = request;
  one.url += encode_path(object.path);
  return one;
}

}  // namespace p2p::origin
