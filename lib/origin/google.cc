#include "origin/google.h"

#include <algorithm>
#include <nlohmann/json.hpp>

#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"
#include "absl/strings/strip.h"
#include "absl/time/time.h"
#include "base/json.h"
#include "origin/headers.h"

namespace p2p::origin {
namespace {

class GoogleBucket : public Bucket {
 public:
  GoogleBucket(const BucketUrl& url, const Caller& caller)
      : Bucket(url, caller, absl::StrCat(caller.endpoint, "/", url.bucket, "/")) {}

  std::string page_query(const std::string& prefix, bool is_probe) const override {
    return absl::StrCat(
        "prefix=", encode_component(prefix), is_probe ? "&maxResults=1" : "",
        "&prettyPrint=false&fields=",
        encode_component("kind,nextPageToken,items(name,size,generation,updated,crc32c,md5Hash)"));
  }
  Result<Page> parse_page(std::string_view body) const override { return parse_google_page(body); }

  void describe(const Answer& answer, Object& object) const override {
    object.updated = seconds_of_date(std::string(answer.header("last-modified")));
    for (const auto& [name, value] : answer.headers)
      for (absl::string_view hash : absl::StrSplit(value, absl::ByAnyChar(", ")))
        if (name == "x-goog-hash" && absl::ConsumePrefix(&hash, "crc32c="))
          object.checksum = decode_checksum(Checksum::Kind::kCrc32c, std::string(hash));
        else if (name == "x-goog-hash" && absl::ConsumePrefix(&hash, "md5="))
          object.md5 = decode_checksum(Checksum::Kind::kMd5, std::string(hash));
  }

  Status on_accepted(const Request& sent, Answer& answer) override {
    if (sent.is_listing) return {};
    const std::string_view stored = answer.header("x-goog-stored-content-encoding");
    if (!stored.empty() && (stored == "gzip") != (answer.header("content-encoding") == "gzip"))
      return malformed_error("cannot read ", url_.text_for(sent.key),
                             ": the server or a proxy has changed its compression");
    std::uint64_t bytes = 0;
    if (!answer.file_bytes &&
        absl::SimpleAtoi(std::string(answer.header("x-goog-stored-content-length")), &bytes))
      answer.file_bytes = bytes;
    replace_header(answer.headers, "etag", normalize_etag(answer.header("x-goog-generation")));
    return {};
  }

 private:
  Status sign(Request& request, const Credentials& credentials) override {
    const std::string objects = absl::StrCat("/storage/v1/b/", url_.bucket, "/o");
    if (caller_.credentials)
      replace_header(request.headers, "Authorization", "Bearer " + credentials.session_token);
    if (request.is_listing) {
      request.url.replace(0, root_.size(), caller_.endpoint + objects);
      return {};
    }
    request.url = absl::StrCat(caller_.endpoint, "/download", objects, "/",
                               encode_component(request.key), "?alt=media");
    // The condition also keeps caches from serving an older version of a public object.
    if (const std::string& version = request.version; !version.empty())
      request.url +=
          "&ifGenerationMatch=" + encode_component(version.substr(1, version.size() - 2));
    std::erase_if(request.headers, [](const auto& header) { return header.first == "If-Range"; });
    // Otherwise Google decompresses an object that is stored with gzip, and ignores its ranges.
    replace_header(request.headers, "Accept-Encoding", "gzip");
    request.wants_stored_bytes = false;
    return {};
  }

  Refusal refusal_of(const Answer& answer, std::string_view body,
                     const Credentials&) const override {
    // A download's error is plain text.
    Refusal refusal{.message =
                        json_text(json_member(parse_untrusted_json(body), "error"), "message")};
    if (refusal.message.empty() && !body.starts_with('<'))
      refusal.message = body.substr(0, body.find('\n'));
    if (answer.status != 401 && answer.status != 403) return refusal;
    refusal.advice =
        !caller_.credentials
            ? advice_on_login(
                  "no Google credentials were used: set GOOGLE_APPLICATION_CREDENTIALS, or "
                  "run `gcloud auth login`")
        : answer.status == 401
            ? "renew the Google credentials: a user's file by `gcloud auth application-default "
              "login`, or the login of gcloud by `gcloud auth login`"
            : "the credentials need roles/storage.objectViewer";
    if (answer.status == 403 && has_header_named(caller_.headers, "x-goog-user-project"))
      refusal.advice += ", and serviceusage.services.use in the quota project";
    return refusal;
  }
};

}  // namespace

std::shared_ptr<Bucket> open_google_bucket(const BucketUrl& url, const Caller& caller) {
  return std::make_shared<GoogleBucket>(url, caller);
}

Result<Page> parse_google_page(std::string_view text) {
  const nlohmann::json json = parse_untrusted_json(text);
  if (json_text(json, "kind") != "storage#objects")
    return malformed_error("the response is not a bucket listing");
  Page page;
  for (const nlohmann::json& item : json_member(json, "items")) {
    Object object{json_text(item, "name"),
                  {0, normalize_etag(json_text(item, "generation")), "", true}};
    // Google's storage-testbench omits a size of 0. This is the MD5 of no bytes.
    const bool is_empty =
        !item.contains("size") && json_text(item, "md5Hash") == "1B2M2Y8AsgTpgAmY7PhCfg==";
    if (object.path.empty() || object.state.etag.empty() ||
        !(is_empty || absl::SimpleAtoi(json_text(item, "size"), &*object.state.bytes)))
      return malformed_error("an object in the listing lacks its name, generation or size");
    object.checksum = decode_checksum(Checksum::Kind::kCrc32c, json_text(item, "crc32c"));
    object.md5 = decode_checksum(Checksum::Kind::kMd5, json_text(item, "md5Hash"));
    if (absl::Time time;
        absl::ParseTime(absl::RFC3339_full, json_text(item, "updated"), &time, nullptr))
      object.updated = std::max<std::int64_t>(absl::ToUnixSeconds(time), 0);
    page.objects.push_back(std::move(object));
  }
  if (const std::string token = json_text(json, "nextPageToken"); !token.empty())
    page.next = "&pageToken=" + encode_component(token);
  return page;
}

}  // namespace p2p::origin
