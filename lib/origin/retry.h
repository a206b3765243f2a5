// Retries of requests to a busy server. Calls block.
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

// As Client::open(), but retries with backoff while the status is transient and the pauses fit
// into `timeout`. Then it returns the last response. A failed connection is not retried.
Result<std::unique_ptr<Response>> open_with_retries(Client& client, const Request& request,
                                                    Duration timeout, const std::stop_token& stop);

}  // namespace p2p::origin
