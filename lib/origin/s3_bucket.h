// S3Bucket: addresses and signs the requests to one bucket. It learns the bucket's region and the
// server's time from rejections, and turns final ones into errors that say what to do.
#pragma once

#include <cstdint>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "origin/caller.h"

namespace p2p::origin {

// Servers accept a clock that is off by 5 to 15 minutes.
inline constexpr std::int64_t kMaxClockSkewSeconds = 240;

class S3Bucket : public Authorizer, public std::enable_shared_from_this<S3Bucket> {
 public:
  static Result<std::shared_ptr<S3Bucket>> create(const std::string& name, const Caller& caller);
  // Use create(), which checks the caller's settings.
  S3Bucket(std::string name, Caller caller);

  // `query` is encoded, and has no '?'.
  Request request(std::string_view key, const std::string& query = {});
  // The same for all regions and addressing styles.
  std::string location(std::string_view key) const;
  // For a response to `request` with an unwanted status.
  Error error_for(const Request& request, const Answer& answer, std::string_view body) const;

  Status authorize(Request& request, const std::stop_token& stop) override;
  // Redirects, transient statuses and failed conditions are left to the caller.
  Result<bool> on_rejected(const Request& sent, const Answer& answer,
                           std::string_view body) override;

 private:
  std::string url_in(const std::string& region) const;
  bool adopt_region(const Request& sent, const std::string& region);
  bool adopt_time(const Request& sent, const Answer& answer);
  void note_expiry(const Request& sent, Error error);
  std::string advice_for(const std::string& code, int status) const;

  const std::string name_;
  const Caller caller_;
  const std::string first_url_;  // of all requests, until authorize() moves them to the region
  mutable std::mutex mutex_;
  std::string region_;
  std::int64_t clock_offset_ = 0;  // seconds that the server is ahead
  AwsCredentials last_used_;
  std::optional<std::pair<AwsCredentials, Error>> expired_;
};

}  // namespace p2p::origin
