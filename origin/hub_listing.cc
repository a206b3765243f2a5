// list_hub() of origin/listing.h.
#include <algorithm>
#include <set>
#include <utility>

#include "absl/strings/str_cat.h"
#include "origin/document.h"
#include "origin/hub_format.h"
#include "origin/listing.h"
#include "origin/url_parts.h"

namespace p2p::origin {
namespace {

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
    Listing listing{.name = last_segment(url_.repository + "/" + url_.path), .is_folder = true};
    P2P_ASSIGN(const Document info, get(api("revision", encode_component(url_.revision))));
    P2P_ASSIGN(revision_, checked(parse_hub_revision(info.body)));
    // After a rename, or in another case, the same repository still has one location.
    if (!revision_.repository.empty()) url_.repository = revision_.repository;
    if (!url_.is_folder) {
      P2P_ASSIGN(Object entry, get_entry());
      listing.is_folder = entry.path.ends_with('/');
      entry.path.clear();
      if (!listing.is_folder) listing.objects.push_back(std::move(entry));
    }
    const std::string path = listing.is_folder && !url_.path.empty() ? url_.path + "/" : url_.path;
    if (listing.is_folder) {
      P2P_ASSIGN(listing.objects, get_tree(path));
    }
    listing.location =
        absl::StrCat(endpoint_, "/", url_.kind == "models" ? "" : url_.kind + "/", url_.repository,
                     "/resolve/", revision_.commit, "/", encode_path(path));
    listing.request = request_to(listing.location);
    // Anyone may list a gated repository, and read some of its files, such as the licence.
    listing.has_access_by_object = listing.is_folder && revision_.is_gated;
    P2P_ASSIGN(listing.needs_credentials, check_access(listing));
    return listing;
  }

 private:
  Request request_to(std::string url) const {
    return {
        .url = std::move(url), .headers = caller_.headers, .certificates = caller_.certificates};
  }

  Request api(const char* operation, const std::string& rest) const {
    return request_to(absl::StrCat(endpoint_, "/api/", url_.kind, "/", url_.repository, "/",
                                   operation, "/", rest));
  }

  Result<Document> get(const Request& request) const {
    P2P_ASSIGN(Document document, get_document(client_, request, options_.patience, options_.stop));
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
    return failure(ErrorCode::kUsage, "the repository has no such file or folder");
  }

  Result<std::vector<Object>> get_tree(const std::string& folder) const {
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
        entry.path.erase(0, folder.size());
        P2P_ASSIGN(const bool is_kept, options_.keeps ? options_.keeps(entry) : true);
        if (is_kept) objects.push_back(std::move(entry));
      }
      query.clear();
      for (const auto& [name, value] : page.answer.headers)
        if (name == "link" && query.empty()) query = next_page_query(value);
    }
    return objects;
  }

  // Returns whether the files need the caller's credentials. A private hub requires a token even
  // for repositories that it calls public, so only a request without one can tell.
  Result<bool> check_access(const Listing& listing) const {
    const bool has_credentials = !caller_.headers.empty();
    if (listing.objects.empty()) return has_credentials;
    const Object& largest = *std::max_element(
        listing.objects.begin(), listing.objects.end(),
        [](const Object& left, const Object& right) { return left.bytes() < right.bytes(); });
    const Request request = listing.request_for(largest);
    const auto is_granted = [](const Answer& answer) {
      return answer.status == 200 || answer.status == 206;
    };
    if (has_credentials && !revision_.is_private && !revision_.is_gated) {
      Request bare = request;
      bare.headers.clear();
      const auto probed = get_first_byte(client_, bare, options_.patience, options_.stop);
      // The length tells the file from a login page.
      if (probed && is_granted(probed->answer) && probed->answer.file_bytes == largest.bytes())
        return false;
    }
    P2P_ASSIGN(const Document probed,
               get_first_byte(client_, request, options_.patience, options_.stop));
    if (!is_granted(probed.answer)) return error_for(probed.answer);
    return has_credentials;
  }

  Error error_for(const Answer& answer) const {
    const std::string_view code = answer.header("x-error-code");
    const ErrorCode kind = error_code_for_status(answer.status);
    const std::string advice =
        caller_.headers.empty() ? "set HF_TOKEN" : "check that the token is valid and has access";
    if (code == "RevisionNotFound")
      return failure(ErrorCode::kUsage,
                     "the repository has no revision '" + url_.revision + "'" +
                         (url_.path.empty() ? "" : "; write a '/' in a revision as %2F"));
    if (code == "EntryNotFound")
      return failure(ErrorCode::kUsage, "the repository has no such file or folder");
    if (code == "GatedRepo")
      return failure(ErrorCode::kRefused,
                     "the repository is gated; request access on its page, and " + advice);
    if (code == "RepoNotFound")
      return failure(kind,
                     "the repository does not exist or is private; check its name, and " + advice);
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
    return failure(kind, problem);
  }

  Error failure(ErrorCode code, const std::string& problem) const {
    return {code, absl::StrCat("cannot read ", shown_, " at ", endpoint_, ": ", problem)};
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
};

}  // namespace

Result<Listing> list_hub(Client& client, const std::string& url, const Caller& caller,
                         const ListOptions& options) {
  P2P_ASSIGN(HubUrl parsed, parse_hub_url(url));
  P2P_ASSIGN(std::string endpoint,
             normalize_endpoint(caller.endpoint.empty() ? kPublicHub : caller.endpoint,
                                "the hub's endpoint"));
  return HubLister(client, url, std::move(parsed), std::move(endpoint), caller, options).list();
}

}  // namespace p2p::origin
