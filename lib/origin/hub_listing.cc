#include "origin/hub_listing.h"

#include <algorithm>
#include <nlohmann/json.hpp>
#include <set>
#include <utility>

#include "absl/strings/ascii.h"
#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/strings/str_split.h"
#include "base/json.h"
#include "base/percent_decoding.h"
#include "crypto/checksum.h"
#include "crypto/sha256.h"
#include "origin/document.h"
#include "origin/environment.h"
#include "origin/url.h"

namespace p2p::origin {
namespace {

bool is_dot_or_empty(const std::string& segment) {
  return segment.empty() || segment == "." || segment == "..";
}

bool is_hub_repository(const std::string& id) {
  const std::vector<std::string> names = absl::StrSplit(id, '/');
  return names.size() == 2 && std::ranges::none_of(names, is_dot_or_empty) &&
         std::ranges::all_of(id, [](unsigned char each) {
           return absl::ascii_isalnum(each) || absl::StrContains("-_./", static_cast<char>(each));
         });
}

bool is_git_id(const std::string& text) {
  return text.size() == kGitHashDigits &&
         text.find_first_not_of("0123456789abcdef") == std::string::npos;
}

constexpr char kPublicHub[] = "https://huggingface.co";

class HubLister {
 public:
  HubLister(Client& client, std::string shown, HubUrl url, std::string endpoint,
            const Caller& caller, const ListOptions& options)
      : client_(client),
        shown_(std::move(shown)),
        url_(std::move(url)),
        endpoint_(std::move(endpoint)),
        caller_(caller),
        options_(options) {}

  Result<Listing> list() {
    if (options_.stored_tree) return list_stored();
    Listing listing{.name = name(), .is_folder = true};
    const std::string given = url_.repository;
    P2P_ASSIGN(const Document info, get(api("revision", encode_component(url_.revision))));
    P2P_ASSIGN(revision_, checked(parse_hub_revision(info.body)));
    // After a rename, or in another case, the same repository still has one location.
    if (!revision_.repository.empty()) url_.repository = revision_.repository;
    if (!url_.is_folder) {
      P2P_ASSIGN(Object entry, get_entry());
      listing.is_folder = entry.path.ends_with('/');
      if (!listing.is_folder) add_to_tree(entry);
      entry.path.clear();
      if (!listing.is_folder) listing.objects.push_back(std::move(entry));
    }
    if (listing.is_folder) P2P_SET(listing.objects, get_tree(folder()));
    locate(listing);
    P2P_ASSIGN(listing.needs_credentials, check_access(listing));
    if (!listing.needs_credentials && !revision_.is_private && !revision_.is_gated && tree_)
      listing.tree =
          std::make_shared<const HubTree>(HubTree{key_of(given, url_.path), "[" + *tree_ + "]"});
    return listing;
  }

 private:
  std::string name() const { return last_segment(url_.repository + "/" + url_.path); }
  std::string folder() const { return url_.path.empty() ? "" : url_.path + "/"; }

  void locate(Listing& listing) const {
    listing.location = absl::StrCat(endpoint_, "/", url_.kind == "models" ? "" : url_.kind + "/",
                                    url_.repository, "/resolve/", revision_.commit, "/",
                                    encode_path(listing.is_folder ? folder() : url_.path));
    listing.request = request_to(listing.location);
    listing.has_request_quota = true;
  }

  std::string key_of(const std::string& repository, const std::string& path) const {
    return absl::StrCat(endpoint_, "\n", url_.kind, "/", absl::AsciiStrToLower(repository), "@",
                        revision_.commit, "/", path);
  }

  void add_to_tree(const Object& file) {
    if (!tree_) return;
    nlohmann::json entry = {{"type", "file"}, {"path", file.path}, {"size", file.bytes()}};
    if (file.sha256)
      entry["lfs"]["oid"] = file.sha256->hex();
    else
      entry["oid"] = file.git_hash;
    absl::StrAppend(&*tree_, tree_->empty() ? "" : ",", json_line(entry));
    if (!file.has_digest() || tree_->size() + 2 > kMaxHubTreeBytes) tree_.reset();
  }

