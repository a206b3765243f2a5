#include "content/pasted_link.h"

#include <algorithm>
#include <cstdint>
#include <string>
#include <utility>
#include <vector>

#include "absl/strings/ascii.h"
#include "absl/strings/match.h"
#include "absl/strings/str_replace.h"
#include "base/plain_text.h"

namespace p2p {
namespace {

constexpr std::string_view kScheme = "p2p://";
constexpr std::size_t kSecretCharacters = 43;
// Mail and documents make a link longer, not ten times as long.
constexpr std::size_t kMaxPastedBytes = 4 * kMaxLinkBytes;

// What is left of a text when all is taken away that no link has and that people and programs put
// around and into it.
struct Cleaned {
  std::string text;
  // For each character: did something stand before it that was taken away?
  std::vector<bool> parted;
};

// How many bytes at the beginning of `rest` stand for `put`, which no link may have; 0: none.
std::size_t foreign_sign(std::string_view rest, std::string_view& put) {
  put = "";
  constexpr std::string_view kNoPart = " \t\r\n\v\f\"'`<>*\\";
  if (kNoPart.find(rest[0]) != kNoPart.npos) return 1;
  // What programs write for signs of a link when they carry it within another text.
  for (const auto& [code, sign] : {std::pair<std::string_view, std::string_view>{"%23", "#"},
                                   {"%2F", "/"},
                                   {"%3A", ":"},
                                   {"%3D", "="},
                                   {"&#35;", "#"}})
    if (absl::EqualsIgnoreCase(absl::string_view(rest.data(), std::min(rest.size(), code.size())),
                               absl::string_view(code.data(), code.size()))) {
      put = sign;
      return code.size();
    }
  // Blanks, quotes and marks beyond ASCII: a no-break space, a soft hyphen, « and », a byte-order
  // mark, the ideographic space and full stop, and all of U+2000 to U+206F.
  for (const std::string_view sign :
       {"\u00a0", "\u00ad", "\u00ab", "\u00bb", "\ufeff", "\u3000", "\u3002"})
    if (rest.starts_with(sign)) return sign.size();
  const bool general =
      rest.size() >= 3 && rest[0] == '\xe2' && (rest[1] == '\x80' || rest[1] == '\x81');
  if (!general) return 0;
  const auto last = static_cast<std::uint8_t>(rest[2]);
  // A hyphen that does not break, and what a word processor makes of two hyphens.
  if (rest[1] == '\x80' && last >= 0x90 && last <= 0x95) put = last <= 0x92 ? "-" : "--";
  // An ellipsis stands for what was left out.
  return rest[1] == '\x80' && last == 0xa6 ? 0 : 3;
}

// Of quoted-printable mail: a '=' at the end of a line goes on in the next, and any other is "=3D".
std::string without_soft_breaks(const std::string& text) {
  std::string joined;
  bool any = false;
  for (std::size_t at = 0; at < text.size(); ++at) {
    const std::size_t end = text.find_first_not_of(" \t\r", at + 1);
    if (text[at] == '=' && end != text.npos && text[end] == '\n') {
      // A line may also have been broken behind the '=' of an address.
      const bool of_address = joined.size() >= 2 && joined[joined.size() - 2] == '/';
      if (of_address) joined += '=';
      any = any || !of_address;
      at = end;
    } else {
      joined += text[at];
    }
  }
  return any ? absl::StrReplaceAll(joined, {{"=3D", "="}}) : joined;
}

Cleaned clean(std::string_view pasted) {
  const auto plain = plain_text(pasted);
  const std::string text = without_soft_breaks(plain ? *plain : std::string(pasted));
  Cleaned cleaned;
  bool parted = false;
  for (std::string_view rest = text; !rest.empty();) {
    std::string_view put;
    const std::size_t foreign = foreign_sign(rest, put);
    if (foreign == 0) put = rest.substr(0, 1);
    for (const char c : put) {
      cleaned.text += c;
      cleaned.parted.push_back(std::exchange(parted, false));
    }
    parted = parted || put.empty();
    rest.remove_prefix(std::max<std::size_t>(foreign, 1));
  }
  return cleaned;
}

std::size_t find_scheme(const std::string& text, std::size_t from) {
  return absl::AsciiStrToLower(text).find(kScheme, from);
}

bool ends_a_sentence(char c) {
  return std::string_view(".,;:!?)]}").find(c) != std::string_view::npos;
}

}  // namespace

Result<Link> parse_pasted_link(std::string_view text) {
  Result<Link> as_it_is = Link::parse(text);
  if (as_it_is || text.size() > kMaxPastedBytes) return as_it_is;
  auto [link, parted] = clean(text);
  const std::size_t begin = find_scheme(link, 0);
  if (begin == link.npos) return as_it_is;
  if (find_scheme(link, begin + 1) != link.npos)
    return malformed_error("found more than one p2p link; pass only one");
  if (const std::size_t hash = link.find('#', begin); hash != link.npos) {
    // A secret has one length, so that what follows it cannot be taken for a part of it.
    const std::size_t end = hash + 1 + kSecretCharacters;
    if (end < link.size() && (parted[end] || ends_a_sentence(link[end]))) link.resize(end);
  }
  while (!link.empty() && ends_a_sentence(link.back())) link.pop_back();
  if (link.size() < begin + kScheme.size()) return as_it_is;
  return Link::parse(std::string(kScheme) + link.substr(begin + kScheme.size()));
}

bool is_meant_as_link(std::string_view text) {
  if (text.size() > kMaxPastedBytes) return false;
  const std::string cleaned = clean(text).text;
  const std::size_t scheme = find_scheme(cleaned, 0);
  // Words may stand before it, but no folders.
  return scheme != cleaned.npos && cleaned.find('/') > scheme;
}

}  // namespace p2p
