#include "tools/p2p/services/http_options.h"

#include "tools/p2p/commands.h"

namespace p2p::cli {

Result<HttpAddresses> parse_http_addresses(const std::string& http, const std::string& metrics) {
  HttpAddresses where;
  if (!http.empty()) P2P_SET(where.all, parse_place("--http", http));
  if (!metrics.empty()) P2P_SET(where.metrics, parse_place("--metrics", metrics));
  if (where.all && where.metrics && where.all->port != 0 &&
      where.all->port == where.metrics->port &&
      (where.all->address == where.metrics->address || where.all->address.is_any() ||
       where.metrics->address.is_any()))
    return usage_error("--metrics: ", metrics, " and --http ", http,
                       " overlap; give one of them another port");
  return where;
}

}  // namespace p2p::cli