  // From the stored tree of the path, or of a folder above it.
  Result<Listing> list_stored() {
    revision_.commit = url_.revision;
    std::optional<std::string> files;
    for (std::string path = url_.path;
         !(files = options_.stored_tree(key_of(url_.repository, path))) && !path.empty();)
      path.resize(path.find('/') == path.npos ? 0 : path.rfind('/'));
    P2P_ASSIGN(auto entries, parse_hub_entries(files.value_or("[]")));
    Listing listing{.name = name(), .is_folder = true};
    bool exists = false;
    for (Object& entry : entries) {
      const bool is_file = !url_.is_folder && entry.path == url_.path;
      if (!is_file && !entry.path.starts_with(folder())) continue;
      exists = true;
      if (is_file) {
        entry.path.clear();
        listing.objects = {std::move(entry)};
        listing.is_folder = false;
        break;
      }
      P2P_TRY(select(std::move(entry), listing.objects));
    }
    if (!exists)
      return failure(ErrorCode::kUsage, "no stored list has its files", Cause::kNotFound);
    locate(listing);
    return listing;
  }

  Status select(Object file, std::vector<Object>& objects) const {
    file.path.erase(0, folder().size());
    P2P_ASSIGN(const bool is_kept, options_.keeps ? options_.keeps(file) : true);
    if (is_kept) objects.push_back(std::move(file));
    return {};
  }

  Request request_to(std::string url) const {
    return {
        .url = std::move(url), .headers = caller_.headers, .certificates = caller_.certificates};
  }

  Request api(const char* operation, const std::string& rest) const {
    return request_to(absl::StrCat(endpoint_, "/api/", url_.kind, "/", url_.repository, "/",
                                   operation, "/", rest));
  }

  Result<Document> get(const Request& request) const {
    P2P_ASSIGN(Document document, get_document(client_, request, options_.timeout, options_.stop));
    if (document.answer.status != 200) return error_for(document.answer);
    return document;
  }

  Result<Object> get_entry() const {
    Request request = api("paths-info", revision_.commit);
    request.method = "POST";
    request.headers.emplace_back("Content-Type", "application/x-www-form-urlencoded");
    request.body = "paths=" + encode_component(url_.path);
    P2P_ASSIGN(const Document document, get(request));
    P2P_ASSIGN(const auto entries, checked(parse_hub_entries(document.body)));
    for (const Object& entry : entries)
      if (entry.path == url_.path || entry.path == url_.path + "/") return entry;
    return failure(ErrorCode::kUsage, "the repository has no such file or folder",
                   Cause::kNotFound);
  }

  Result<std::vector<Object>> get_tree(const std::string& folder) {
    const std::string tree =
        absl::StrCat(revision_.commit, folder.empty() ? "" : "/", encode_component(url_.path), "?");
    std::vector<Object> objects;
    std::set<std::string> queries;
    // Only the query of a link is used: a mirror's links may name another host than the caller's.
    for (std::string query = "recursive=true&expand=false"; !query.empty();) {
      if (!queries.insert(query).second)
        return failure(ErrorCode::kMalformed, "the listing does not advance to its next page");
      P2P_ASSIGN(const Document page, get(api("tree", tree + query)));
      P2P_ASSIGN(auto entries, checked(parse_hub_entries(page.body)));
      for (Object& entry : entries) {
        if (entry.path.ends_with('/')) continue;
        if (!entry.path.starts_with(folder))
          return failure(ErrorCode::kMalformed, "the listing has a file outside the folder");
        add_to_tree(entry);
        P2P_TRY(select(std::move(entry), objects));
      }
      query.clear();
      for (const auto& [name, value] : page.answer.headers)
        if (name == "link" && query.empty()) query = next_page_query(value);
    }
    return objects;
  }

