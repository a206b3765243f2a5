#include "base/utf8.h"

#include <utf8proc.h>

namespace p2p {

Utf8Character take_character(std::string_view& text) {
  const auto* at = reinterpret_cast<const utf8proc_uint8_t*>(text.data());
  utf8proc_int32_t point = *at;
  // Most names are ASCII.
  const utf8proc_ssize_t used = point < 0x80 ? 1 : utf8proc_iterate(at, std::ssize(text), &point);
  const std::string_view bytes = text.substr(0, used > 0 ? static_cast<std::size_t>(used) : 1);
  text.remove_prefix(bytes.size());
  return {used > 0 ? point : -1, bytes};
}

void append_utf8(std::uint32_t point, std::string& text) {
  utf8proc_uint8_t form[4];
  text.append(form, form + utf8proc_encode_char(static_cast<utf8proc_int32_t>(point), form));
}

std::string valid_utf8(std::string_view text) {
  std::string valid;
  valid.reserve(text.size());
  while (!text.empty()) {
    const auto [point, bytes] = take_character(text);
    valid += point < 0 ? "\xEF\xBF\xBD" : bytes;
  }
  return valid;
}

}  // namespace p2p
