#include "net/terminal_text.h"

#include <utf8proc.h>

#include <algorithm>
#include <vector>

#include "absl/strings/str_format.h"
#include "base/utf8.h"
#include "content/path_rules.h"

namespace p2p::net {
namespace {

bool is_printable_ascii(char c) { return c >= 0x20 && c < 0x7f; }

bool is_control(utf8proc_int32_t point) {
  return point < 0x20 || (point >= 0x7f && point <= 0x9f) ||  // C0, DEL, C1
         is_direction_mark(point);
}

struct Character {
  std::size_t begin;  // in bytes
  std::size_t width;
};

// What is no UTF-8 counts one column a byte.
std::vector<Character> characters_of(std::string_view text) {
  std::vector<Character> found;
  for (std::string_view rest = text; !rest.empty();) {
    const std::size_t begin = text.size() - rest.size();
    const std::int32_t point = take_character(rest).point;
    const int width = point < 0 ? 1 : utf8proc_charwidth(point);
    found.push_back({begin, static_cast<std::size_t>(std::max(width, 0))});
  }
  return found;
}

std::size_t width_of(const std::vector<Character>& characters) {
  std::size_t width = 0;
  for (const Character& each : characters) width += each.width;
  return width;
}

}  // namespace

std::string terminal_text(std::string_view text, Lines lines) {
  if (std::all_of(text.begin(), text.end(), is_printable_ascii)) return std::string(text);
  std::string shown;
  shown.reserve(text.size() + 16);
  while (!text.empty()) {
    const auto [point, bytes] = take_character(text);
    if (point < 0)
      absl::StrAppendFormat(&shown, "\\x%02x", static_cast<unsigned char>(bytes[0]));
    else if (!is_control(point) || (lines == Lines::kMany && (point == '\n' || point == '\t')))
      shown += bytes;
    else if (point == '\n')
      shown += "\\n";
    else
      absl::StrAppendFormat(&shown, "\\u%04x", point);
  }
  return shown;
}

std::size_t text_width(std::string_view text) { return width_of(characters_of(text)); }

std::string cut_to_width(std::string_view text, std::size_t columns) {
  std::size_t width = 0;
  for (const Character& each : characters_of(text)) {
    width += each.width;
    if (width > columns) return std::string(text.substr(0, each.begin));
  }
  return std::string(text);
}

std::string shortened(std::string_view text, std::size_t columns) {
  const std::vector<Character> characters = characters_of(text);
  if (width_of(characters) <= columns) return std::string(text);
  if (columns == 0) return "";
  const std::size_t end_columns = (columns - 1) / 2;
  std::size_t width = 0, begin = text.size();
  for (std::size_t i = characters.size(); i-- > 0;) {
    width += characters[i].width;
    if (width > end_columns) break;
    // An accent goes with the letter before it.
    if (characters[i].width > 0) begin = characters[i].begin;
  }
  std::string result = cut_to_width(text, columns - 1 - text_width(text.substr(begin)));
  result += "…";
  result += text.substr(begin);
  return result;
}

}  // namespace p2p::net
