// What peers and owners say to each other about who has a content. An owner is a tracker, a seeder
// that answers announces itself, or (later) a member of the hash table: all speak these messages
// over sealed message frames. docs/protocol.md specifies the encoding.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "base/bytes.h"
#include "base/endpoint.h"
#include "base/id.h"
#include "base/limits.h"
#include "base/result.h"
#include "base/time.h"
#include "base/zone.h"
#include "crypto/signed_record.h"

namespace p2p::tracker {

inline constexpr std::size_t kMaxAdvertised = 4;
inline constexpr std::size_t kMaxRefusalTextBytes = 200;
inline constexpr std::uint16_t kFullPermille = 1000;
inline constexpr std::uint8_t kFullPercent = 100;
// Intervals between announces, for owners and announcers alike. An owner cannot be made to name,
// nor a peer to keep, one outside these bounds.
inline constexpr Duration kMinInterval = std::chrono::seconds(5);
inline constexpr Duration kMaxInterval = std::chrono::hours(1);
// While somebody looks at a swarm, its owner asks peers to report on themselves, for so long from
// the last time it asked; they do once in an interval. A report has the chunks in columns, each a
// run of them: enough for a picture, and bounded whatever the content.
inline constexpr Duration kReportInterval = std::chrono::seconds(2);
// A report that follows the last of its peer sooner is ignored, and tells of no newer rates.
inline constexpr Duration kMinReportGap = std::chrono::seconds(1);
inline constexpr Duration kMaxWatchLease = std::chrono::minutes(1);
// The figures of an older report are not given to a Lookup.
inline constexpr Duration kMaxFigureAge = std::chrono::seconds(4);
inline constexpr std::size_t kFiguresInMessage = 32;
inline constexpr std::size_t kReportColumns = 64;
inline constexpr std::uint8_t kFullColumn = 255;
inline constexpr std::size_t kMaxReportNameBytes = 255;
// Of the followers of a name.
inline constexpr std::size_t kMaxFollowerReportBytes = 400;
inline constexpr std::size_t kMaxShownNameBytes = 64;
inline constexpr std::size_t kMaxShownWhyBytes = 100;
inline constexpr std::size_t kReportsInMessage = 4;
inline constexpr std::size_t kMaxReplicaFrameBytes = 1920;
inline constexpr std::uint64_t kMaxReportedBytes = std::uint64_t{kMaxChunks} * kMaxChunkBytes;
inline constexpr std::uint64_t kMaxReportedRate = std::uint64_t{1} << 40;
// The largest message, a Handout of kMaxPeersInMessage IPv6 peers, takes 1244 bytes.
inline constexpr std::size_t kMaxTrackerMessageBytes = 2048;

enum class Event : std::uint8_t { kNone = 0, kStarted = 1, kCompleted = 2, kStopped = 3 };

// The rollout of the newest release, as one follower sees it.
struct ShownRollout {
  std::uint8_t stage = 0, stages = 0;  // the open canary stage, from 1; 0: there is none
  std::uint32_t bake_seconds = 0;
  std::uint32_t bake_left = 0;  // on this host; 0 unless it is in the open stage
  bool has_failed = false;      // the release, not this host
  bool is_forked = false;
  std::string why = {};  // this host has failed, or is forked
  bool operator==(const ShownRollout&) const = default;
};

// Of a follower, for people who look at the tracker's page.
struct ShownFollower {
  std::string name;           // that it follows; printable ASCII
  std::uint64_t release = 0;  // that it has, or is to have
  std::uint8_t state = 0;     // tracker/follower_state.h; later versions may know others
  std::uint64_t runs = 0;     // the release that is current there
  std::string host = {};      // its host name, for `p2p drain HOST`; empty before version 0.3
  std::optional<ShownRollout> rollout = {};  // none before version 0.3
  bool operator==(const ShownFollower&) const = default;
};

// A host has a turn from just before its switch until it is healthy.
struct Turn {
  enum class State : std::uint8_t { kNone = 0, kWaiting = 1, kSwitching = 2, kFailed = 3 };
  // The `serial` of a follower that was shut down. Its turn ends with its lease.
  static constexpr std::uint32_t kStopped = UINT32_MAX;
  State state = State::kNone;
  std::uint64_t host = 0;  // stays the same when the follower restarts
  std::uint32_t release = 0;
  std::uint32_t serial = 0;  // identifies a request for a turn; 0: there is none
  bool operator==(const Turn&) const = default;
};

// The part of a report that is for the owner's RolloutBoard.
struct RolloutMark {
  Turn turn;
  std::uint64_t record = 0;  // the number of the signed record that the report is based on
  std::uint32_t release = 0;
  std::uint32_t progress = 0;  // orders the outcomes of `release`; 0: there is none yet
  bool operator==(const RolloutMark&) const = default;
};

struct RolloutStatus {
  std::uint32_t followers = 0;
  std::uint32_t serial = 0;            // of the asker's Turn, as the owner has it
  std::uint32_t taken = 0, ahead = 0;  // other hosts that have a turn, and that wait before it
  bool is_settled = false;             // all running followers have had the time to connect
  bool operator==(const RolloutStatus&) const = default;
};

// An owner's evidence that a report is current.
struct Lease {
  std::uint32_t age_ms = 0;  // since the report first arrived
  bool is_connected = true;
  bool operator==(const Lease&) const = default;
};

// What a follower of a name tells of itself, sealed for others who have the name's link.
struct FollowerReport {
  bool is_first = false;  // it is one of the hosts that get a release before the others
  Bytes sealed;
  // Only for an owner that is met under the cluster key.
  std::optional<ShownFollower> shown = {};
  std::optional<RolloutMark> mark = {};  // none before version 0.3
  bool operator==(const FollowerReport&) const = default;
};

// "I am in this swarm." Answered by a Handout or a Refusal; with kStopped not at all. The sender's
// identity is its key, proven by the handshake.
struct Announce {
  SwarmId swarm;
  Event event = Event::kNone;
  std::uint16_t port = 0;  // where the sender listens; 0: it does not, and is never handed out
  bool complete = false;   // it has every chunk
  std::uint16_t have_permille = 0;   // 0..1000
  std::uint8_t want = 0;             // how many peers it would like, at most kMaxPeersInMessage
  std::vector<Endpoint> advertised;  // believed only from those the owner trusts
  std::string zone;                  // base/zone.h; empty: none
  // It lacks chunks and has nobody to ask for them: whom it knows may all lack the same.
  bool starving = false;
  // From who follows a name, whose swarm this is: the last word that it knows
  // (crypto/signed_record.h), or an empty one.
  std::optional<Bytes> word = {};
  // Beside a word: how the follower stands. Nothing where it has nothing to tell.
  std::optional<FollowerReport> report = {};
  // The sender's listener as seen from its own network.
  std::optional<Endpoint> local = {};
  // Whether a peer has connected to the sender. It is left out beside a word.
  std::optional<bool> reachable = {};
  // Beside `reachable`: the sender's further listeners. They are believed as `advertised` is.
  std::vector<Endpoint> others = {};
  bool operator==(const Announce&) const = default;
};

// An incomplete peer announces full progress if it holds a part and wants no more.
constexpr bool is_finished_part(std::uint16_t have_permille, bool complete) {
  return !complete && have_permille == kFullPermille;
}

// "Who is in this swarm?" without joining it. Answered by a Handout.
struct Lookup {
  SwarmId swarm;
  std::uint8_t want = 0;
  // A person is looking: the owner asks the peers for reports, and sends Figures before the
  // Handout.
  bool watches = false;
  bool operator==(const Lookup&) const = default;
};

struct PeerRecord {
  Endpoint endpoint;
  bool complete = false;
  bool far = false;  // of another zone than the asker's, for a few of each zone to know
  // Of an answer to a Lookup, where the owner knows it: how much the peer had when it announced
  // last. 0..100, 100 exactly where it is complete; such a record is not far.
  std::optional<std::uint8_t> have_percent = {};
  // The endpoint is the local one of a peer behind the asker's NAT, and must not be passed on.
  bool local = false;
  bool operator==(const PeerRecord&) const = default;
};

// The answer to Announce and Lookup; also pushed as news, then with interval 0: keep the one you
// have.
struct Handout {
  SwarmId swarm;
  Duration interval{0};  // announce again after it; whole milliseconds, at most an hour
  std::vector<PeerRecord> peers;
  // To who follows a name: its last word, or an empty one where it knows that. Without peers, who
  // have nothing to give each other.
  std::optional<Bytes> word = {};
  // The owner is short of connections, and keeps the entry without one. The peer is to close this
  // one, and to connect again for its next announce. Only in response to an Announce with
  // `reachable`.
  bool disconnect = false;
  bool operator==(const Handout&) const = default;
};

// The owner will not keep the sender's announce.
struct Refusal {
  SwarmId swarm;
  std::string text;  // for the person: printable ASCII, so that it is safe on a terminal
  bool operator==(const Refusal&) const = default;
};

// An owner to a peer that is announced there: somebody looks, report for so long. Not answered but
// by Reports.
struct Watch {
  SwarmId swarm;
  Duration lease{0};  // whole milliseconds, at most kMaxWatchLease
  bool operator==(const Watch&) const = default;
};

// What a peer has, and how fast it is. Sent to an owner that asked for it, and to no other.
struct Report {
  SwarmId swarm;
  std::string
      name;  // of the content, any bytes; only for an owner that is trusted with it, or empty
  std::uint64_t bytes = 0;
  std::uint32_t chunks = 0, have_chunks = 0;
  std::uint64_t down_rate = 0, up_rate = 0;  // payload bytes a second
  // For each of column_count(chunks) columns the share of its chunks that the peer has, of
  // kFullColumn; that exactly where it has all.
  Bytes columns;
  // The Unix time at which the peer first had or wanted the content. Only beside a name; 0:
  // unknown.
  std::uint32_t added = 0;
  bool operator==(const Report&) const = default;
};

// "How do the followers of this name stand?" From one of them, or who reads about them. Answered by
// Reports. Only to who answers a word by a word.
struct ReportsRequest {
  SwarmId swarm;
  PeerId after;  // the last that is known; zeros at the start
  bool only_first = false;
  bool operator==(const ReportsRequest&) const = default;
};

// The next of them, in the order of their ids: fewer than kReportsInMessage are the last.
struct Reports {
  struct Entry {
    PeerId follower;
    Bytes sealed;
    Lease lease = {};  // sent only with `status`
    bool operator==(const Entry&) const = default;
  };
  SwarmId swarm;
  std::vector<Entry> reports;
  // None before version 0.3. These two have values only beside the uptime (tracker/name_table.h).
  std::optional<RolloutStatus> status = {};
  Bytes outcome = {};  // a sealed report, or empty
  bool operator==(const Reports&) const = default;
};

// A fragment of a replica stream (replica/stream.h), in either direction.
struct ReplicaFrame {
  SwarmId swarm;           // identifies the stream; the client draws it at random
  std::uint8_t acked = 0;  // frames with data that the sender has read since its last frame
  bool closes = false;
  Bytes data = {};
  bool operator==(const ReplicaFrame&) const = default;
};

// Asks an owner to connect to the sender. The message names no address: the owner dials the one
// that the connection came from. At most once on a connection.
struct ConnectBack {
  SwarmId swarm;           // random; its bytes are the psk of the owner's dial
  std::uint16_t port = 0;  // never 0
  bool operator==(const ConnectBack&) const = default;
};

struct ConnectBackResult {
  SwarmId swarm;
  Endpoint dialled;
  // The handshake succeeded. No reason is given for a failure, so that it is no port scan.
  bool reached = false;
  std::uint32_t clock = 0;  // the owner's, in seconds since 1970
  bool operator==(const ConnectBackResult&) const = default;
};

struct PeerFigures {
  enum class State : std::uint8_t { kFetching, kComplete, kPart };
  struct Rates {
    std::uint64_t down = 0, up = 0;  // those of its latest Report
    bool operator==(const Rates&) const = default;
  };
  Endpoint endpoint;
  std::uint32_t tag = 0;  // the start of its id, since hosts behind a NAT may share an endpoint
  State state = State::kFetching;
  std::uint8_t percent = 0;
  bool is_fresh = false;            // it has reported within kMaxFigureAge
  std::optional<Rates> rates = {};  // from its second report on
  bool operator==(const PeerFigures&) const = default;
};

// Some of the peers for a Lookup that watches. There is at least one such message.
struct Figures {
  SwarmId swarm;
  std::uint32_t unlisted = 0;  // the peers that are in none of these messages
  std::vector<PeerFigures> peers = {};
  bool operator==(const Figures&) const = default;
};

// Column i has the chunks from i * chunks / columns on, up to those of the next.
inline constexpr std::size_t column_count(std::uint32_t chunks) {
  return chunks < kReportColumns ? chunks : kReportColumns;
}

// A message's number is its place here, from 1.
using Message = std::variant<Announce, Lookup, Handout, Refusal, Watch, Report, ReportsRequest,
                             Reports, ReplicaFrame, ConnectBack, ConnectBackResult, Figures>;

// Canonical msgpack, an array whose first element is the message's number:
//
//   Announce  [1, swarm, event, port, complete, have_permille, want, [endpoint...],
//             zone, starving, [local], reachable, word,
//             [is_first, sealed, name, release, state, runs, host, [shown rollout]], [mark]]
//   Lookup    [2, swarm, want, watches]
//   Handout   [3, swarm, interval_ms,
//             [[endpoint, complete, far, local] or [endpoint, have_percent]...], disconnect, word]
//   Refusal   [4, swarm, text]
//   Watch     [5, swarm, lease_ms]
//   Report    [6, swarm, name, bytes, chunks, have_chunks, down_rate, up_rate, columns, added]
//   ReportsRequest  [7, swarm, after, only_first]
//   Reports   [8, swarm, [[follower, sealed]...], [[[lease]...], status..., outcome]]
//   ReplicaFrame  [9, stream, acked, closes, data]
//   ConnectBack   [10, token, port]
//   ConnectBackResult  [11, token, endpoint, reached, clock]
//   Figures   [12, swarm, unlisted, [[endpoint, tag, state, percent, fresh, down, up]...]]
//
// `[local]` and `reachable` are left out if there is none; `disconnect`, `watches` and a peer's
// `local` if false; `added` if 0. `word` is a binary, and left out where there is none. A swarm is
// a binary of 32 bytes. An endpoint is a binary of 6 or 18 bytes: the address in its shortest form
// (so never an IPv4 address mapped into IPv6), then the port, big-endian.
//
// encode trusts its argument. decode refuses whatever is not a message within its limits: unknown
// numbers, wrong types, missing elements, peers that nobody could dial, and any spelling that
// encode would not choose. Elements that a later version has put behind those of a message or of a
// peer with three are passed over; without them every message has one encoding.
//
// `head` is what the encoding is to stand behind, in one block of memory.
Bytes encode(const Message& message, Bytes head = {});
Result<Message> decode(ByteView bytes);

}  // namespace p2p::tracker
