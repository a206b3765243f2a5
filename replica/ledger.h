// The state of a planner: its hosts, its requests, and their copies as the hosts have reported
// them. All of it is in memory, and is rebuilt from reports.
#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>

#include "replica/footprint.h"
#include "replica/messages.h"
#include "replica/placement.h"

namespace p2p::replica {

struct Host {
  Hello hello;
  std::optional<SessionId> session = std::nullopt;
  Time heard = {};
  bool is_synced = false;  // it has reported all its requests in this session
  bool is_up = false;
  Footprint footprint = {};
  std::set<RequestId> requests = {};     // those that have a Copy for this host
  std::set<RequestId> unconfirmed = {};  // those of an earlier session that are not reported yet
  std::set<RequestId> excess = {};       // copies to move away, since its space has shrunk
  std::set<RequestId> outbox = {};       // Orders to send

  bool is_in_zone_of(const Request& request) const {
    return request.zone.empty() || request.zone == hello.label.zone;
  }
  bool is_eligible_for(const Request& request) const {
    return hello.space > 0 && is_in_zone_of(request);
  }
};

// A host's part in one request. Without data, the host is a witness: it only stores the request.
struct Copy {
  CopyState state = CopyState::kNone;
  Verdict verdict = Verdict::kNone;  // the last one in this session
  bool has_version = false;          // the host has reported the current request
  std::string problem = {};

  bool takes_space() const {
    return state == CopyState::kFetching || state == CopyState::kComplete;
  }
};

struct Entry {
  RequestPtr request;
  std::map<HostNumber, Copy> copies = {};
  // Nothing is ordered before this time, since hosts with copies may not have reported yet.
  Time hold_until = Time::min();
  bool is_new = false;     // submitted here, and not yet complete
  bool is_urgent = false;  // the same, and a command waits for it
  std::uint32_t complete = 0;
  std::string last_lost = {};  // the host with a complete copy whose grace time ended last
};

struct Ledger {
  std::map<HostNumber, Host> hosts;
  std::map<RequestId, Entry> entries;
};

}  // namespace p2p::replica
