#include "content/invite.h"

#include "content/pasted_link.h"
#include "crypto/invite_key.h"

namespace p2p {
namespace {

// The rest is written as in a link.
constexpr std::string_view kInviteScheme = "p2p-invite://", kExpiringScheme = "p2p-invite://v2/";

Secret with_last_bytes(const Secret& key, const Secret& source) {
  Bytes bytes(source.view().begin(), source.view().end());
  std::copy_n(key.view().begin(), kInviteKeyBytes, bytes.begin());
  return *Secret::from_bytes(bytes);
}

// A checksum of the link takes the place of the key's zeros. It leaves out the alternatives, which
// stand where a link has its seeders, so that earlier versions ignore them.
Link link_of_invite(const Invite& invite) {
  Link link{invite.operator_id, invite.trackers, {}, invite.key, {}};
  if (invite.expires)
    link.secret = with_last_bytes(
        invite.key, derive_key("p2p 1 invite checksum", {bytes_of(link.to_string())}));
  link.seeders = invite.alternatives;
  return link;
}

}  // namespace

Result<Invite> Invite::parse(std::string_view text) {
  const Error invalid{ErrorCode::kMalformed,
                      "this is not a whole invite, or it has a typing error; `p2p init` on the "
                      "first host prints one"};
  const std::size_t start = text.find(kInviteScheme);
  if (start == text.npos) return invalid;
  const bool expires = text.substr(start).starts_with(kExpiringScheme);
  text.remove_prefix(start + (expires ? kExpiringScheme : kInviteScheme).size());
  const auto link = parse_pasted_link("p2p://" + std::string(text));
  if (!link || !link->secret || link->trackers.empty() || text.find(kInviteScheme) != text.npos)
    return invalid;
  Invite invite{link->content, link->trackers, *link->secret, expires, link->seeders};
  if (expires) invite.key = with_last_bytes(invite.key, Secret());
  if (link_of_invite(invite).secret != link->secret) return invalid;
  return invite;
}

std::string Invite::to_string() const {
  return std::string(expires ? kExpiringScheme : kInviteScheme) +
         link_of_invite(*this).to_string().substr(std::string_view("p2p://").size());
}

void Invite::expire_at(std::int64_t time) {
  std::array<std::uint8_t, kInviteIdBytes> id{};
  put_u32(id.data(), static_cast<std::uint32_t>(std::min<std::int64_t>(time, UINT32_MAX)));
  put_u64(id.data() + 4, random_seed());
  key = invite_key(key, id);
  expires = true;
}

bool Invite::is_for(const Secret& cluster_key) const {
  return key == (expires ? invite_key(cluster_key, key.view()) : cluster_key);
}

}  // namespace p2p
