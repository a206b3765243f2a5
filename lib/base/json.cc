#include "base/json.h"

#include <nlohmann/json.hpp>

#include "absl/strings/str_replace.h"
#include "base/limits.h"
#include "base/utf8.h"

namespace p2p {
namespace {

constexpr std::int32_t kFirstEscape = 0x10fe00, kBytes = 256;
// The UTF-8 form of every escape begins so.
constexpr std::string_view kEscapeStart = "\xf4\x8f";

bool is_escape(std::int32_t point) {
  return point >= kFirstEscape && point < kFirstEscape + kBytes;
}

std::string escaped(std::string_view text) {
  std::string out;
  while (!text.empty()) {
    const auto [point, bytes] = take_character(text);
    if (point >= 0 && !is_escape(point))
      out += bytes;
    else
      for (const unsigned char byte : bytes) append_utf8(kFirstEscape + byte, out);
  }
  return out;
}

std::string unescaped(std::string_view text) {
  std::string out;
  while (!text.empty()) {
    const auto [point, bytes] = take_character(text);
    is_escape(point) ? out += static_cast<char>(point - kFirstEscape) : out += bytes;
  }
  return out;
}

// Changes all strings and keys. The nesting is limited; see is_nested_too_deeply().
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

bool is_nested_too_deeply(std::string_view text) {
  std::size_t depth = 0;
  bool quoted = false;
  for (std::size_t i = 0; i < text.size(); ++i) {
    const char c = text[i];
    if (quoted) {
      if (c == '\\') ++i;
      quoted = c != '"';
    } else if (c == '"') {
      quoted = true;
    } else if (c == '{' || c == '[') {
      if (++depth > kMaxNesting) return true;
    } else if ((c == '}' || c == ']') && depth > 0) {
      --depth;
    }
  }
  return false;
}

nlohmann::json parse_untrusted_json(std::string_view text) {
  if (is_nested_too_deeply(text)) return nullptr;
  return nlohmann::json::parse(text, nullptr, false);
}

nlohmann::json parse_trusted_json(std::string_view text) { return nlohmann::json::parse(text); }

const nlohmann::json& json_member(const nlohmann::json& json, std::string_view key) {
  static const nlohmann::json kMissing;
  const auto found = json.find(key);
  return found == json.end() ? kMissing : *found;
}

std::string json_text(const nlohmann::json& json, std::string_view key) {
  const nlohmann::json& member = json_member(json, key);
  return member.is_string() ? member.get<std::string>() : std::string();
}

std::string json_line(const nlohmann::json& json) {
  return json.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace);
}

std::string json_quoted(std::string_view text) {
  return absl::StrReplaceAll(json_line(valid_utf8(text)), {{"\x7f", "\\u007f"}});
}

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
