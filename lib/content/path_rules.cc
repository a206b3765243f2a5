#include "content/path_rules.h"

#include <utf8proc.h>

#include <algorithm>
#include <cstdlib>
#include <memory>

#include "absl/strings/ascii.h"
#include "absl/strings/str_cat.h"
#include "base/check.h"
#include "base/utf8.h"

namespace p2p {
namespace {

// Which characters beside control characters a text must not have.
enum class Bidi { kRefused, kAllowed };

bool is_control(utf8proc_int32_t point) {
  return point < 0x20 || (point >= 0x7f && point <= 0x9f);  // C0, DEL, C1
}

// What is wrong with the characters, or null.
const char* character_problem(std::string_view text, Bidi bidi, NameRules rules) {
  if (rules == NameRules::kLinux) return text.find('\0') == text.npos ? nullptr : "has a NUL byte";
  if (std::ranges::all_of(text, [](char c) { return c >= ' ' && c <= '~'; })) return nullptr;
  while (!text.empty()) {
    const std::int32_t point = take_character(text).point;
    if (point < 0) return "is not valid UTF-8";
    if (is_control(point)) return "has a control character";
    if (bidi == Bidi::kRefused && is_direction_mark(point))
      return "has a bidirectional text control character, which can disguise its name";
  }
  return nullptr;
}

// The text for an error, short. Whoever shows it makes it harmless to a terminal.
std::string shown(std::string_view text) {
  constexpr std::size_t kMaxShownBytes = 120;
  const bool cut = text.size() > kMaxShownBytes;
  if (cut) {
    text = text.substr(0, kMaxShownBytes);
    // Not in the middle of a character: its continuation bytes go, and then its first.
    while (!text.empty() && (text.back() & 0xc0) == 0x80) text.remove_suffix(1);
    if (!text.empty() && (text.back() & 0x80) != 0) text.remove_suffix(1);
  }
  return absl::StrCat("'", std::string(text), cut ? "...'" : "'");
}

Error refuse(std::string_view what, std::string_view text, const auto&... problem) {
  return malformed_error(std::string(what), " ", shown(text), " ", problem...);
}

bool has_drive_letter(std::string_view path) {
  return path.size() >= 2 && path[1] == ':' &&
         absl::ascii_isalpha(static_cast<unsigned char>(path[0]));
}

Error too_much(std::string_view what, std::string_view text, const auto&... problem) {
  return Error{ErrorCode::kLimit, refuse(what, text, problem...).message};
}

Status check_component(std::string_view what, std::string_view text, std::string_view component) {
  if (component.empty()) return refuse(what, text, "has an empty component (an extra '/')");
  if (component == "." || component == "..")
    return refuse(what, text, "has a '", std::string(component), "' component");
  if (component.size() > kMaxComponentBytes)
    return too_much(what, text, "has a component of ", component.size(), " bytes, more than ",
                    kMaxComponentBytes);
  return {};
}

// The rules that names and paths share.
Status check_whole(std::string_view what, std::string_view text, NameRules rules) {
  if (text.size() > kMaxPathBytes)
    return too_much(what, text, "has ", text.size(), " bytes, more than ", kMaxPathBytes);
  if (const char* problem = character_problem(text, Bidi::kRefused, rules))
    return refuse(what, text, problem);
  if (rules == NameRules::kPortable && has_drive_letter(text))
    return refuse(what, text, "begins with a drive letter");
  return {};
}

std::string map_unicode(const std::string& text, int options) {
  utf8proc_uint8_t* raw = nullptr;
  const utf8proc_ssize_t size = utf8proc_map(reinterpret_cast<const utf8proc_uint8_t*>(text.data()),
                                             static_cast<utf8proc_ssize_t>(text.size()), &raw,
                                             static_cast<utf8proc_option_t>(options));
  const std::unique_ptr<utf8proc_uint8_t, void (*)(void*)> owner(raw, std::free);
  P2P_CHECK(size >= 0);  // the text is valid UTF-8
  return std::string(reinterpret_cast<const char*>(raw), static_cast<std::size_t>(size));
}

}  // namespace

bool is_direction_mark(std::int32_t point) {
  return (point >= 0x202a && point <= 0x202e) || (point >= 0x2066 && point <= 0x2069) ||
         point == 0x200e || point == 0x200f || point == 0x061c;
}

Status check_path(std::string_view path, NameRules rules) {
  constexpr std::string_view kWhat = "the path";
  if (path.empty()) return Error{ErrorCode::kMalformed, "a path is empty"};
  if (path.front() == '/') return refuse(kWhat, path, "is absolute");
  P2P_TRY(check_whole(kWhat, path, rules));
  std::size_t depth = 0;
  for (std::string_view rest = path;; ++depth) {
    const std::size_t slash = rest.find('/');
    P2P_TRY(check_component(kWhat, path, rest.substr(0, slash)));
    if (slash == std::string_view::npos) break;
    rest.remove_prefix(slash + 1);
  }
  if (depth > kMaxPathDepth)
    return too_much(kWhat, path, "is ", depth, " folders deep, more than ", kMaxPathDepth);
  return {};
}

Status check_name(std::string_view name, NameRules rules) {
  constexpr std::string_view kWhat = "the name";
  if (name.empty()) return Error{ErrorCode::kMalformed, "the name is empty"};
  if (name.find('/') != std::string_view::npos) return refuse(kWhat, name, "has a '/'");
  P2P_TRY(check_whole(kWhat, name, rules));
  return check_component(kWhat, name, name);
}

Status check_symlink_target(std::string_view target, NameRules rules) {
  constexpr std::string_view kWhat = "the symlink target";
  if (target.empty()) return Error{ErrorCode::kMalformed, "a symlink target is empty"};
  if (target.size() > kMaxSymlinkBytes)
    return too_much(kWhat, target, "has ", target.size(), " bytes, more than ", kMaxSymlinkBytes);
  if (const char* problem = character_problem(target, Bidi::kAllowed, rules))
    return refuse(kWhat, target, problem);
  return {};
}

std::string collision_key(std::string_view path) {
  std::string text(path);
  if (std::ranges::all_of(text, absl::ascii_isascii)) {
    absl::AsciiStrToLower(&text);
    return text;
  }
  // Decomposed before it is folded, as canonical caseless matching demands (Unicode 3.13, D145):
  // folding turns a combining iota into a letter, so marks must be in order by then. Ignorable
  // characters go because ext4 leaves them out, too, when it folds.
  text = map_unicode(valid_utf8(text), UTF8PROC_STABLE | UTF8PROC_DECOMPOSE);
  return map_unicode(text,
                     UTF8PROC_STABLE | UTF8PROC_COMPOSE | UTF8PROC_CASEFOLD | UTF8PROC_IGNORE);
}

}  // namespace p2p
