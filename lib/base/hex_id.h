// An id from the hexadecimal digits that its hex() writes.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "absl/strings/escaping.h"
#include "base/bytes.h"

namespace p2p {

// Nothing for any other spelling.
template <typename Id>
std::optional<Id> id_of_hex(std::string_view hex) {
  if (hex.size() != 2 * Id::kSize) return std::nullopt;
  const auto id = Id::from_bytes(bytes_of(absl::HexStringToBytes(std::string(hex))));
  return id && id->hex() == hex ? id : std::nullopt;
}

}  // namespace p2p
