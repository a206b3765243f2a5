#include "origin/s3_bucket.h"

#include <cstdlib>
#include <ctime>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"
#include "absl/strings/strip.h"
#include "absl/time/time.h"
#include "base/percent_decoding.h"
#include "origin/aws_config.h"
#include "origin/aws_signature.h"
#include "origin/document.h"
#include "origin/read_file.h"
#include "origin/retry.h"
#include "origin/s3_listing.h"
#include "origin/url.h"
#include "origin/xml.h"

namespace p2p::origin {
namespace {

std::string sent_header(const Request& request, const char* name) {
  for (const auto& [key, value] : request.headers)
    if (absl::EqualsIgnoreCase(key, name)) return value;
  return {};
}

bool is_expiry_code(const std::string& code) {
  return code == "ExpiredToken" || code == "TokenRefreshRequired";
}

}  // namespace

Result<std::shared_ptr<S3Bucket>> S3Bucket::create(const std::string& name, const Caller& caller) {
  P2P_TRY(check_s3_settings(caller));
  Caller checked = caller;
  if (!caller.endpoint.empty()) {
    P2P_ASSIGN(checked.endpoint, normalize_endpoint(caller.endpoint, "the S3 endpoint"));
  }
  if (checked.region.empty() || checked.region == "aws-global") checked.region = "us-east-1";
  return std::make_shared<S3Bucket>(name, std::move(checked));
}

S3Bucket::S3Bucket(std::string name, Caller caller)
    : name_(std::move(name)),
      caller_(std::move(caller)),
      first_url_(url_in(caller_.region)),
      region_(caller_.region) {}

std::string S3Bucket::url_in(const std::string& region) const {
  return s3_bucket_url(name_, caller_.endpoint, region, caller_.addressing_style);
}

Request S3Bucket::request(std::string_view key, const std::string& query) {
  return {.url = absl::StrCat(first_url_, encode_path(key), query.empty() ? "" : "?", query),
          .headers = caller_.headers,
          // A redirect of AWS needs a new signature. Other services redirect to presigned URLs.
          .follows_redirects = !caller_.endpoint.empty(),
          .keeps_dot_segments = true,
          .authorizer = shared_from_this(),
          .certificates = caller_.certificates,
          .wants_stored_bytes = query.empty()};
}

std::string S3Bucket::location(std::string_view key) const {
  // Bucket names are unique within a partition of AWS.
  const std::string partition =
      absl::StrCat("https://s3.", caller_.region.starts_with("us-gov-") ? "us-gov." : "",
                   aws_domain(caller_.region));
  return absl::StrCat(caller_.endpoint.empty() ? partition : caller_.endpoint, "/", name_, "/",
                      encode_path(key));
}

Status S3Bucket::authorize(Request& request, const std::stop_token& stop) {
  AwsCredentials credentials;
  if (caller_.aws) {
    P2P_ASSIGN(credentials, caller_.aws->get(stop));
  }
  SigningScope scope{.service = "s3"};
  {
    const std::lock_guard lock(mutex_);
    scope.region = region_;
    scope.time = std::time(nullptr) + clock_offset_;
    if (expired_ && expired_->first == credentials) return expired_->second;
    last_used_ = credentials;
  }
  // A URL that an earlier response has redirected to is presigned.
  if (!request.url.starts_with(first_url_)) return {};
  request.url.replace(0, first_url_.size(), url_in(scope.region));
  return caller_.aws ? sign_request(request, credentials, scope) : Status();
}

// Compares with what was sent, since a parallel request may have adopted the region already.
bool S3Bucket::adopt_region(const Request& sent, const std::string& region) {
  if (!is_aws_region(region)) return false;
  const bool was_used = sent.url.starts_with(url_in(region)) &&
                        (!caller_.aws || absl::StrContains(sent_header(sent, "Authorization"),
                                                           "/" + region + "/s3/"));
  if (was_used) return false;
  const std::lock_guard lock(mutex_);
  region_ = region;
  return true;
}

// By the Date header, because a response to HEAD has no error code.
bool S3Bucket::adopt_time(const Request& sent, const Answer& answer) {
  absl::Time ours, theirs;
  if (!absl::ParseTime("%E4Y%m%dT%H%M%SZ", sent_header(sent, "x-amz-date"), &ours, nullptr) ||
      !absl::ParseTime("%a, %d %b %E4Y %H:%M:%S GMT", std::string(answer.header("date")), &theirs,
                       nullptr) ||
      theirs == absl::InfiniteFuture() || theirs == absl::InfinitePast() ||
      absl::AbsDuration(theirs - ours) <= absl::Seconds(kMaxClockSkewSeconds))
    return false;
  const std::lock_guard lock(mutex_);
  clock_offset_ = absl::ToUnixSeconds(theirs) - std::time(nullptr);
  return true;
}

// The next attempt then has renewed credentials, or fails with `error`.
void S3Bucket::note_expiry(const Request& sent, Error error) {
  std::unique_lock lock(mutex_);
  const AwsCredentials credentials = last_used_;
  if (credentials.session_token != sent_header(sent, "x-amz-security-token")) return;
  expired_.emplace(credentials, std::move(error));
  lock.unlock();
  caller_.aws->on_expired(credentials);
}

Result<bool> S3Bucket::on_rejected(const Request& sent, const Answer& answer,
                                   std::string_view body) {
  const int status = answer.status;
  const bool is_final = status == 400 || status == 401 || status == 403 || status == 404;
  if (!is_final && status != 301 && status != 302 && status != 307) return false;
  auto fields = xml_fields(body);
  const std::string code = fields["Code"];
  if (answer.redirected_to.empty() && status != 404) {
    const std::string region(answer.header("x-amz-bucket-region"));
    if (adopt_region(sent, region.empty() ? fields["Region"] : region)) return true;
    if (is_final && adopt_time(sent, answer)) return true;
    if (is_transient_aws_code(code)) return pause_for(RetryLimits().first_pause, {});
    if (caller_.aws && is_expiry_code(code)) {
      note_expiry(sent, error_for(sent, answer, body));
      return true;
    }
  }
  if (!is_final || code == "IllegalLocationConstraintException") return false;
  return error_for(sent, answer, body);
}

std::string S3Bucket::advice_for(const std::string& code, int status) const {
  if (is_expiry_code(code)) return "renew the AWS credentials";
  if (code == "RequestTimeTooSkewed") return "set this host's clock";
  if (code == "InvalidObjectState") return "restore the object from its archive first";
  // Servers differ in the code that they give to a malformed credential.
  if (status == 400 || status == 401 || status == 403) {
    const std::lock_guard lock(mutex_);
    if (std::string advice = advice_on_credentials(last_used_); !advice.empty()) return advice;
  }
  if (code == "InvalidAccessKeyId" || code == "InvalidToken" || code == "InvalidTokenId")
    return "check the AWS credentials, AWS_SESSION_TOKEN for a temporary key, and AWS_ENDPOINT_URL";
  if (code == "SignatureDoesNotMatch") return "check the secret access key";
  if (code == "NoSuchBucket") return "check the bucket's name, and AWS_ENDPOINT_URL";
  if (status / 100 == 3 || code == "AuthorizationHeaderMalformed" ||
      code == "IllegalLocationConstraintException")
    return "set AWS_REGION to the bucket's region, and check AWS_ENDPOINT_URL";
  if (status != 401 && status != 403 && (status != 400 || caller_.aws)) return {};
  return caller_.aws ? "the credentials need s3:GetObject, and s3:ListBucket for a prefix"
                     : "the request was not signed: set AWS_PROFILE, or AWS_ACCESS_KEY_ID and "
                       "AWS_SECRET_ACCESS_KEY";
}

Error S3Bucket::error_for(const Request& request, const Answer& answer,
                          std::string_view body) const {
  auto fields = xml_fields(body);
  const std::string code = fields["Code"];
  std::vector<std::string> secrets;
  for (const auto& [name, value] : request.headers)
    if (name != "Host") secrets.push_back(value);

  const UrlParts url = split_url(request.url).value_or(UrlParts());
  const std::size_t root = split_url(first_url_).value_or(UrlParts()).path.size();
  std::string key = url.path.substr(std::min(root, url.path.size()));
  for (absl::string_view parameter : absl::StrSplit(url.query, '&'))
    if (absl::ConsumePrefix(&parameter, "prefix=")) key = std::string(parameter);
  key = percent_decoded(key).value_or(key);
  std::string message =
      absl::StrCat(url.query.empty() ? "cannot read " : "cannot list ", S3Url{name_, key}.text(),
                   " at ", url.authority(), ": status ", answer.status);
  if (!code.empty()) absl::StrAppend(&message, " ", quote_server(code, secrets));
  if (!fields["Message"].empty())
    absl::StrAppend(&message, " (", quote_server(fields["Message"], secrets), ")");
  std::string advice =
      is_transient(answer.status) ? advice_on_busy(answer) : advice_for(code, answer.status);
  if (code == "NoSuchKey" && absl::StrContains(key, '*'))
    advice = "for a wildcard, fetch the prefix with --only PATTERN";
  if (!advice.empty()) absl::StrAppend(&message, "; ", advice);
  const bool is_refusal = is_expiry_code(code) || code == "InvalidToken";  // these come with 400
  return {is_refusal ? ErrorCode::kRefused : error_code_for_status(answer.status), message,
          cause_of_status(answer.status)};
}

}  // namespace p2p::origin
