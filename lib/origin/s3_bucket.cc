#include "origin/s3_bucket.h"

#include <ctime>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/time/time.h"
#include "origin/aws_config.h"
#include "origin/aws_signature.h"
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

bool is_unknown_key_code(const std::string& code) {
  return code == "InvalidAccessKeyId" || code == "InvalidToken" || code == "InvalidTokenId";
}

class S3Bucket : public Bucket {
 public:
  S3Bucket(const BucketUrl& url, const Caller& caller)
      : Bucket(url, caller,
               s3_bucket_url(url.bucket, caller.endpoint, caller.region, caller.addressing_style)),
        region_(caller.region) {}

  // The same for all regions and addressing styles.
  std::string location(std::string_view key) const override {
    // Bucket names are unique within a partition of AWS.
    const std::string partition =
        absl::StrCat("https://s3.", caller_.region.starts_with("us-gov-") ? "us-gov." : "",
                     aws_domain(caller_.region));
    return absl::StrCat(caller_.endpoint.empty() ? partition : caller_.endpoint, "/", url_.bucket,
                        "/", encode_path(key));
  }
  std::string page_query(const std::string& prefix, bool is_probe) const override {
    return absl::StrCat("list-type=2&encoding-type=url&prefix=", encode_component(prefix),
                        is_probe ? "&max-keys=1" : "");
  }
  Result<Page> parse_page(std::string_view body) const override { return parse_s3_page(body); }
  void describe(const Answer& answer, Object& object) const override {
    object.modified = seconds_of_date(std::string(answer.header("last-modified")));
  }

 private:
  Status sign(Request& request, const Credentials& credentials) override {
    SigningScope scope{.service = "s3"};
    {
      const std::lock_guard lock(mutex_);
      scope.region = region_;
      scope.time = std::time(nullptr) + clock_offset_;
    }
    request.url.replace(0, root_.size(), url_in(scope.region));
    return caller_.credentials ? sign_request(request, credentials, scope) : Status();
  }
  Refusal refusal_of(const Answer& answer, std::string_view body,
                     const Credentials& credentials) const override {
    auto fields = xml_fields(body);
    const std::string code = fields["Code"];
    return {code, fields["Message"], advice_for(code, answer.status, credentials),
            is_expiry_code(code) || is_unknown_key_code(code)};
  }
  std::optional<bool> adapt(const Request& sent, const Answer& answer,
                            std::string_view body) override {
    const int status = answer.status;
    const bool is_final = status == 400 || status == 401 || status == 403 || status == 404;
    if (!is_final && status != 301 && status != 302 && status != 307) return false;
    auto fields = xml_fields(body);
    const std::string code = fields["Code"];
    if (answer.redirected_to.empty() && status != 404) {
      const std::string region(answer.header("x-amz-bucket-region"));
      if (adopt_region(sent, region.empty() ? fields["Region"] : region)) return true;
      if (is_final && adopt_time(sent, answer)) return true;
      if (is_transient_aws_code(code)) return Retries(RetryLimits()).wait({});
    }
    if (code == "IllegalLocationConstraintException") return false;
    return std::nullopt;
  }

  std::string url_in(const std::string& region) const {
    return s3_bucket_url(url_.bucket, caller_.endpoint, region, caller_.addressing_style);
  }
  // Compares with what was sent, since a parallel request may have adopted the region already.
  bool adopt_region(const Request& sent, const std::string& region) {
    if (!is_aws_region(region)) return false;
    const bool was_used =
        sent.url.starts_with(url_in(region)) &&
        (!caller_.credentials ||
         absl::StrContains(sent_header(sent, "Authorization"), "/" + region + "/s3/"));
    if (was_used) return false;
    const std::lock_guard lock(mutex_);
    region_ = region;
    return true;
  }
  // By the Date header, because a response to HEAD has no error code.
  bool adopt_time(const Request& sent, const Answer& answer) {
    absl::Time ours, theirs;
    if (!absl::ParseTime("%E4Y%m%dT%H%M%SZ", sent_header(sent, "x-amz-date"), &ours, nullptr) ||
        !absl::ParseTime("%a, %d %b %E4Y %H:%M:%S GMT", std::string(answer.header("date")), &theirs,
                         nullptr))
      return false;
    if (theirs == absl::InfiniteFuture() || theirs == absl::InfinitePast()) return false;
    if (absl::AbsDuration(theirs - ours) <= absl::Seconds(kMaxClockSkewSeconds)) return false;

    const std::lock_guard lock(mutex_);
    clock_offset_ = absl::ToUnixSeconds(theirs) - std::time(nullptr);
    return true;
  }
  std::string advice_for(const std::string& code, int status,
                         const Credentials& credentials) const {
    if (is_expiry_code(code)) return "renew the AWS credentials";
    if (code == "RequestTimeTooSkewed") return "set this host's clock";
    if (code == "InvalidObjectState") return "restore the object from its archive first";
    // Servers differ in the code that they give to a malformed credential.
    if (status == 400 || status == 401 || status == 403)
      if (std::string advice = advice_on_credentials(credentials); !advice.empty()) return advice;
    if (is_unknown_key_code(code))
      return "check the AWS credentials, AWS_SESSION_TOKEN for a temporary key, and "
             "AWS_ENDPOINT_URL";
    if (code == "SignatureDoesNotMatch") return "check the secret access key";
    if (code == "NoSuchBucket") return "check the bucket's name, and AWS_ENDPOINT_URL";
    if (status / 100 == 3 || code == "AuthorizationHeaderMalformed" ||
        code == "IllegalLocationConstraintException")
      return "set AWS_REGION to the bucket's region, and check AWS_ENDPOINT_URL";
    if (status != 401 && status != 403 && (status != 400 || caller_.credentials)) return {};
    return caller_.credentials
               ? "the credentials need s3:GetObject, and s3:ListBucket for a prefix"
               : advice_on_login(
                     "the request was not signed: set AWS_PROFILE, or AWS_ACCESS_KEY_ID and "
                     "AWS_SECRET_ACCESS_KEY");
  }

  std::string region_;
  std::int64_t clock_offset_ = 0;  // seconds that the server is ahead
};

}  // namespace

Result<std::shared_ptr<Bucket>> open_s3_bucket(const BucketUrl& url, Caller caller) {
  P2P_TRY(check_s3_settings(caller));
  if (caller.region.empty() || caller.region == "aws-global") caller.region = "us-east-1";
  return {std::make_shared<S3Bucket>(url, caller)};
}

}  // namespace p2p::origin
