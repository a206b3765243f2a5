#include "net/exact_json.h"

#include <utf8proc.h>

#include <nlohmann/json.hpp>

namespace p2p {
namespace {

constexpr utf8proc_int32_t kFirstEscape = 0x10fe00, kBytes = 256;
// The UTF-8 form of every escape begins so.
constexpr std::string_view kEscapeStart = "\xf4\x8f";

// Calls `each(code point or -1, its bytes)`. An invalid byte comes alone.
void for_each_character(std::string_view text, auto each) {
  while (!text.empty()) {
    utf8proc_int32_t point = -1;
    const utf8proc_ssize_t size =
        utf8proc_iterate(reinterpret_cast<const utf8proc_uint8_t*>(text.data()),
                         static_cast<utf8proc_ssize_t>(text.size()), &point);
    const std::string_view bytes = text.substr(0, size > 0 ? static_cast<std::size_t>(size) : 1);
    each(size > 0 ? point : -1, bytes);
    text.remove_prefix(bytes.size());
  }
}

bool is_escape(utf8proc_int32_t point) {
  return point >= kFirstEscape && point < kFirstEscape + kBytes;
}

std::string escaped(std::string_view text) {
  std::string out;
  for_each_character(text, [&](utf8proc_int32_t point, std::string_view bytes) {
    if (point >= 0 && !is_escape(point)) return void(out += bytes);
    for (const unsigned char byte : bytes) {
      utf8proc_uint8_t form[4];
      out.append(form, form + utf8proc_encode_char(kFirstEscape + byte, form));
    }
  });
  return out;
}

std::string unescaped(std::string_view text) {
  std::string out;
  for_each_character(text, [&](utf8proc_int32_t point, std::string_view bytes) {
    is_escape(point) ? out += static_cast<char>(point - kFirstEscape) : out += bytes;
  });
  return out;
}

// Changes all strings and keys. The nesting is limited; see base/json_depth.h.
nlohmann::json converted(const nlohmann::json& json, std::string (*convert)(std::string_view)) {
  if (json.is_string()) return convert(json.get_ref<const std::string&>());
  if (!json.is_structured()) return json;
  nlohmann::json out(json.type());
  for (const auto& item : json.items())
    (json.is_object() ? out[convert(item.key())] : out.emplace_back()) =
        converted(item.value(), convert);
  return out;
}

}  // namespace

std::string dump_exact(const nlohmann::json& json, int indent) {
  try {
    std::string text = json.dump(indent);
    if (text.find(kEscapeStart) == std::string::npos) return text;
  } catch (const nlohmann::json::type_error&) {  // NOLINT(bugprone-empty-catch): not UTF-8
  }
  return converted(json, escaped).dump(indent);
}

nlohmann::json parse_exact(std::string_view text) {
  nlohmann::json json = nlohmann::json::parse(text);
  return text.find(kEscapeStart) == std::string_view::npos ? json : converted(json, unescaped);
}

}  // namespace p2p
