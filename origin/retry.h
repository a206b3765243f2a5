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

// False if `stop` ended the pause.
bool pause_for(Duration duration, const std::stop_token& stop);

// As Client::open(), but retries with backoff while the status is transient and the pauses fit
// into `timeout`. Then it returns the last response. A failed connection is not retried.
Result<std::unique_ptr<Response>> open_with_retries(Client& client, const Request& request,
                                                    Duration timeout, const std::stop_token& stop);

}  // namespace p2p::origin
