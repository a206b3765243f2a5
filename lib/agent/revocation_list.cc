#include "agent/revocation_list.h"

#include <algorithm>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"
#include "base/hex_id.h"
#include "crypto/digest.h"

namespace p2p::agent {
namespace {

constexpr std::size_t kGrantIdBytes = sizeof(GrantId::bytes);
// An id outlasts its grant by this much, for hosts whose clocks are behind.
constexpr std::int64_t kRevocationMarginSeconds = std::int64_t{24} * 3600;

bool is_obsolete(const GrantId& id, std::int64_t now) {
  return id.has_expired(now - kRevocationMarginSeconds);
}

// The first line. It ends in a grant id, so that version 0.3 takes it for an entry of an unknown
// list.
constexpr std::string_view kChecksumMark = "blake3:";
std::string checksum_line(std::string_view entries) {
  return absl::StrCat(std::string(kChecksumMark), chunk_digest(bytes_of(entries)).hex(), " ",
                      id_of_grant(Secret()).hex(), "\n");
}

}  // namespace

std::string encode_revoked(const RevokedIds& lists) {
  std::string entries;
  for (const auto& [swarm, ids] : lists)
    for (const GrantId& id : ids) absl::StrAppend(&entries, swarm.hex(), " ", id.hex(), "\n");
  return checksum_line(entries) + entries;
}

Status decode_revoked(std::string_view text, RevokedIds& lists) {
  bool is_intact = text.ends_with('\n');
  // Version 0.3 wrote no checksum.
  if (text.starts_with(kChecksumMark)) {
    const std::string_view first = text.substr(0, text.find('\n') + 1);
    text.remove_prefix(first.size());
    is_intact &= first == checksum_line(text);
  }
  for (const absl::string_view line : absl::StrSplit(std::string(text), '\n', absl::SkipEmpty())) {
    const std::pair<std::string, std::string> words = absl::StrSplit(line, absl::MaxSplits(' ', 1));
    const auto swarm = id_of_hex<SwarmId>(words.first);
    const auto id = GrantId::parse(words.second);
    if (swarm && id) lists[*swarm].insert(*id);
    is_intact &= swarm && id;
  }
  if (is_intact) return {};
  return malformed_error("revoked grants may be missing from it");
}

RevocationList::RevocationList(const Secret& cluster_key, unsigned number)
    : secret_(derive_key("p2p 1 revocation secret", {cluster_key.view()})),
      signer_(Signer::from_seed(derive_key("p2p 1 revocation signer", {cluster_key.view()}))),
      name_(NameKey::of(signer_.id(), std::to_string(number), secret_)) {}

bool RevocationList::has_space_for(const GrantId& id, std::int64_t now) const {
  const auto count = std::ranges::count_if(
      ids_, [&](const GrantId& each) { return each != id && !is_obsolete(each, now); });
  return ids_.contains(id) || static_cast<std::size_t>(count) < kMaxRevokedInList;
}

bool RevocationList::may_have_dropped(const GrantId& id, std::int64_t now) const {
  return is_obsolete(id, now) && ids_.size() >= kMaxRevokedInList;
}

void RevocationList::drop_obsolete(std::int64_t now) {
  for (auto id = ids_.begin(); id != ids_.end() && ids_.size() > kMaxRevokedInList;)
    id = is_obsolete(*id, now) ? ids_.erase(id) : std::next(id);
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
  ids_.merge(theirs);
  drop_obsolete(now);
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
  drop_obsolete(now);
  Bytes text;
  for (const GrantId& id : ids_)
    if (text.size() + kGrantIdBytes <= kMaxSaidBytes)
      text.insert(text.end(), id.bytes.begin(), id.bytes.end());
  record_ = SignedRecord::sign(Appointment::make(signer_, signer_.id(), 1), signer_, name_,
                               ++number_, secret_, text)
                .encode();
}

}  // namespace p2p::agent
