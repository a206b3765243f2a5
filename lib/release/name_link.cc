#include "release/name_link.h"

#include <algorithm>

#include "absl/strings/ascii.h"
#include "absl/strings/str_cat.h"
#include "content/pasted_link.h"

namespace p2p {
namespace {

constexpr std::string_view kScheme = "p2p://";

// Position of the '@' that ends the name, or npos. `text` starts after the scheme.
std::size_t end_of_name(std::string_view text) {
  const std::size_t end = text.find_first_of("@/#");
  return end != std::string_view::npos && text[end] == '@' ? end : std::string_view::npos;
}

bool is_valid_link_name(std::string_view name) {
  if (name.empty() || name.size() > kMaxNameBytes) return false;
  if (name.front() == '.' || name.front() == '-') return false;
  return std::ranges::all_of(name, [](unsigned char c) {
    return absl::ascii_isalnum(c) || c == '-' || c == '_' || c == '.';
  });
}

}  // namespace

Status NameLink::check_name(std::string_view name) {
  if (is_valid_link_name(name)) return {};
  return usage_error("'", std::string(name), "' is not a valid name: it must have 1 to ",
                     kMaxNameBytes,
                     " letters, digits, '-', '_' and '.', and must not begin with '-' or '.'");
}

bool is_meant_as_name_link(std::string_view text) {
  const std::size_t scheme = text.find(kScheme);
  return scheme != std::string_view::npos &&
         end_of_name(text.substr(scheme + kScheme.size())) != std::string_view::npos;
}

Result<NameLink> NameLink::parse(std::string_view text) {
  const std::size_t scheme = text.find(kScheme);
  const std::size_t begin = scheme == std::string_view::npos ? 0 : scheme + kScheme.size();
  const std::size_t end = end_of_name(text.substr(begin));
  if (begin == 0 || end == std::string_view::npos)
    return malformed_error("invalid name link: it does not begin with 'p2p://NAME@'");
  const std::string name(text.substr(begin, end));
  if (const Status named = check_name(name); !named)
    return malformed_error("invalid name link: " + named.error().message);
  // The rest has the syntax of a content's link.
  const auto rest = parse_pasted_link(
      absl::StrCat(std::string(text.substr(0, begin)), std::string(text.substr(begin + end + 1))));
  const bool has_owners = rest && (!rest->trackers.empty() || !rest->members.empty());
  if (!has_owners || !rest->secret || !rest->seeders.empty())
    return malformed_error(
        "incomplete name link: 'NAME@' must be followed by the publisher's key, trackers "
        "or members, and a secret after '#'; copy the whole link");
  return NameLink{name, *SignerId::from_bytes(rest->content.view()), rest->trackers, *rest->secret,
                  rest->members};
}

std::string NameLink::to_string() const {
  const Link rest{*ContentId::from_bytes(root.view()), trackers, {}, secret, members};
  return absl::StrCat(std::string(kScheme), name, "@", rest.to_string().substr(kScheme.size()));
}

}  // namespace p2p
