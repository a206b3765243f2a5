#include "node/server/redis/address.h"

#include "absl/strings/ascii.h"
#include "absl/strings/str_cat.h"
#include "base/percent_decoding.h"
#include "base/text.h"

namespace p2p::redis {
namespace {

constexpr std::string_view kScheme = "redis://";

Error usage(const std::string& problem) {
  return usage_error("--store: " + problem +
                     "; write it like redis://store.example:6379/0, with "
                     "the password in a --store-password-file");
}

// Without the %XX. Errors where these make no sense, and for control characters.
Result<std::string> unescaped(std::string_view text) {
  auto plain = percent_decoded(text);
  if (!plain) return usage("a '%' in user or password is not followed by two hexadecimal digits");
  for (const char c : *plain)
    if (absl::ascii_iscntrl(static_cast<unsigned char>(c)))
      return usage("there is a control character in user or password");
  if (plain->size() > kMaxStorePasswordBytes) return usage("user or password is too long");
  return *std::move(plain);
}

}  // namespace

Result<StoreAddress> StoreAddress::parse(std::string_view url) {
  if (url.starts_with("rediss://")) return usage("TLS (rediss://) is not supported");
  if (!url.starts_with(kScheme)) return usage("not a Redis URL");
  std::string_view rest = url.substr(kScheme.size());
  StoreAddress address;
  if (const std::size_t at = rest.rfind('@'); at != std::string_view::npos) {
    const std::string_view who = rest.substr(0, at);
    rest.remove_prefix(at + 1);
    const std::size_t colon = who.find(':');
    P2P_ASSIGN(address.user, unescaped(who.substr(0, colon)));
    if (colon != std::string_view::npos)
      P2P_SET(address.password, unescaped(who.substr(colon + 1)));
  }
  if (const std::size_t slash = rest.find('/'); slash != std::string_view::npos) {
    const std::string_view number = rest.substr(slash + 1);
    rest = rest.substr(0, slash);
    const auto database = parse_number<decltype(address.database)>(number.empty() ? "0" : number);
    if (!database || *database > kMaxStoreDatabase) return usage("invalid database number");
    address.database = *database;
  }
  const auto where = HostPort::parse(rest);
  // Not in whose words it is no such thing: they would quote a password that stands there by
  // mistake (redis://USER:PASSWORD, without the @HOST:PORT).
  if (!where) return usage("missing or invalid HOST:PORT");
  address.where = *where;
  return address;
}

std::string StoreAddress::to_string() const {
  return absl::StrCat(std::string(kScheme), where.to_string(),
                      database == 0 ? "" : absl::StrCat("/", database));
}

bool StoreAddress::is_loopback() const {
  if (where.host == "localhost") return true;
  const auto address = IpAddress::parse(where.host);
  return address && address->is_loopback();
}

}  // namespace p2p::redis
