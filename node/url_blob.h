// A file that lies at a URL, as a blob (content/blob.h): what the web server says of it now.
#pragma once

#include <memory>
#include <optional>
#include <stop_token>
#include <string>
#include <string_view>

#include "content/blob.h"
#include "node/blob_fetch.h"

namespace p2p::net {

struct UrlBlob {
  Sha256 digest;  // of `kind`
  BlobKind kind;
  BlobConfig config;
  bool needs_credentials = false;
};

bool is_url(std::string_view text);

// The last component of the URL's path, decoded; "download" if that is not a valid file name.
std::string file_name_of_url(std::string_view url);

// Asks the server. Blocks. `sha256`: what the file is to be, where somebody has told it. Errors:
// kRefused, kUsage (no such file), kUnreachable (the server is down: no connection, a timeout, or
// status 408, 429 or 5xx); with the URL, but for what is secret in it.
Result<UrlBlob> look_at_url(std::shared_ptr<origin::Client> client, const std::string& url,
                            const std::optional<Sha256>& sha256, const std::stop_token& stop = {});

}  // namespace p2p::net
