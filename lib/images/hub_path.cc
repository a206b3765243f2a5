#include "images/hub_path.h"

#include <algorithm>

#include "absl/strings/ascii.h"
#include "absl/strings/str_replace.h"
#include "absl/strings/str_split.h"

namespace p2p::images {

bool is_safe_path(std::string_view path) {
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
  std::string_view rest = path.substr(at + kResolve.size());
  // Pull requests and converted datasets have revisions with slashes.
  std::size_t end = rest.find('/');
  for (int more = rest.starts_with("refs/") ? 2 : 0; more > 0 && end != rest.npos; --more)
    end = rest.find('/', end + 1);
  if (end == rest.npos || end == 0 || end + 1 == rest.size()) return std::nullopt;
  return HubPath{std::string(path.substr(0, at)), std::string(rest.substr(0, end)),
                 std::string(rest.substr(end + 1))};
}

std::optional<HubApiPath> parse_hub_api_path(std::string_view path) {
  const bool is_model = path.starts_with("api/models/");
  if (!is_model && !path.starts_with("api/datasets/") && !path.starts_with("api/spaces/"))
    return std::nullopt;
  path.remove_prefix(std::string_view(is_model ? "api/models/" : "api/").size());
  constexpr std::string_view kRevision = "/revision/";
  const std::size_t end =
      std::min({path.find(kRevision), path.find("/tree/"), path.find("/paths-info/"), path.size()});
  HubApiPath parsed{std::string(path.substr(0, end)), ""};
  if (end == path.size()) parsed.revision = "main";
  if (path.substr(end).starts_with(kRevision))
    parsed.revision = path.substr(end + kRevision.size());
  if (end == 0 || std::ranges::count(parsed.repository, '/') > (is_model ? 1 : 2))
    return std::nullopt;
  return parsed;
}

std::string api_path_of(std::string_view repository) {
  const bool has_kind = repository.starts_with("datasets/") || repository.starts_with("spaces/");
  return (has_kind ? "api/" : "api/models/") + std::string(repository);
}

bool is_commit(std::string_view revision) {
  constexpr std::size_t kCommitDigits = 40;
  return revision.size() == kCommitDigits &&
         revision.find_first_not_of("0123456789abcdef") == std::string_view::npos;
}

}  // namespace p2p::images
