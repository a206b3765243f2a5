#include "tools/p2p/services/http_options.h"

#include "tools/p2p/commands.h"

namespace p2p::cli {
namespace {

Result<std::optional<Endpoint>> parse_one(const std::string& flag, const std::string& text) {
  if (text.empty()) return std::optional<Endpoint>();
  P2P_ASSIGN(const Endpoint where, parse_place(flag, text));
  return std::optional(where);
}

}  // namespace

Result<HttpAddresses> parse_http_addresses(const std::string& http, const std::string& metrics) {
  HttpAddresses where;
  P2P_ASSIGN(where.all, parse_one("--http", http));
  P2P_ASSIGN(where.metrics, parse_one("--metrics", metrics));
  if (where.all && where.metrics && where.all->port != 0 &&
      where.all->port == where.metrics->port &&
      (where.all->address == where.metrics->address || where.all->address.is_any() ||
       where.metrics->address.is_any()))
    return usage_error("--metrics: ", metrics, " and --http ", http,
                       " overlap; give one of them another port");
  return where;
}

}  // namespace p2p::cli
