#include "images/hub_file.h"

#include <algorithm>
#include <atomic>
#include <utility>

#include "absl/strings/numbers.h"
#include "crypto/sha256.h"
#include "origin/retry.h"

namespace p2p::images {
namespace {

// These describe the hub's response, and not the file.
constexpr std::string_view kResponseOnlyHeaders[] = {"content-type",  "content-range", "etag",
                                                     "accept-ranges", "location",      "date"};

std::string_view unquoted(std::string_view etag) {
  if (etag.starts_with("W/")) etag.remove_prefix(2);
  if (etag.size() >= 2 && etag.front() == '"' && etag.back() == '"')
    etag = etag.substr(1, etag.size() - 2);
  return etag;
}

class LocationAuthorizer : public origin::Authorizer {
 public:
  explicit LocationAuthorizer(std::string location) : location_(std::move(location)) {}

  Status authorize(origin::Request& request, const std::stop_token&) override {
    if (has_expired_) return {};
    request.url = location_;
    std::erase_if(request.headers,
                  [](const auto& header) { return !origin::goes_anywhere(header.first); });
    return {};
  }
  Result<bool> on_rejected(const origin::Request& sent, const origin::Answer& answer,
                           std::string_view) override {
    if (sent.url != location_ || origin::is_transient(answer.status) || answer.status == 416)
      return false;
    has_expired_ = true;
    return true;
  }

 private:
  const std::string location_;
  std::atomic<bool> has_expired_ = false;
};

}  // namespace

std::string HubFile::header(std::string_view name) const {
  const auto found = std::ranges::find(headers, name, &net::HttpHeaders::value_type::first);
  return found == headers.end() ? "" : found->second;
}

FileAnswer HubFile::answer() const {
  FileAnswer answer{header("content-type"), header("etag"), headers};
  if (digest || answer.type.empty()) answer.type = "application/octet-stream";
  if (digest) answer.etag = "\"" + digest->hex() + "\"";
  const bool hides_xet = digest && bytes <= kMaxPlainHubFileBytes;
  std::erase_if(answer.more, [&](const auto& each) {
    return std::ranges::count(kResponseOnlyHeaders, each.first) > 0 ||
           (hides_xet && (each.first == "link" || each.first.starts_with("x-xet-")));
  });
  return answer;
}

std::optional<HubFile> large_hub_file(const origin::Answer& answer, net::HttpHeaders headers) {
  HubFile file{std::move(headers)};
  file.digest = parse_sha256(unquoted(answer.header("x-linked-etag")));
  if (answer.status >= 400 || !file.digest ||
      !absl::SimpleAtoi(std::string(answer.header("x-linked-size")), &file.bytes))
    return std::nullopt;
  if (answer.status >= 300) file.location = answer.header("location");
  return file;
}

std::shared_ptr<origin::Authorizer> location_authorizer(std::string location) {
  return std::make_shared<LocationAuthorizer>(std::move(location));
}

}  // namespace p2p::images
