// Grant: a link that opens one content at the agents of a closed cluster, for a client that has no
// cluster key. Its secret is derived from a key, so agents store nothing for a grant until it is
// revoked, and it ends when that key leaves their key files.
//
// A shared grant is the same each time it is made. An individual grant
// has its id, and so its expiry, in its secret.
#pragma once

#include <array>
#include <nlohmann/json_fwd.hpp>
#include <optional>

#include "content/link.h"
#include "crypto/keyring.h"

namespace p2p::agent {

// Names a grant in logs and revocations, and is no secret.
struct GrantId {
  std::array<std::uint8_t, 10> bytes{};  // the expiry, five random bytes, and a checksum

  // Nothing for a typing error.
  static std::optional<GrantId> parse(std::string_view hex);
  std::string hex() const;
  bool is_shared() const;
  // Times are Unix seconds. Nothing: never.
  std::optional<std::int64_t> expiry() const;
  bool has_expired(std::int64_t now) const { return expiry() && *expiry() <= now; }
  auto operator<=>(const GrantId&) const = default;
};

inline constexpr std::int64_t kNoExpiry = UINT32_MAX;

// With an expiry it is individual. The grant names no addresses. kUsage for an open link, which
// needs no key, and without keys.
Result<Link> make_grant(const Link& link, const Keyring& keys,
                        std::optional<std::int64_t> expiry = std::nullopt);
GrantId id_of_grant(const Secret& secret);
Secret grant_secret(const ContentId& content, const GrantId& id, const Secret& cluster_key);
// Also if it has expired or is revoked.
bool is_grant(const Link& link, const Keyring& keys);
// A guess for hosts without the keys: the link has a secret and no addresses.
bool looks_like_grant(const Link& link);
Error invalid_grant();
Error revoked_grant(const GrantId& id);

// The "link" of a request of the socket protocol.
Result<Link> link_in(const nlohmann::json& request);
// The keys of a fetch request that select data within a content.
inline constexpr std::array kGrantedKeys = {"patience", "only",  "except",
                                            "demand",   "reads", "chunks"};
// The request that the agent runs for a client of its grant port: the closed link of the granted
// content, without addresses, and kGrantedKeys. kRefused without a valid grant.
Result<nlohmann::json> granted_request(const nlohmann::json& request, const Keyring& keys);

}  // namespace p2p::agent
