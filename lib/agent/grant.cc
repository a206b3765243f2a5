#include "agent/grant.h"

#include <algorithm>
#include <nlohmann/json.hpp>

#include "absl/strings/escaping.h"
#include "base/json.h"
#include "crypto/derived_key.h"

namespace p2p::agent {
namespace {

// Begins the secret of an individual grant. Its id follows, and then 128 bits of a MAC.
constexpr std::array<std::uint8_t, 6> kIndividualMark = {0x82, 0xb6, 0xa7, 0xb7, 0x6f, 0xbe};

GrantId with_checksum(GrantId id) {
  id.bytes.back() = 0;
  id.bytes.back() = derive_key("p2p 1 grant checksum", {id.bytes}).view()[0];
  return id;
}

// The expiry 0 marks a shared grant.
GrantId new_grant_id(std::int64_t expiry, const Secret& noise) {
  GrantId id;
  std::copy_n(noise.view().begin(), id.bytes.size(), id.bytes.begin());
  put_u32(id.bytes.data(), static_cast<std::uint32_t>(expiry));
  return with_checksum(id);
}

}  // namespace

std::optional<GrantId> GrantId::parse(std::string_view hex) {
  GrantId id;
  if (hex.size() != 2 * id.bytes.size() || hex.find_first_not_of("0123456789abcdef") != hex.npos)
    return std::nullopt;
  std::copy_n(absl::HexStringToBytes(std::string(hex)).begin(), id.bytes.size(), id.bytes.begin());
  return with_checksum(id) == id ? std::optional(id) : std::nullopt;
}

std::string GrantId::hex() const { return absl::BytesToHexString(std::string(text_of(bytes))); }

bool GrantId::is_shared() const { return get_u32(bytes.data()) == 0; }

std::optional<std::int64_t> GrantId::expiry() const {
  const std::int64_t time = get_u32(bytes.data());
  return is_shared() || time == kNoExpiry ? std::nullopt : std::optional(time);
}

GrantId id_of_grant(const Secret& secret) {
  if (!std::ranges::equal(secret.view().first(kIndividualMark.size()), kIndividualMark))
    return new_grant_id(0, derive_key("p2p 1 grant id", {secret.view()}));
  GrantId id;
  std::copy_n(secret.view().begin() + kIndividualMark.size(), id.bytes.size(), id.bytes.begin());
  return id;
}

Secret grant_secret(const ContentId& content, const GrantId& id, const Secret& cluster_key) {
  if (id.is_shared()) return derive_key("p2p 1 grant", {cluster_key.view(), content.view()});
  const Secret mac = derive_key("p2p 2 grant", {cluster_key.view(), content.view(), id.bytes});
  Bytes bytes(mac.view().begin(), mac.view().end());
  std::copy(id.bytes.begin(), id.bytes.end(),
            std::copy(kIndividualMark.begin(), kIndividualMark.end(), bytes.begin()));
  return *Secret::from_bytes(bytes);
}

Result<Link> make_grant(const Link& link, const Keyring& keys, std::optional<std::int64_t> expiry) {
  if (keys.empty())
    return usage_error(
        "grants need a cluster key; without one, a client fetches by the link itself");
  if (link.secret && !is_grant(link, keys))
    return usage_error(
        "this link has a secret, so it is an open link or a grant of a removed key; pass "
        "the link of a content that was seeded with the cluster key");
  // The renewal of an individual grant after a key rotation must not lift its limits.
  if (link.secret && !expiry && !id_of_grant(*link.secret).is_shared())
    expiry = id_of_grant(*link.secret).expiry().value_or(kNoExpiry);
  const GrantId id =
      expiry ? new_grant_id(std::clamp<std::int64_t>(*expiry, 1, kNoExpiry), Secret::random())
             : GrantId();
  return Link{link.content, {}, {}, grant_secret(link.content, id, keys[0]), {}};
}

bool looks_like_grant(const Link& link) {
  return link.secret && link.seeders.empty() && link.trackers.empty() && link.members.empty();
}

bool is_grant(const Link& link, const Keyring& keys) {
  return link.secret && std::ranges::any_of(keys.secrets(), [&](const Secret& key) {
           return grant_secret(link.content, id_of_grant(*link.secret), key) == *link.secret;
         });
}

Error invalid_grant() {
  return refused_error(
      "the agent does not accept this link as a grant; create one with `p2p grant`, and again "
      "after a key rotation");
}

Error revoked_grant(const GrantId& id) {
  return refused_error("grant " + id.hex() +
                       " is revoked; create another with `p2p grant CONTENT --for TIME`");
}

Result<Link> link_in(const nlohmann::json& request) {
  return Link::parse(json_text(request, "link"));
}

Result<nlohmann::json> granted_request(const nlohmann::json& request, const Keyring& keys) {
  const auto link = link_in(request);
  if (!link || !is_grant(*link, keys)) return invalid_grant();
  nlohmann::json granted = {{"link", Link{link->content, {}, {}, {}, {}}.to_string()}};
  for (const char* key : kGrantedKeys)
    if (request.contains(key)) granted[key] = request.at(key);
  return granted;
}

}  // namespace p2p::agent
