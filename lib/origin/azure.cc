#include "origin/azure.h"

#include <map>

#include "absl/strings/ascii.h"
#include "absl/strings/escaping.h"
#include "absl/strings/match.h"
#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"
#include "absl/time/clock.h"
#include "base/percent_decoding.h"
#include "crypto/sha256.h"
#include "origin/headers.h"
#include "origin/xml.h"

namespace p2p::origin {
namespace {

using Pair = std::pair<std::string, std::string>;

constexpr char kAzureApiVersion[] = "2021-12-02";

class AzureContainer : public Bucket {
 public:
  AzureContainer(const BucketUrl& url, const Caller& caller)
      : Bucket(url, caller, absl::StrCat(caller.endpoint, "/", url.bucket, "/")) {}

  std::string page_query(const std::string& prefix, bool is_probe) const override {
    return absl::StrCat(
        "restype=container&comp=list&include=metadata&maxresults=", is_probe ? 1 : kAzurePageBlobs,
        prefix.empty() ? "" : "&prefix=", encode_component(prefix));
  }
  Result<Page> parse_page(std::string_view body) const override { return parse_azure_page(body); }

  void describe(const Answer& answer, Object& object) const override {
    object.modified = seconds_of_date(std::string(answer.header("last-modified")));
    object.checksum = decode_checksum(
        Checksum::Kind::kMd5,
        answer.header(answer.status == 206 ? "x-ms-blob-content-md5" : "content-md5"));
    if (answer.file_bytes == 0 &&
        absl::EqualsIgnoreCase(std::string(answer.header("x-ms-meta-hdi_isfolder")), "true"))
      object.path += '/';
  }

 private:
  Status sign(Request& request, const Credentials& credentials) override {
    Headers& headers = request.headers;
    if (request.is_listing) request.url.erase(root_.size() - 1, 1);
    request.wants_stored_bytes = false;  // Azure never decompresses
    std::erase_if(headers, [](const auto& header) { return header.first == "If-Range"; });
    if (!request.version.empty()) replace_header(headers, "If-Match", request.version);
    replace_header(headers, "x-ms-version", kAzureApiVersion);
    replace_header(headers, "x-ms-date", http_date(absl::ToUnixSeconds(absl::Now())));
    if (!credentials.sas.empty()) request.url += (request.is_listing ? "&" : "?") + credentials.sas;
    if (!credentials.session_token.empty())
      replace_header(headers, "Authorization", "Bearer " + credentials.session_token);
    if (credentials.secret.empty()) return {};
    P2P_ASSIGN(std::string authorization, shared_key_authorization(request, credentials));
    replace_header(headers, "Authorization", std::move(authorization));
    return {};
  }