  // Returns whether the files need the caller's credentials. A private hub requires a token even
  // for repositories that it calls public, so only a request without one can tell.
  Result<bool> check_access(Listing& listing) const {
    const bool has_credentials = !caller_.headers.empty();
    if (listing.objects.empty()) return has_credentials;
    const bool is_public = !has_credentials && !revision_.is_gated && !revision_.is_private;
    if (is_public && !options_.checks_access) return false;

    const Object& largest = *std::ranges::max_element(listing.objects, {}, &Object::bytes);
    const Request request = listing.request_for(largest);
    const auto is_granted = [](const Answer& answer) {
      return answer.status == 200 || answer.status == 206;
    };
    // Anyone may list a gated repository, and read some of its files, such as the licence. A caller
    // that gets one file from behind the gate gets all.
    listing.has_access_by_object = listing.objects.size() > 1 && revision_.is_gated;
    const bool has_open_question = !revision_.is_gated || listing.has_access_by_object;
    if (has_credentials && !revision_.is_private && has_open_question) {
      Request bare = request;
      bare.awaits_quota = false;
      bare.headers.clear();
      const auto probed = get_first_byte(client_, bare, options_.timeout, options_.stop);
      if (probed && probed->answer.header("x-error-code") == "GatedRepo")
        listing.has_access_by_object = false;
      // The length tells the file from a login page.
      if (probed && !revision_.is_gated && is_granted(probed->answer) &&
          probed->answer.file_bytes == largest.bytes()) {
        listing.redirects->set(largest, probed->answer.redirected_to);
        return false;
      }
    }
    P2P_ASSIGN(const Document probed,
               get_first_byte(client_, request, options_.timeout, options_.stop));
    if (!is_granted(probed.answer)) return error_for(probed.answer);
    listing.redirects->set(largest, probed.answer.redirected_to);
    return has_credentials;
  }

  Error error_for(const Answer& answer) const {
    const std::string_view code = answer.header("x-error-code");
    const ErrorCode kind = error_code_for_status(answer.status);
    std::string advice = caller_.headers.empty()
                             ? "set HF_TOKEN"
                             : "check that the token is valid and has access; `hf auth "
                               "login` renews an expired login";
    constexpr std::string_view kBearer = "Bearer ";
    for (const auto& [name, value] : caller_.headers)
      if (name == "Authorization" && value.starts_with(kBearer))
        if (const std::string flaw = advice_on_credential("it", value.substr(kBearer.size()));
            !flaw.empty())
          advice = "check the token: " + flaw;
    advice += sent_credentials(caller_, answer);
    if (code == "RevisionNotFound")
      return failure(ErrorCode::kUsage,
                     "the repository has no revision '" + url_.revision + "'" +
                         (url_.path.empty() ? "" : "; write a '/' in a revision as %2F"),
                     Cause::kNotFound);
    if (code == "EntryNotFound")
      return failure(ErrorCode::kUsage, "the repository has no such file or folder",
                     Cause::kNotFound);
    if (code == "GatedRepo")
      return failure(ErrorCode::kRefused,
                     "the repository is gated; request access on its page, and " + advice);
    if (code == "RepoNotFound")
      return failure(kind,
                     "the repository does not exist or is private; check its name, and " + advice,
                     cause_of_status(answer.status));
    std::vector<std::string> secrets;
    secrets.reserve(caller_.headers.size());
    for (const auto& [name, value] : caller_.headers)
      secrets.push_back(value.substr(value.rfind(' ') + 1));
    std::string problem = absl::StrCat("status ", answer.status);
    if (const std::string_view text = answer.header("x-error-message"); !text.empty())
      absl::StrAppend(&problem, " (", quote_server(text, secrets), ")");
    // The hub does not tell an anonymous caller whether a repository exists.
    if (kind == ErrorCode::kRefused)
      absl::StrAppend(&problem, "; check the repository's name, and ", advice);
    if (kind == ErrorCode::kUnreachable) absl::StrAppend(&problem, "; ", advice_on_busy(answer));
    return failure(kind, problem, cause_of_status(answer.status));
  }

