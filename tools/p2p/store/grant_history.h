// The grants that this user has created or revoked on this host. Agents store nothing for a grant
// until it is revoked, so nothing else can list them.
//
// Each is an empty file in the state folder, grants/GRANT-ID.CONTENT-ID.KEY-ID or
// grants/GRANT-ID.revoked. So there is no secret in it, no lock, and nothing to rewrite.
#pragma once

#include <map>
#include <optional>
#include <string>

#include "agent/grant.h"

namespace p2p::cli {

// Beyond this, the oldest are removed.
inline constexpr std::size_t kMaxRecordedGrants = 10'000;

struct RecordedGrant {
  std::optional<ContentId> content;  // none if it was created elsewhere
  std::string key_id;
  std::int64_t created = 0;  // Unix seconds
  bool is_revoked = false;
};
using GrantHistory = std::map<agent::GrantId, RecordedGrant>;

// These only warn of a failure: the grant or revocation holds all the same.
void record_grant(const agent::GrantId& id, const ContentId& content, const std::string& key_id);
void record_revocation(const agent::GrantId& id);

// Without the grants that have expired, unless they are revoked.
Result<GrantHistory> read_grant_history();

}  // namespace p2p::cli