  Refusal refusal_of(const Answer& answer, std::string_view body,
                     const Credentials& credentials) const override {
    const std::string code(answer.header("x-ms-error-code")), text = xml_fields(body)["Message"];
    const bool has_token = !credentials.session_token.empty();
    // Further lines have the request's id and time.
    Refusal refusal{code, text.substr(0, text.find('\n')), ""};
    // ResourceNotFound hides a private container.
    const bool is_access_denied = answer.status == 401 || answer.status == 403 ||
                                  answer.status == 409 || code == "InvalidAuthenticationInfo" ||
                                  code == "ResourceNotFound";
    if (code == "BlobArchived" || code == "BlobBeingRehydrated")
      refusal.advice = "rehydrate the blob from the archive tier first";
    else if (code == "ContainerNotFound")
      refusal.advice = "check the account's and the container's name";
    else if (!is_access_denied)
      return refusal;
    else if (has_token)
      refusal.advice =
          "the identity needs the role Storage Blob Data Reader; for a public container, pass "
          "--no-sign-request";
    else if (!credentials.sas.empty())
      refusal.advice =
          "the SAS must be whole and not expired, and allow read, and list for a prefix";
    else if (!credentials.secret.empty())
      refusal.advice = "check the account's name and key, its firewall, and this host's clock";
    else
      refusal.advice = advice_on_login(
          "no Azure credentials were used: run `az login`, or set AZURE_STORAGE_SAS_TOKEN, "
          "AZURE_STORAGE_KEY or "
          "AZURE_STORAGE_CONNECTION_STRING");
    return refusal;
  }
};

}  // namespace

std::shared_ptr<Bucket> open_azure_container(const BucketUrl& url, const Caller& caller) {
  return std::make_shared<AzureContainer>(url, caller);
}

Result<Page> parse_azure_page(std::string_view xml) {
  Page page;
  std::map<std::string, std::string> blob;  // by their paths in the element Blob
  bool has_root = false, is_complete = true;
  P2P_TRY(read_xml(xml, [&](const std::string& path, std::string text) {
    constexpr std::string_view kBlob = "/EnumerationResults/Blobs/Blob";
    has_root |= path == "/EnumerationResults/Blobs";
    if (path == "/EnumerationResults/NextMarker" && !text.empty())
      page.next = "&marker=" + encode_component(text);
    if (!path.starts_with(kBlob)) return;
    if (path != kBlob) {
      blob[absl::AsciiStrToLower(path.substr(kBlob.size()))] = std::move(text);
      return;
    }
    Object object{blob["/name"], {0, normalize_etag(blob["/properties/etag"]), "", true}};
    if (blob["/name/@encoded"] == "true") object.path = percent_decoded(object.path).value_or("");
    is_complete &= !object.path.empty() && !object.state.etag.empty() &&
                   absl::SimpleAtoi(blob["/properties/content-length"], &*object.state.bytes);
    const bool is_folder = blob["/properties/resourcetype"] == "directory" ||
                           absl::EqualsIgnoreCase(blob["/metadata/hdi_isfolder"], "true");
    if (is_folder && object.bytes() == 0 && !object.path.ends_with('/')) object.path += '/';
    object.modified = seconds_of_date(blob["/properties/last-modified"]);
    object.is_archived = blob["/properties/accesstier"] == "Archive";
    object.checksum = decode_checksum(Checksum::Kind::kMd5, blob["/properties/content-md5"]);
    page.objects.push_back(std::move(object));
    blob.clear();
  }));
  if (!has_root) return malformed_error("the response is not a container listing");
  if (!is_complete) return malformed_error("a blob in the listing lacks its name, ETag or size");
  return page;
}

Result<std::string> shared_key_authorization(const Request& request, const Credentials& key) {
  std::string secret;
  const auto url = split_url(request.url);
  if (!url || key.key_id.empty() || !absl::Base64Unescape(key.secret, &secret))
    return usage_error("an Azure account key must be in base64, and needs the account's name");
  std::map<std::string, std::string> headers, parameters;
  for (const auto& [name, value] : request.headers) headers[absl::AsciiStrToLower(name)] = value;
  if (const std::string range = request.range(); !range.empty())
    headers["range"] = "bytes=" + range;
  for (const absl::string_view each : absl::StrSplit(url->query, '&', absl::SkipEmpty())) {
    const Pair parameter = absl::StrSplit(each, absl::MaxSplits('=', 1));
    parameters[parameter.first] = percent_decoded(parameter.second).value_or("");
  }
  std::string text = request.head ? "HEAD\n" : "GET\n";
  for (const char* name :
       {"content-encoding", "content-language", "content-length", "content-md5", "content-type",
        "date", "if-modified-since", "if-match", "if-none-match", "if-unmodified-since", "range"})
    absl::StrAppend(&text, headers[name], "\n");
  for (const auto& [name, value] : headers)
    if (name.starts_with("x-ms-")) absl::StrAppend(&text, name, ":", value, "\n");
  absl::StrAppend(&text, "/", key.key_id, url->path);
  for (const auto& [name, value] : parameters) absl::StrAppend(&text, "\n", name, ":", value);
  const Sha256 code = hmac_sha256(bytes_of(secret), bytes_of(text));
  return absl::StrCat("SharedKey ", key.key_id, ":",
                      absl::Base64Escape(std::string(text_of(code.view()))));
}

}  // namespace p2p::origin