  Error failure(ErrorCode code, const std::string& problem, Cause cause = Cause::kUnknown) const {
    return {code, absl::StrCat("cannot read ", shown_, " at ", endpoint_, ": ", problem), cause};
  }

  template <typename T>
  Result<T> checked(Result<T> parsed) const {
    if (!parsed)
      return failure(parsed.error().code, parsed.error().message + "; check HF_ENDPOINT");
    return parsed;
  }

  Client& client_;
  const std::string shown_;
  HubUrl url_;
  const std::string endpoint_;
  const Caller& caller_;
  const ListOptions& options_;
  HubRevision revision_;
  // The entries of HubTree::files so far. Nothing if they are too many, or one has no digest.
  std::optional<std::string> tree_ = std::string();
};

}  // namespace

Result<HubUrl> parse_hub_url(const std::string& url) {
  const Error invalid{ErrorCode::kUsage,
                      "invalid hub URL; write hf://OWNER/MODEL[@REVISION][/PATH] or "
                      "hf://datasets/OWNER/NAME[@REVISION][/PATH]"};
  if (scheme_of(url) != Scheme::kHub) return invalid;
  std::vector<std::string> segments =
      absl::StrSplit(url.substr(std::string_view("hf://").size()), '/', absl::SkipEmpty());
  if (segments.empty() || std::ranges::any_of(segments, is_dot_or_empty)) return invalid;
  HubUrl parsed;
  auto next = segments.begin();
  if (*next == "buckets")
    return usage_error(Cause::kUnsupported, "hf://buckets/ is not supported, only repositories");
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

bool names_hub_commit(const std::string& url) {
  const auto parsed = parse_hub_url(url);
  return parsed && is_git_id(parsed->revision);
}

Result<HubRevision> parse_hub_revision(const std::string& json) {
  const nlohmann::json info = parse_untrusted_json(json);
  const auto is_set = [&](const char* key) {
    const nlohmann::json& value = json_member(info, key);
    return !value.is_null() && value != false;  // "gated" is false, "auto" or "manual"
  };
  HubRevision revision{json_text(info, "id"), json_text(info, "sha"), is_set("private"),
                       is_set("gated")};
  if (!is_git_id(revision.commit)) return malformed_error("the response names no commit");
  if (!is_hub_repository(revision.repository)) revision.repository.clear();
  return revision;
}

Result<std::vector<Object>> parse_hub_entries(const std::string& json) {
  const nlohmann::json entries = parse_untrusted_json(json);
  if (!entries.is_array()) return malformed_error("the response is not a list of files");
  std::vector<Object> objects;
  for (const nlohmann::json& entry : entries) {
    Object object{.path = json_text(entry, "path")};
    const bool is_file = json_text(entry, "type") == "file";
    const nlohmann::json& size = json_member(entry, "size");
    if (object.path.empty() || object.path.ends_with('/') ||
        (is_file && !size.is_number_unsigned()))
      return malformed_error("a file in the listing lacks its path or size");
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
  for (const absl::string_view each : absl::StrSplit(std::string(link), '<')) {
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

Result<Listing> list_hub(Client& client, const std::string& url, const Caller& caller,
                         const ListOptions& options) {
  P2P_ASSIGN(HubUrl parsed, parse_hub_url(url));
  P2P_ASSIGN(std::string endpoint,
             normalize_endpoint(caller.endpoint.empty() ? kPublicHub : caller.endpoint,
                                "the hub's endpoint"));
  return HubLister(client, url, std::move(parsed), std::move(endpoint), caller, options).list();
}

}  // namespace p2p::origin
