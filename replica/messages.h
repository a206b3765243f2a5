// The messages between a planner and its clients. docs/protocol.md specifies their encoding.
//
//   holder -> planner     Hello, Report for each stored request, Synced; then Report, Hello, Ping
//   planner -> holder     Order at any time; Pong for Synced and Ping
//   command -> planner    Submit at any time; Query, one at a time
//   planner -> command    for a Query: each Tally followed by its Locations, then Overview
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
// A store has room for 1,000 contents, and the host's own fetches need some of it.
inline constexpr std::size_t kMaxReplicasOfHost = 800;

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

struct Hello {
  PeerId host;                 // the same after a restart; clones may share it
  std::uint64_t instance = 0;  // random for each process
  HostLabel label = {};
  std::uint64_t space = 0;
  Duration grace = kDefaultGrace;  // its copies are replaced once it has been down for this long
  std::uint32_t known_hosts = 0;   // from the last Pong; tells a new planner how many to expect
  bool operator==(const Hello&) const = default;
};

enum class CopyState : std::uint8_t {
  kNone,  // the host stores only the request
  kFetching,
  kComplete,
  kFailed,    // the host has no room, or its disk has failed
  kNoSource,  // no peer has delivered the data
};
constexpr bool has_failed(CopyState state) { return state >= CopyState::kFailed; }

// The request is on the holder's disk.
struct Report {
  RequestPtr request;
  CopyState state = CopyState::kNone;
  std::string problem = {};
};
struct Synced {};
struct Ping {};
struct Pong {
  std::uint32_t hosts = 0;
};

enum class Verdict : std::uint8_t { kNone, kKeep, kRelease };

// The holder stores the request, and responds with a Report.
struct Order {
  RequestPtr request;
  Verdict verdict = Verdict::kNone;
  bool is_urgent = false;      // a command waits for the copy
  std::uint32_t complete = 0;  // copies elsewhere
};

struct Submit {
  RequestPtr request;
  bool is_awaited = false;
};

struct Query {
  enum class Kind : std::uint8_t {
    kById,
    kByText,  // the name, or a prefix of the id
    kPage,    // the active requests after `id`, with their Locations
  };
  Kind kind = Kind::kById;
  RequestId id = {};
  std::string text = {};
};

enum class Shortage : std::uint8_t {
  kNone,
  kPending,   // the missing copies are expected without anybody's help
  kNoRoom,    // too few hosts can store it
  kNoSource,  // no peer has the data
};

struct Tally {
  RequestPtr request;
  std::uint32_t wanted = 0, complete = 0, fetching = 0;
  std::uint32_t down = 0;       // complete copies on hosts that are down, within their grace time
  std::uint32_t witnesses = 0;  // live hosts that have this version on disk
  Shortage shortage = Shortage::kNone;
  std::string reason = {};
};

struct Location {
  HostLabel host;
  CopyState state = CopyState::kNone;
  bool is_down = false;
  std::string problem = {};
};

struct Overview {
  std::uint32_t hosts = 0;  // that are up
  std::uint64_t space = 0, used = 0;
  std::uint64_t unix_ms = 0;
  bool is_settled = false;  // the hosts have had the time to report
  bool has_more = false;    // pages
};

// A message's number is its position here, from 1.
using Message = std::variant<Hello, Report, Synced, Ping, Pong, Order, Submit, Query, Tally,
                             Location, Overview>;

// Texts that are too long are truncated.
Bytes encode(const Message& message);
// Nothing for a message that only a later version knows. Errors: kMalformed, kLimit.
Result<std::optional<Message>> decode(ByteView bytes);

}  // namespace p2p::replica
