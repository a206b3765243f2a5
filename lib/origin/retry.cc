#include "origin/retry.h"

#include <algorithm>
#include <chrono>
#include <condition_variable>
#include <ctime>
#include <mutex>

#include "base/backoff.h"
#include "base/random.h"
#include "origin/headers.h"
#include "origin/server_traits.h"

namespace p2p::origin {

bool is_transient(int status) {
  constexpr int kTimeout = 408, kTooEarly = 425, kTooMany = 429;
  constexpr int kNotImplemented = 501, kHttpVersion = 505;
  if (status >= 500) return status != kNotImplemented && status != kHttpVersion;
  return status == kTimeout || status == kTooEarly || status == kTooMany;
}

std::optional<Duration> retry_after(const Answer& answer) {
  if (traits_of(answer).overstates_retry_after) return std::nullopt;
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

Retries::Retries(const RetryLimits& limits, Clock::time_point began)
    : limits_(limits), began_(began) {}

std::optional<Duration> Retries::next_pause(std::optional<Duration> asked, Clock::time_point now) {
  ++failures_;
  const Duration least = asked.value_or(Duration::zero());
  const Duration left = limits_.timeout.value_or(Duration::max()) - (now - began_);
  if (limits_.timeout ? left <= least : failures_ >= limits_.tries) return std::nullopt;

  Random random(static_cast<std::uint64_t>(now.time_since_epoch().count()));
  const Backoff backoff(limits_.first_pause, limits_.longest_pause);
  return std::max(
      least, std::min(with_jitter(backoff.after(static_cast<unsigned>(failures_)), random), left));
}

bool Retries::wait(const std::stop_token& stop, std::optional<Duration> asked) {
  const auto pause = next_pause(asked);
  if (pause) pause_for(*pause, stop);
  return pause.has_value();
}

Result<std::unique_ptr<Response>> open_with_retries(Client& client, const Request& request,
                                                    Duration timeout, const std::stop_token& stop) {
  int windows = request.awaits_quota && timeout > Duration::zero() ? kMaxRateLimitWindows : 0;
  for (Retries retries({.timeout = timeout});;) {
    P2P_ASSIGN(auto response, client.open(request, stop));
    if (!is_transient(response->answer().status)) return response;

    if (const auto quota = rate_limit_pause(response->answer()); quota && windows-- > 0)
      retries.set_timeout(timeout += std::min(*quota, Duration::max() - timeout));
    const auto pause = retries.next_pause(retry_after(response->answer()));
    if (!pause) return response;

    response.reset();
    if (!pause_for(*pause, stop)) return interrupted_error("interrupted");
  }
}

}  // namespace p2p::origin
