// list_s3() of origin/listing.h.
#include <algorithm>
#include <set>
#include <utility>

#include "absl/strings/str_cat.h"
#include "origin/document.h"
#include "origin/listing.h"
#include "origin/s3_bucket.h"
#include "origin/s3_format.h"
#include "origin/url_parts.h"

namespace p2p::origin {
namespace {

class S3Lister {
 public:
  S3Lister(Client& client, S3Bucket& bucket, const S3Url& url, const ListOptions& options)
      : client_(client), bucket_(bucket), url_(url), options_(options) {}

  Result<std::vector<Object>> list_object() {
    const auto probed = probe_key(url_.key);
    if (!probed && probed.error().code == ErrorCode::kUsage) {
      const auto page = get_page(url_.key + "/", "&max-keys=1");
      if (page && !page->objects.empty())
        return Error{ErrorCode::kUsage,
                     absl::StrCat(url_.text(), " is a prefix, not an object; write ", url_.text(),
                                  "/ to fetch the objects under it")};
    }
    if (!probed) return probed.error();
    const Answer& answer = probed->answer;
    if (!answer.file_bytes)
      return Error{ErrorCode::kMalformed, "the server does not state the size of " + url_.text()};
    return std::vector<Object>{
        {.state = {.bytes = answer.file_bytes,
                   .etag = normalize_s3_etag(answer.header("etag")),
                   .last_modified = std::string(answer.header("last-modified")),
                   .lacks_digest = true}}};
  }

  Result<std::vector<Object>> list_prefix() {
    std::vector<Object> objects;
    std::set<std::string> positions;
    bool exists = false;
    for (std::string position;;) {
      P2P_ASSIGN(S3Page page, get_page(url_.key, position));
      position = position_after(page);
      exists = exists || !page.objects.empty();
      for (Object& object : page.objects) P2P_TRY(add(std::move(object), objects));
      if (!page.is_truncated) break;
      if (position.empty() || !positions.insert(position).second)
        return malformed("the listing does not advance to its next page");
    }
    if (!exists) return Error{ErrorCode::kUsage, "there are no objects under " + url_.text()};
    // The right to list does not include the right to read.
    const auto file = std::find_if(objects.begin(), objects.end(),
                                   [](const Object& each) { return !each.path.ends_with('/'); });
    if (file != objects.end()) P2P_TRY(probe_key(url_.key + file->path));
    return objects;
  }

 private:
  using Getter =
      std::function<Result<Document>(Client&, const Request&, Duration, const std::stop_token&)>;

  Result<Document> get(const Getter& getter, const Request& request) {
    P2P_ASSIGN(Document document, getter(client_, request, options_.patience, options_.stop));
    if (document.answer.status / 100 == 3 || document.answer.status == 400) {
      // Not every redirect names the region, but the response to HeadBucket does.
      Request head = bucket_.request("");
      head.head = true;
      (void)client_.perform(head, {}, options_.stop);
      P2P_ASSIGN(document, getter(client_, request, options_.patience, options_.stop));
    }
    if (document.answer.status == 200 || document.answer.status == 206) return document;
    return bucket_.error_for(request, document.answer, document.body);
  }

  Result<Document> probe_key(const std::string& key) {
    return get(get_first_byte, bucket_.request(key));
  }

  Result<S3Page> get_page(const std::string& prefix, const std::string& more) {
    const std::string query =
        absl::StrCat("list-type=2&encoding-type=url&prefix=", encode_component(prefix), more);
    P2P_ASSIGN(const Document document, get(get_document, bucket_.request("", query)));
    auto page = parse_s3_page(document.body);
    if (!page) return malformed(page.error().message + "; check AWS_ENDPOINT_URL");
    return page;
  }

  static std::string position_after(const S3Page& page) {
    if (!page.next_token.empty()) return "&continuation-token=" + encode_component(page.next_token);
    // A server that knows only the first version of ListObjects gives no token.
    return page.objects.empty() ? "" : "&marker=" + encode_component(page.objects.back().path);
  }

  Status add(Object object, std::vector<Object>& objects) const {
    if (!object.path.starts_with(url_.key))
      return malformed("the listing has a key outside the prefix");
    object.path.erase(0, url_.key.size());
    if (object.path.empty()) return {};  // the marker of the folder itself
    P2P_ASSIGN(const bool is_kept, options_.keeps ? options_.keeps(object) : true);
    if (is_kept) objects.push_back(std::move(object));
    return {};
  }

  Error malformed(const std::string& problem) const {
    return {ErrorCode::kMalformed, absl::StrCat("cannot list ", url_.text(), ": ", problem)};
  }

  Client& client_;
  S3Bucket& bucket_;
  const S3Url& url_;
  const ListOptions& options_;
};

}  // namespace

Result<Listing> list_s3(Client& client, const std::string& url, const Caller& caller,
                        const ListOptions& options) {
  P2P_ASSIGN(const S3Url parsed, parse_s3_url(url));
  P2P_ASSIGN(const auto bucket, S3Bucket::create(parsed.bucket, caller));
  Listing listing{.request = bucket->request(parsed.key),
                  .location = bucket->location(parsed.key),
                  .name = last_segment(parsed.text()),
                  .is_folder = parsed.is_prefix(),
                  .needs_credentials = caller.aws != nullptr || !caller.headers.empty(),
                  .has_access_by_object = parsed.is_prefix()};
  S3Lister lister(client, *bucket, parsed, options);
  P2P_ASSIGN(listing.objects, parsed.is_prefix() ? lister.list_prefix() : lister.list_object());
  return listing;
}

}  // namespace p2p::origin
