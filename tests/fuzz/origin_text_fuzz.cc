// The text that a fetch from an origin parses: URLs, netrc, the AWS files, credentials, listings.
#include <cstddef>
#include <cstdint>
#include <string>

#include "base/check.h"
#include "base/percent_decoding.h"
#include "origin/aws_config.h"
#include "origin/aws_providers.h"
#include "origin/azure.h"
#include "origin/azure_credentials.h"
#include "origin/caller.h"
#include "origin/cli_login.h"
#include "origin/google.h"
#include "origin/headers.h"
#include "origin/hub_listing.h"
#include "origin/request_url.h"
#include "origin/s3_listing.h"
#include "origin/url.h"
#include "origin/xml.h"

namespace {

using namespace p2p::origin;

void check_urls(const std::string& text) {
  P2P_CHECK(p2p::percent_decoded(encode_component(text)) == text);
  P2P_CHECK(p2p::percent_decoded(text).value_or("").size() <= text.size());
  if (const auto endpoint = normalize_endpoint(text, "")) {
    P2P_CHECK(*normalize_endpoint(*endpoint, "") == *endpoint);
    P2P_CHECK(split_url(s3_bucket_url("bucket", *endpoint, "region", "virtual")).has_value());
  }
  if (const auto url = parse_bucket_url(text)) {
    const auto again = parse_bucket_url(url->text());
    P2P_CHECK(again && again->text() == url->text() && again->sas.empty());
    const auto parts =
        split_url(s3_bucket_url(url->bucket, "", "region", "") + encode_path(url->key));
    P2P_CHECK(parts && parts->host.ends_with("s3.region.amazonaws.com") && parts->query.empty());
  }
  if (const auto url = resolve_location(*parse_request_url("http://host/a/b?c"), text)) {
    const auto again = parse_request_url(url->text);
    P2P_CHECK(again && again->text == url->text && again->host == url->host);
  }
  if (const auto url = parse_hub_url(text))
    P2P_CHECK(("/" + url->repository + "/" + url->path + "/").find("/../") == std::string::npos);
}

void check_settings(const std::string& text) {
  if (const auto login = find_netrc_login(text, "host", "user")) P2P_CHECK(login->user == "user");
  (void)parse_aws_file(text);
  (void)split_shell_words(text);
  (void)parse_connection_string(text);
  (void)parse_gcloud_token(text);
  (void)parse_az_token(text);
  if (const auto token = parse_token(text, {}))
    P2P_CHECK(token->expiry <= WallTime() + kMaxTokenLife &&
              token->credentials.session_token.find('\n') == std::string::npos);
  if (const auto issued = parse_credentials_json(text, true))
    P2P_CHECK(!issued->credentials.secret.empty());
}

void check_objects(const std::vector<Object>& objects) {
  for (const Object& object : objects)
    P2P_CHECK(object.state.bytes && !object.path.empty() &&
              object.state.etag.find('\n') == std::string::npos);
}

void check_responses(const std::string& text) {
  if (const auto page = parse_s3_page(text)) check_objects(page->objects);
  if (const auto page = parse_google_page(text)) check_objects(page->objects);
  if (const auto page = parse_azure_page(text)) check_objects(page->objects);
  if (const auto entries = parse_hub_entries(text)) check_objects(*entries);
  if (const auto revision = parse_hub_revision(text))
    P2P_CHECK(encode_component(revision->commit) == revision->commit);
  (void)xml_fields(text);
  (void)next_page_query(text);
  if (const auto window = parse_rate_limit(text)) P2P_CHECK(window->count() >= 0);
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  const std::string text(data, data + size);
  check_urls(text);
  check_settings(text);
  check_responses(text);
  return 0;
}
