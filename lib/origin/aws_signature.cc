#include "origin/aws_signature.h"

#include <algorithm>
#include <map>
#include <utility>
#include <vector>

#include "absl/strings/ascii.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/strings/str_split.h"
#include "absl/time/time.h"
#include "crypto/sha256.h"
#include "origin/environment.h"
#include "origin/headers.h"
#include "origin/url.h"

namespace p2p::origin {
namespace {

constexpr char kSigningAlgorithm[] = "AWS4-HMAC-SHA256";

std::string canonical_query(const std::string& query) {
  std::vector<std::pair<std::string, std::string>> parameters;
  for (const absl::string_view each : absl::StrSplit(query, '&', absl::SkipEmpty()))
    parameters.push_back(absl::StrSplit(each, absl::MaxSplits('=', 1)));
  std::sort(parameters.begin(), parameters.end());
  return absl::StrJoin(parameters, "&", absl::PairFormatter("="));
}

std::map<std::string, std::string> canonical_headers(const Headers& headers) {
  std::map<std::string, std::string> canonical;
  for (auto [name, value] : headers) {
    absl::AsciiStrToLower(&name);
    if (name != "host" && name != "content-type" && name != "range" && !name.starts_with("x-amz-"))
      continue;
    absl::RemoveExtraAsciiWhitespace(&value);
    if (const auto [place, is_new] = canonical.emplace(name, value); !is_new)
      absl::StrAppend(&place->second, ",", value);
  }
  return canonical;
}

}  // namespace

std::string advice_on_credentials(const Credentials& credentials) {
  for (const auto& [name, value] : {std::pair("the AWS access key id", &credentials.key_id),
                                    {"the AWS secret access key", &credentials.secret},
                                    {"the AWS session token", &credentials.session_token}})
    if (std::string advice = advice_on_credential(name, *value); !advice.empty()) return advice;
  return {};
}

Status sign_request(Request& request, const Credentials& credentials, const SigningScope& scope) {
  const auto url = split_url(request.url);
  if (!url) return usage_error("cannot sign a request with an invalid URL");
  if ((credentials.key_id + credentials.session_token).find_first_of("\r\n") != std::string::npos)
    return usage_error(advice_on_credentials(credentials));
  const std::string time =
      absl::FormatTime("%Y%m%dT%H%M%SZ", absl::FromUnixSeconds(scope.time), absl::UTCTimeZone());
  const std::string date = time.substr(0, time.find('T'));
  const std::string body_hash = sha256_of(bytes_of(request.body)).hex();
  replace_header(request.headers, "Host", url->authority());
  replace_header(request.headers, "x-amz-date", time);
  if (scope.service == "s3") replace_header(request.headers, "x-amz-content-sha256", body_hash);
  if (!credentials.session_token.empty())
    replace_header(request.headers, "x-amz-security-token", credentials.session_token);

  std::string lines, names;
  for (const auto& [name, value] : canonical_headers(request.headers)) {
    absl::StrAppend(&lines, name, ":", value, "\n");
    absl::StrAppend(&names, names.empty() ? "" : ";", name);
  }
  std::string method = request.head ? "HEAD" : "GET";
  if (!request.method.empty()) method = request.method;
  const std::string canonical =
      absl::StrCat(method, "\n", url->path.empty() ? "/" : url->path, "\n",
                   canonical_query(url->query), "\n", lines, "\n", names, "\n", body_hash);
  const std::string credential_scope =
      absl::StrCat(date, "/", scope.region, "/", scope.service, "/aws4_request");
  const std::string signed_text =
      absl::StrCat(kSigningAlgorithm, "\n", time, "\n", credential_scope, "\n",
                   sha256_of(bytes_of(canonical)).hex());

  Sha256 code = hmac_sha256(bytes_of("AWS4" + credentials.secret), bytes_of(date));
  for (const std::string& part :
       {scope.region, scope.service, std::string("aws4_request"), signed_text})
    code = hmac_sha256(code.view(), bytes_of(part));
  replace_header(
      request.headers, "Authorization",
      absl::StrCat(kSigningAlgorithm, " Credential=", credentials.key_id, "/", credential_scope,
                   ", SignedHeaders=", names, ", Signature=", code.hex()));
  return {};
}

}  // namespace p2p::origin
