#include "images/hub_path.h"

#include <algorithm>

#include "absl/strings/ascii.h"
#include "absl/strings/numbers.h"
#include "absl/strings/str_replace.h"
#include "absl/strings/str_split.h"
#include "crypto/sha256.h"

namespace p2p::images {

bool is_safe_hub_path(std::string_view path) {
  std::string text = absl::AsciiStrToLower(std::string(path));
  while (absl::StrReplaceAll(
             {{"%25", "%"}, {"%2e", "."}, {"%2f", "/"}, {"%5c", "/"}, {"%3b", ";"}, {"\\", "/"}},
             &text) > 0) {
  }
  for (const absl::string_view segment : absl::StrSplit(text, '/')) {
    const absl::string_view name = segment.substr(0, segment.find(';'));
    if (name == "." || name == "..") return false;
  }
  return !text.starts_with('/');
}

std::optional<HubPath> parse_hub_path(std::string_view path) {
  constexpr std::string_view kResolve = "/resolve/";
  const std::size_t at = path.find(kResolve);
  if (at == std::string_view::npos || at == 0) return std::nullopt;
  HubPath parsed;
  parsed.repository = path.substr(0, at);
  std::string_view rest = path.substr(at + kResolve.size());
  // Pull requests and converted datasets have revisions with slashes.
  std::size_t end = rest.find('/');
  for (int more = rest.starts_with("refs/") ? 2 : 0; more > 0 && end != rest.npos; --more)
    end = rest.find('/', end + 1);
  if (end == rest.npos || end == 0 || end + 1 == rest.size()) return std::nullopt;
  parsed.revision = rest.substr(0, end);
  parsed.file = rest.substr(end + 1);
  return parsed;
}

std::optional<LfsPointer> parse_lfs_pointer(std::string_view text) {
  if (text.size() > kMaxPointerBytes || !text.starts_with("version https://")) return std::nullopt;
  std::optional<Sha256> digest;
  std::optional<std::uint64_t> bytes;
  while (!text.empty()) {
    const std::string_view line = text.substr(0, text.find('\n'));
    text.remove_prefix(std::min(line.size() + 1, text.size()));
    constexpr std::string_view kOid = "oid sha256:", kSize = "size ";
    if (line.starts_with(kOid)) digest = parse_sha256(line.substr(kOid.size()));
    std::uint64_t number = 0;
    if (line.starts_with(kSize) &&
        absl::SimpleAtoi(std::string(line.substr(kSize.size())), &number))
      bytes = number;
  }
  if (!digest || !bytes) return std::nullopt;
  return LfsPointer{*digest, *bytes};
}

}  // namespace p2p::images
