#include "origin/retry.h"

#include <algorithm>
#include <chrono>
#include <condition_variable>
#include <ctime>
#include <mutex>

#include "base/backoff.h"
#include "base/random.h"
#include "origin/headers.h"
#include "origin/read_file.h"

namespace p2p::origin {

bool is_transient(int status) {
  constexpr int kTimeout = 408, kTooEarly = 425, kTooMany = 429;
  constexpr int kNotImplemented = 501, kHttpVersion = 505;
  return status == kTimeout || status == kTooEarly || status == kTooMany ||
         (status >= 500 && status != kNotImplemented && status != kHttpVersion);
}

std::optional<Duration> retry_after(const Answer& answer) {
  return std::max(parse_retry_after(answer.header("retry-after"), std::time(nullptr)),
                  rate_limit_pause(answer));
}

std::optional<Duration> rate_limit_pause(const Answer& answer) {
  const auto window = parse_rate_limit(answer.header("ratelimit"));
  if (answer.status != 429 || !window || *window > kMaxRateLimitWindow) return std::nullopt;
  return *window + std::chrono::seconds(1);  // the header is rounded
}

bool is_transient_aws_code(std::string_view code) {
  constexpr std::string_view kCodes[] = {"BandwidthLimitExceeded",  "IDPCommunicationError",
                                         "LimitExceededException",  "PriorRequestNotComplete",
                                         "RequestLimitExceeded",    "RequestTimeout",
                                         "RequestTimeoutException", "SlowDown",
                                         "TooManyRequestsException"};
  return code.find("Throttl") != code.npos || std::ranges::count(kCodes, code) > 0;
}

bool pause_for(Duration duration, const std::stop_token& stop) {
  std::mutex mutex;
  std::condition_variable_any condition;
  std::unique_lock lock(mutex);
  condition.wait_for(lock, stop, duration, [] { return false; });
  return !stop.stop_requested();
}

Result<std::unique_ptr<Response>> open_with_retries(Client& client, const Request& request,
                                                    Duration timeout, const std::stop_token& stop) {
  const auto began = std::chrono::steady_clock::now();
  Random random(static_cast<std::uint64_t>(began.time_since_epoch().count()));
  const RetryLimits limits;
  int windows = request.awaits_quota && timeout > Duration::zero() ? kMaxRateLimitWindows : 0;
  for (Backoff backoff(limits.first_pause, limits.longest_pause);;) {
    P2P_ASSIGN(auto response, client.open(request, stop));
    if (!is_transient(response->answer().status)) return response;
    // MinIO always asks for a minute or two, also while it starts, which would end the retries.
    const bool is_minio = response->answer().header("server") == "MinIO";
    const auto asked = is_minio ? std::nullopt : retry_after(response->answer());
    const Duration pause =
        std::max(asked.value_or(Duration::zero()), with_jitter(backoff.next(), random));
    if (const auto quota = rate_limit_pause(response->answer()); quota && windows-- > 0)
      timeout += std::min(*quota, Duration::max() - timeout);
    if (std::chrono::steady_clock::now() - began + pause > timeout) return response;
    response.reset();
    if (!pause_for(pause, stop)) return interrupted_error("interrupted");
  }
}

}  // namespace p2p::origin
