#include "origin/hub_format.h"

#include <algorithm>
#include <utility>

#include "absl/strings/ascii.h"
#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/strings/str_split.h"
#include "base/percent_decoding.h"
#include "crypto/git_hash.h"
#include "crypto/sha256.h"
#include "origin/json_fields.h"
#include "origin/url.h"

namespace p2p::origin {
namespace {

bool is_dot_or_empty(const std::string& segment) {
  return segment.empty() || segment == "." || segment == "..";
}

bool is_hub_repository(const std::string& id) {
  const std::vector<std::string> names = absl::StrSplit(id, '/');
  return names.size() == 2 && std::none_of(names.begin(), names.end(), is_dot_or_empty) &&
         std::all_of(id.begin(), id.end(), [](unsigned char each) {
           return absl::ascii_isalnum(each) || absl::StrContains("-_./", static_cast<char>(each));
         });
}

bool is_git_id(const std::string& text) {
  return text.size() == kGitHashDigits &&
         text.find_first_not_of("0123456789abcdef") == std::string::npos;
}

}  // namespace

Result<HubUrl> parse_hub_url(const std::string& url) {
  const Error invalid{ErrorCode::kUsage,
                      "invalid hub URL; write hf://OWNER/MODEL[@REVISION][/PATH] or "
                      "hf://datasets/OWNER/NAME[@REVISION][/PATH]"};
  if (scheme_of(url) != Scheme::kHub) return invalid;
  std::vector<std::string> segments =
      absl::StrSplit(url.substr(std::string_view("hf://").size()), '/', absl::SkipEmpty());
  if (segments.empty() || std::any_of(segments.begin(), segments.end(), is_dot_or_empty))
    return invalid;
  HubUrl parsed;
  auto next = segments.begin();
  if (*next == "buckets")
    return Error{ErrorCode::kUsage, "hf://buckets/ is not supported, only repositories"};
  if (*next == "model" || *next == "dataset" || *next == "space") return invalid;
  if (*next == "models" || *next == "datasets" || *next == "spaces") parsed.kind = *next++;
  if (segments.end() - next < 2) return invalid;
  const std::size_t at = next[1].find('@');
  parsed.repository = absl::StrCat(next[0], "/", next[1].substr(0, at));
  if (at != std::string::npos)
    parsed.revision = percent_decoded(next[1].substr(at + 1)).value_or(next[1].substr(at + 1));
  next += 2;
  // Only these revisions may have a bare '/'. Others spell it %2F.
  if (parsed.revision == "refs" && segments.end() - next >= 2 &&
      (*next == "pr" || *next == "convert")) {
    absl::StrAppend(&parsed.revision, "/", next[0], "/", next[1]);
    next += 2;
  }
  if (!is_hub_repository(parsed.repository) || is_dot_or_empty(parsed.revision)) return invalid;
  parsed.path = absl::StrJoin(next, segments.end(), "/");
  parsed.is_folder = parsed.path.empty() || url.ends_with('/');
  return parsed;
}

Result<HubRevision> parse_hub_revision(const std::string& json) {
  const nlohmann::json info = parse_untrusted_json(json);
  const auto is_set = [&](const char* key) {
    const nlohmann::json& value = json_member(info, key);
    return !value.is_null() && value != false;  // "gated" is false, "auto" or "manual"
  };
  HubRevision revision{json_text(info, "id"), json_text(info, "sha"), is_set("private"),
                       is_set("gated")};
  if (!is_git_id(revision.commit))
    return Error{ErrorCode::kMalformed, "the response names no commit"};
  if (!is_hub_repository(revision.repository)) revision.repository.clear();
  return revision;
}

Result<std::vector<Object>> parse_hub_entries(const std::string& json) {
  const nlohmann::json entries = parse_untrusted_json(json);
  if (!entries.is_array())
    return Error{ErrorCode::kMalformed, "the response is not a list of files"};
  std::vector<Object> objects;
  for (const nlohmann::json& entry : entries) {
    Object object{.path = json_text(entry, "path")};
    const bool is_file = json_text(entry, "type") == "file";
    const nlohmann::json& size = json_member(entry, "size");
    if (object.path.empty() || object.path.ends_with('/') ||
        (is_file && !size.is_number_unsigned()))
      return Error{ErrorCode::kMalformed, "a file in the listing lacks its path or size"};
    object.state.bytes = is_file ? size.get<std::uint64_t>() : 0;
    // The git id of an LFS file is that of its pointer. A gated repository may mask the SHA-256.
    if (!is_file)
      object.path += '/';
    else if (const nlohmann::json& lfs = json_member(entry, "lfs"); !lfs.is_null())
      object.sha256 = parse_sha256(json_text(lfs, "oid"));
    else if (std::string id = json_text(entry, "oid"); is_git_id(id))
      object.git_hash = std::move(id);
    object.state.lacks_digest = !object.has_digest();
    objects.push_back(std::move(object));
  }
  return objects;
}

std::string next_page_query(std::string_view link) {
  for (const absl::string_view each :
       absl::StrSplit(absl::string_view(link.data(), link.size()), '<')) {
    const std::pair<std::string, std::string> parts = absl::StrSplit(each, absl::MaxSplits('>', 1));
    const auto& [url, parameters] = parts;
    const std::vector<std::string> words = absl::StrSplit(
        absl::AsciiStrToLower(parameters), absl::ByAnyChar(" \t;,=\""), absl::SkipEmpty());
    const auto relation = std::find(words.begin(), words.end(), "rel");
    if (std::find(relation, words.end(), "next") != words.end())
      return url.substr(url.find('?') + 1);
  }
  return {};
}

}  // namespace p2p::origin
