// Finds out the length and the validators of a file without downloading it. Calls block.
#pragma once

#include <stop_token>
#include <string>
#include <string_view>

#include "origin/client.h"

namespace p2p::origin {

// The headers that describe the file; any status is a result. Where HEAD and GET disagree, GET
// counts. `has_digest`: the caller identifies the file by a digest, and does not rely on its ETag.
Result<Answer> probe(Client& client, const std::string& url, bool has_digest,
                     const std::stop_token& stop);

// Status 200 or 206.
bool is_file(const Answer& answer);
// Status 408, 429 or 5xx.
bool is_unavailable(const Answer& answer);

// The URL has a login, or a query, which may be a token or a signature.
bool may_have_credentials(std::string_view url);
// Whether the server gives the probed `file` only for the URL's login or query. True if in doubt.
bool needs_credentials(Client& client, const std::string& url, const Answer& file,
                       const std::stop_token& stop);

}  // namespace p2p::origin
