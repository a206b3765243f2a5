// The state of a planner: its hosts, its requests, and their copies as the hosts have reported
// them. Only the requests are saved; the rest is rebuilt from reports.
#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "replica/messages.h"
#include "replica/placement.h"

namespace p2p::replica {

struct Host {
  Hello hello;
  Health health = {};
  std::optional<SessionId> session = std::nullopt;
  Time heard = {};
  Time probed = kNever;    // since then, a stopping host waits for a sign of life from it
  bool is_synced = false;  // it has reported all its requests in this session
  bool is_up = false;
  bool has_left = false;  // it has ended its session while running, so its copies are not lost
  Footprint footprint = {};
  std::set<RequestId> requests = {};     // those that have a Copy for this host
  std::set<RequestId> unconfirmed = {};  // those, and all purges, until this session reports them
  std::set<RequestId> excess = {};       // copies to move away, since its space has shrunk
  std::set<RequestId> outbox = {};       // Orders to send

  // It is up, and not about to exit.
  bool stays() const { return is_up && hello.role != Role::kStopping; }
  bool is_in_zone_of(const Request& request) const {
    return request.zone.empty() || request.zone == hello.label.zone;
  }
  bool is_eligible_for(const Request& request) const {
    return hello.space > 0 && is_in_zone_of(request);
  }
};

// A host's part in one request. Without data, the host is a witness: it only stores the request.
struct Copy {
  enum class Check { kNone, kOrdered, kPassed };

  CopyState state = CopyState::kNone;
  Verdict verdict = Verdict::kNone;  // the last one in this session
  bool has_version = false;          // the host has reported the current request
  bool has_expired = false;
  bool was_contested = false;  // the host has reported a later version, which was refused
  Check check = Check::kNone;
  Time fetch_began = Time::min();  // of the latest fetch that this planner has seen
  std::string problem = {};

  bool takes_space() const {
    return state == CopyState::kFetching || state == CopyState::kComplete;
  }
  // A complete copy is either kept or released; any other copy is neither.
  bool is_kept() const { return state == CopyState::kComplete && verdict != Verdict::kRelease; }
  bool is_released() const { return state == CopyState::kComplete && verdict == Verdict::kRelease; }
};

struct Entry {
  RequestPtr request;
  std::map<HostNumber, Copy> copies = {};
  // Nothing is ordered before this time, since hosts with copies may not have reported yet. The
  // second applies to a last copy, and to the copies of a draining host.
  Time hold_until = Time::min(), short_hold_until = Time::min();
  Time wake_at = kNever;
  bool is_new = false;      // submitted here, and not yet complete
  bool is_urgent = false;   // the same, and a command waits for it
  bool is_rescued = false;  // its only copies are on stopping hosts
  std::uint32_t complete = 0;
  std::string last_lost = {};  // the host with a complete copy whose grace time ended last
};

struct Ledger {
  std::map<HostNumber, Host> hosts;
  std::map<RequestId, Entry> entries;
};

// Counting the copies of a request, and explaining a shortage.

// A request that lacks hosts waits this long for one that has gone down.
inline constexpr Duration kRestartTime = std::chrono::seconds(30);

// Even with one copy left, repair waits this long for a host to restart or reconnect.
inline constexpr Duration kQuickRestart = std::chrono::seconds(5);

// The complete copies of a request that are not released, in any zone.
struct Survivors {
  std::uint32_t staying = 0, stopping = 0, down = 0;

  Survivors(const Ledger& ledger, const Entry& entry);
  // When the copy of a stopping or down host is replaced: the fewer are left, the sooner.
  Time replaced_at(const Request& request, const Host& host, Time now) const;
};

// Leaves `shortage` and `reason` unset.
Tally count_copies(const Ledger& ledger, const Entry& entry);
// No host has a complete copy, and several have searched for the data in vain.
bool lacks_source(const Ledger& ledger, const Entry& entry);
// The entry must be planned.
Tally explain_copies(const Ledger& ledger, const Entry& entry, Time now);
// Why the copy of a draining host has not been replaced.
std::string explain_unmoved(const Ledger& ledger, const Entry& entry, Time now);
HostRow row_of(const Ledger& ledger, HostNumber number, Time now);
std::vector<Location> locations_of(const Ledger& ledger, const Entry& entry);

}  // namespace p2p::replica
