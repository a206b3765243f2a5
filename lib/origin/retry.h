// The retry policy of all requests to origins.
#pragma once

#include <memory>
#include <optional>
#include <stop_token>

#include "origin/client.h"

namespace p2p::origin {

// Whether the same request may succeed later: 408, 425, 429 and most of 5xx.
bool is_transient(int status);

// The pause that the response asks for.
std::optional<Duration> retry_after(const Answer& answer);

// The hub's windows last five minutes, and its own client waits for five in a row.
inline constexpr Duration kMaxRateLimitWindow = std::chrono::minutes(15);
inline constexpr int kMaxRateLimitWindows = 5;
// The pause until a used-up quota is renewed. It is no outage, so timeouts do not count it.
std::optional<Duration> rate_limit_pause(const Answer& answer);

// Whether AWS's clients retry an error with this code, whatever its status.
bool is_transient_aws_code(std::string_view code);

// False if `stop` ended the pause.
bool pause_for(Duration duration, const std::stop_token& stop);

struct RetryLimits {
  int tries = 8;  // in a row without progress
  // The pause doubles after each failure. A random part of up to half is left out, so that many
  // hosts do not return at once.
  Duration first_pause = std::chrono::milliseconds(500);
  Duration longest_pause = std::chrono::seconds(20);
  // read_file() fails if a busy server asks for a longer pause.
  Duration longest_retry_after = std::chrono::minutes(2);
  // If set, it replaces `tries`. The last attempt begins when it expires.
  std::optional<Duration> timeout = std::nullopt;
};

// A refused connection costs the server nothing, so these pauses stay short.
inline RetryLimits while_server_restarts(Duration timeout) {
  return {.longest_pause = std::chrono::seconds(1), .timeout = timeout};
}

// Decides whether and when a failed request is retried. The caller decides which failures count.
class Retries {
 public:
  using Clock = std::chrono::steady_clock;

  // The timeout runs from `began` on.
  explicit Retries(const RetryLimits& limits, Clock::time_point began = Clock::now());

  // Counts a failure. Returns the pause before the next attempt, or nothing if none is left.
  // `asked` is the server's Retry-After.
  std::optional<Duration> next_pause(std::optional<Duration> asked = std::nullopt,
                                     Clock::time_point now = Clock::now());
  // The same, but it blocks for the pause. After `stop`, the next attempt fails at once.
  bool wait(const std::stop_token& stop, std::optional<Duration> asked = std::nullopt);

  void set_timeout(Duration timeout) { limits_.timeout = timeout; }
  int failures() const { return failures_; }

 private:
  RetryLimits limits_;
  Clock::time_point began_;
  int failures_ = 0;
};

// As Client::open(), but retries for `timeout` while the status is transient. Then it returns the
// last response. A failed connection is not retried. Blocks.
Result<std::unique_ptr<Response>> open_with_retries(Client& client, const Request& request,
                                                    Duration timeout, const std::stop_token& stop);

}  // namespace p2p::origin
