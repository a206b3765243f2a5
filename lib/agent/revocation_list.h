// RevocationList: one share of the grants that are revoked under one cluster key. It is the signed
// record of a name that every holder of the key may publish. Ids are only added, so concurrent
// lists are merged. Expired ones stay until their space is needed, since they must not be renewed.
// No I/O and no clock.
//
// After add() or merge(), announce record() if it has changed.
#pragma once

#include <map>
#include <set>
#include <string>
#include <string_view>

#include "agent/grant.h"
#include "crypto/signed_record.h"

namespace p2p::agent {

inline constexpr unsigned kRevocationLists = 8;
// A record has space for 20 more, which other hosts may add at the same time.
inline constexpr std::size_t kMaxRevokedInList = 100;

class RevocationList {
 public:
  static unsigned number_for(const GrantId& id) { return id.bytes.back() % kRevocationLists; }

  RevocationList(const Secret& cluster_key, unsigned number);

  SwarmId swarm() const { return name_.swarm(); }
  const std::set<GrantId>& ids() const { return ids_; }
  // Empty while there is nothing to announce.
  const Bytes& record() const { return record_; }

  bool has_space_for(const GrantId& id, std::int64_t now) const;
  // The id may have been removed to make space for others.
  bool may_have_dropped(const GrantId& id, std::int64_t now) const;
  void add(const std::set<GrantId>& ids, std::int64_t now);
  // Takes an owner's record. Returns whether that has all ids of this list.
  bool merge(ByteView encoded, std::int64_t now);

 private:
  void drop_obsolete(std::int64_t now);
  void sign(std::int64_t now);

  Secret secret_;
  Signer signer_;
  NameKey name_;
  std::set<GrantId> ids_;
  std::uint64_t number_ = 0;
  Bytes record_;
};

// The file `revoked` of an agent's store: the ids of each list, by its swarm.
using RevokedIds = std::map<SwarmId, std::set<GrantId>>;
std::string encode_revoked(const RevokedIds& lists);
// Adds the valid lines to `lists`, also if it fails. kMalformed if any may be missing.
Status decode_revoked(std::string_view text, RevokedIds& lists);

}  // namespace p2p::agent
