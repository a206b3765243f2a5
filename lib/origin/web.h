// A file on a web server, as a listing of one object.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "origin/listing.h"

namespace p2p::origin {

// Looks up the file's length and version, and reads none of it. The object has no length if the
// server states none. `sha256` identifies the file, so that its ETag does not matter. Blocks.
//
// Errors: kRefused, kUsage (no such file), kUnreachable (no connection, a timeout, or status 408,
// 429 or 5xx until the timeout ends).
Result<Listing> list_web(Client& client, const std::string& url, const Caller& caller,
                         const std::optional<Sha256>& sha256, const ListOptions& options);

// The decoded last segment of the URL's path; empty if the path ends in '/'.
std::string web_file_name(std::string_view url);

// The URL has a login or a query, which may be a token, or the caller adds headers. A default
// login does not count, since most servers never get it.
bool may_have_credentials(std::string_view url, const Caller& caller);

}  // namespace p2p::origin
