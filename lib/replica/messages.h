// The messages between a planner and its clients. docs/protocol.md specifies their encoding.
//
// - holder -> planner: Hello, Report for each stored request, Synced; then Report, Hello, Health,
//   Ping
// - planner -> holder: Order at any time; Pong for Synced and Ping
// - command -> planner: Submit at any time; Query, one at a time
// - planner -> command: for a Query, each Tally followed by its Locations, each HostRow followed by
// its RateLimits, Overview
#pragma once

#include <algorithm>
#include <cstdint>
#include <string>
#include <variant>

#include "base/time.h"
#include "replica/request.h"

namespace p2p::replica {

using SessionId = std::uint64_t;

inline constexpr std::size_t kMaxHostLabelBytes = 400;
inline constexpr std::size_t kMaxProblemBytes = 400;
inline constexpr std::size_t kMaxReasonBytes = 4096;
inline constexpr Duration kDefaultGrace = std::chrono::minutes(5);
inline constexpr Duration kMinGrace = std::chrono::seconds(1);
inline constexpr Duration kMaxGrace = std::chrono::hours(24 * 30);
// A store has space for 20,000 contents, and the host's own fetches need some of it.
inline constexpr std::uint32_t kMaxReplicasOfHost = 10'000;
// The limit that a message implies if it states none.
inline constexpr std::uint32_t kLegacyMaxReplicas = 800;

inline constexpr std::size_t kMaxOperators = 32;
using Operators = std::vector<SignerId>;  // sorted

// A host that has missed this many pings is down.
inline constexpr int kMissedPings = 3;
constexpr Duration ping_interval(Duration grace) {
  return std::min<Duration>(grace / 4, std::chrono::seconds(10));
}

struct HostLabel {
  std::string name, address, zone;
  std::string text() const { return name + " (" + address + ")"; }
  bool operator==(const HostLabel&) const = default;
};

// Only a kHolder gets new copies.
enum class Role : std::uint8_t {
  kHolder,
  kCache,     // an agent without replica space and replicas; it gets only purges
  kDraining,  // its copies move to other hosts
  kStopping,  // it exits once no copy on it is the last
};

struct Hello {
  PeerId host;                 // the same after a restart; clones may share it
  std::uint64_t instance = 0;  // random for each process
  HostLabel label = {};
  std::uint64_t space = 0;
  Duration grace = kDefaultGrace;  // its copies are replaced once it has been down for this long
  std::uint32_t known_hosts = 0;   // from the last Pong; tells a new planner how many to expect
  std::string version = {};
  Role role = Role::kHolder;
  Operators operators = {};
  std::uint32_t max_replicas = kLegacyMaxReplicas;
  bool operator==(const Hello&) const = default;
};

// In bytes per second; 0: none.
struct RateLimits {
  std::uint64_t up = 0, down = 0, peer_up = 0, peer_down = 0;
  bool operator==(const RateLimits&) const = default;
};

// The capacities include the host's present replicas, so they do not change as copies arrive.
struct Health {
  std::uint64_t free_bytes = UINT64_MAX;      // of its disk; UINT64_MAX: unknown
  std::uint64_t capacity = UINT64_MAX;        // bytes of replicas that its store and disk can take
  std::uint64_t roomy_capacity = UINT64_MAX;  // the same without using the disk reserve
  std::string problem = {};
  std::uint64_t pinned_bytes = 0;         // of replicas that a pin keeps too
  std::optional<RateLimits> limits = {};  // unset until the host has reported
  bool operator==(const Health&) const = default;
};

enum class CopyState : std::uint8_t {
  kNone,  // the host stores only the request
  kFetching,
  kComplete,
  kFailed,    // the host has no space, or its disk has failed
  kNoSource,  // no peer has delivered the data
};
constexpr bool has_failed(CopyState state) { return state >= CopyState::kFailed; }

// The request is on the holder's disk, unless its Health says otherwise.
struct Report {
  RequestPtr request;
  CopyState state = CopyState::kNone;
  std::string problem = {};  // for a purge: why the host still has the data
  bool has_expired = false;  // by the host's clock, and by the time that has passed on the host
  bool is_verified = false;  // the response to Order::verifies
};
struct Synced {};
struct Ping {};

// The copies that a draining or stopping host has yet to hand over.
struct Handover {
  std::uint32_t remaining = 0;
  std::uint32_t moving = 0;  // those of them that are being copied or verified elsewhere
  std::string reason = {};   // why one of the others does not move
};

struct Pong {
  std::uint32_t hosts = 0;
  std::uint64_t unix_ms = 0;
  Role role = Role::kHolder;  // the one that `handover` is for
  Handover handover = {};
};

enum class Verdict : std::uint8_t { kNone, kKeep, kRelease };

// The holder stores the request, and responds with a Report.
struct Order {
  RequestPtr request;
  Verdict verdict = Verdict::kNone;
  bool is_urgent = false;      // a command or a stopping host waits for the copy
  std::uint32_t complete = 0;  // copies elsewhere
  bool verifies = false;       // rehash the copy
};

struct Submit {
  RequestPtr request;
  bool is_awaited = false;
  std::string sender = {};      // its host name, for the log
  bool is_last_source = false;  // existing copies count only once they are rehashed
};

struct Query {
  enum class Kind : std::uint8_t {
    kById,
    kByText,  // the name, or a prefix of the id
    kPage,    // the active requests after `id`, with their Locations
  };
  Kind kind = Kind::kById;
  RequestId id = {};
  // With kPage and no extra, a planner may leave out the requests whose owner lacks this text.
  std::string text = {};
  enum class Extra : std::uint8_t {
    kNone,
    kOwners,  // also the other requests for the same content
    kHosts,   // a HostRow for each agent
    kRetire,  // retires the dead hosts named `text`, with a HostRow for each
  };
  Extra extra = Extra::kNone;
  std::string address = {};  // with kRetire: only the host at this address
  // With kRetire:
  struct Seal {
    std::int64_t unix_time;
    SignerId signer;
    Signature signature;
  };
  std::optional<Seal> seal = std::nullopt;
};

enum class Shortage : std::uint8_t {
  kNone,
  kPending,   // the missing copies are expected without anybody's help
  kNoSpace,   // too few hosts can store it
  kNoSource,  // no peer has the data
};

// The hosts that a request for all hosts leaves out, since they are down.
inline constexpr std::size_t kMaxNamedDownHosts = 50, kMaxDownLabelBytes = 64;
struct DownHosts {
  std::uint32_t count = 0;
  std::vector<HostLabel> named = {};  // the first by name
};

struct Tally {
  RequestPtr request;
  std::uint32_t wanted = 0, complete = 0, fetching = 0;
  std::uint32_t down = 0;       // complete copies on hosts that are down, within their grace time
  std::uint32_t witnesses = 0;  // live hosts that have this version on disk
  Shortage shortage = Shortage::kNone;
  std::string reason = {};
  std::optional<DownHosts> down_hosts = {};  // only for kById
};

struct Location {
  HostLabel host;
  CopyState state = CopyState::kNone;
  bool is_down = false;
  std::string problem = {};
};

struct HostRow {
  enum class State : std::uint8_t { kUp, kDraining, kStopping, kDown, kRetired };
  HostLabel host;
  std::string version = {};
  State state = State::kUp;
  std::uint64_t silent_seconds = 0, free_bytes = UINT64_MAX, space = 0, used = 0;
  std::uint32_t replicas = 0;
  std::string problem = {};
  bool enforces = false;  // it has a list of operators
  // That of its Health, less the pinned replicas, whose withdrawal would free nothing.
  std::uint64_t capacity = UINT64_MAX;
  std::uint32_t max_replicas = kLegacyMaxReplicas;
  // They follow as a message of their own, since this one has the most elements that are allowed.
  std::optional<RateLimits> limits = {};
};

struct Overview {
  std::uint32_t hosts = 0;  // holders that are up
  std::uint64_t space = 0, used = 0;
  std::uint64_t unix_ms = 0;
  bool is_settled = false;         // the hosts have had the time to report
  bool has_more = false;           // pages
  std::string state_problem = {};  // why its control state is not on disk
  // For kRetire: the host's reports on names that were removed, and those of running followers.
  std::uint32_t retired_followers = 0, running_followers = 0;
  Operators operators = {};  // its own, or else those of a host
  bool enforces = false;     // it has its own
  bool is_refused = false;   // a kRetire, for lack of an operator's signature
};

// A message's number is its position here, from 1.
using Message = std::variant<Hello, Report, Synced, Ping, Pong, Order, Submit, Query, Tally,
                             Location, Overview, Health, HostRow, RateLimits>;

// Texts that are too long are truncated.
Bytes encode(const Message& message);
// Nothing for a message that only a later version knows. Errors: kMalformed, kLimit.
Result<std::optional<Message>> decode(ByteView bytes);

}  // namespace p2p::replica
