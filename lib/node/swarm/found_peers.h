// Converts an owner's list for a peer::Session, since tracker/ and peer/ do not know each other.
#pragma once

#include <vector>

#include "peer/dialler.h"
#include "peer/session_types.h"
#include "tracker/messages.h"

namespace p2p::node {

static_assert(peer::Standing::kDone == tracker::kFullPermille);

inline std::vector<peer::FoundPeer> found_peers(const std::vector<tracker::PeerRecord>& records) {
  std::vector<peer::FoundPeer> found;
  found.reserve(records.size());
  for (const tracker::PeerRecord& record : records) {
    const peer::Scope outside = record.far ? peer::Scope::kFar : peer::Scope::kNear;
    found.push_back(
        {record.endpoint, record.local ? peer::Scope::kLocal : outside, record.complete});
  }
  return found;
}

}  // namespace p2p::node
