// Where the daemons answer HTTP.
#pragma once

#include <optional>
#include <string>

#include "base/endpoint.h"
#include "base/result.h"

namespace p2p::cli {

struct HttpAddresses {
  std::optional<Endpoint> all;      // --http
  std::optional<Endpoint> metrics;  // --metrics
};

// Empty texts: the flag is not given.
Result<HttpAddresses> parse_http_addresses(const std::string& http, const std::string& metrics);

}  // namespace p2p::cli
