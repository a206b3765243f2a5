#include "agent/revocation_list.h"

#include <algorithm>

#include "crypto/digest.h"

namespace p2p::agent {
namespace {

constexpr std::size_t kGrantIdBytes = sizeof(GrantId::bytes);
// An id outlasts its grant by this much, for hosts whose clocks are behind.
constexpr std::int64_t kRevocationMarginSeconds = std::int64_t{24} * 3600;

Secret revocation_key(const char* context, const Secret& cluster_key) {
  Hasher hasher = Hasher::derive(context);
  hasher.update(cluster_key.view());
  return key_of(hasher);
}

bool is_obsolete(const GrantId& id, std::int64_t now) {
  return id.has_expired(now - kRevocationMarginSeconds);
}

}  // namespace

RevocationList::RevocationList(const Secret& cluster_key, unsigned number)
    : secret_(revocation_key("p2p 1 revocation secret", cluster_key)),
      signer_(Signer::from_seed(revocation_key("p2p 1 revocation signer", cluster_key))),
      name_(NameKey::of(signer_.id(), std::to_string(number), secret_)) {}

bool RevocationList::has_space_for(const GrantId& id, std::int64_t now) const {
  const auto count = std::ranges::count_if(
      ids_, [&](const GrantId& each) { return each != id && !is_obsolete(each, now); });
  return ids_.contains(id) || static_cast<std::size_t>(count) < kMaxRevokedInList;
}

void RevocationList::add(const std::set<GrantId>& ids, std::int64_t now) {
  if (std::ranges::includes(ids_, ids)) return;
  ids_.insert(ids.begin(), ids.end());
  sign(now);
}

bool RevocationList::merge(ByteView encoded, std::int64_t now) {
  const auto record = SignedRecord::decode(encoded);
  const auto text = record && record->swarm() == swarm() && record->is_genuine()
                        ? record->read(secret_)
                        : std::nullopt;
  if (!text) return false;
  std::set<GrantId> theirs;
  for (ByteView rest = *text; rest.size() >= kGrantIdBytes; rest = rest.subspan(kGrantIdBytes)) {
    GrantId id;
    std::copy_n(rest.begin(), kGrantIdBytes, id.bytes.begin());
    theirs.insert(id);
  }
  const bool has_all = std::ranges::all_of(
      ids_, [&](const GrantId& id) { return theirs.contains(id) || id.has_expired(now); });
  const bool has_more = std::ranges::any_of(
      theirs, [&](const GrantId& id) { return !ids_.contains(id) && !id.has_expired(now); });
  std::erase_if(ids_, [&](const GrantId& id) { return is_obsolete(id, now); });
  ids_.merge(theirs);
  // Hosts would replace each other's full records for ever.
  const bool stands = has_all || text->size() + kGrantIdBytes > kMaxSaidBytes;
  if (stands && record->number > number_) {
    number_ = record->number;
    record_.assign(encoded.begin(), encoded.end());
  } else if (has_more || (!stands && record->number >= number_)) {
    number_ = std::max(number_, record->number);
    sign(now);
  }
  return has_all;
}

void RevocationList::sign(std::int64_t now) {
  std::erase_if(ids_, [&](const GrantId& id) { return is_obsolete(id, now); });
  Bytes text;
  for (const GrantId& id : ids_)
    if (text.size() + kGrantIdBytes <= kMaxSaidBytes)
      text.insert(text.end(), id.bytes.begin(), id.bytes.end());
  record_ = SignedRecord::sign(Appointment::make(signer_, signer_.id(), 1), signer_, name_,
                               ++number_, secret_, text)
                .encode();
}

}  // namespace p2p::agent
