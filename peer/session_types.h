// The settings and actions of a Session.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <variant>

#include "peer/manifest_fetch.h"
#include "peer/origin_turn.h"
#include "peer/outline_fetch.h"
#include "peer/repeats_exchange.h"

namespace p2p::peer {

struct SessionConfig {
  ContentId content;
  std::uint16_t listen_port = 0;  // 0: this host does not listen
  std::string zone = {};
  SwarmConfig schedule = {};
  // Set only for a blob: whether this host can read it from its origin.
  std::optional<bool> may_read_origin = std::nullopt;
  std::uint64_t edition = 0;  // see Join
  // False: the writer passes each chunk on, which then leaves the chunks of set_reading().
  bool keeps_chunks = true;
  bool may_ramp = false;                    // see DialRamp
  std::uint64_t memory_bytes = UINT64_MAX;  // limits the manifest
  std::vector<Endpoint> addresses = {};     // at which this host listens, the best first
};

// The limits for one peer apply to each connection, so they rule out extra connections.
struct ExtraConnectionLimits {
  bool may_dial = true, may_accept = true;
  unsigned threads = 1;
};

// kLast ends a chunk, whose verdict follows. kDropped was thrown away, as a DropChunk has asked.
enum class DataKind { kPart, kLast, kDropped };
// For kMisfit, see Swarm::on_chunk_misfit().
enum class Verdict { kVerified, kMisfit, kUnstored };
// For kUnreadable, see Swarm::on_chunk_unreadable().
enum class SendResult { kSent, kStopped, kUnreadable };
// kBusy: the peer has responded to a dial that it takes no more connections now.
// kReset: TCP had connected, and the connection has ended without a reason.
enum class CloseCause { kLost, kBusy, kReset };

// Connect and shake hands. The driver passes it to on_dialling() at once.
struct Dial {
  Endpoint endpoint;
  // Set for an extra connection, which uses the same secret as this one.
  std::optional<ConnectionId> first = {};
  bool is_path = false;  // the extra connection is PathSearch's
};
// Close without a Bye.
struct Close {
  ConnectionId connection;
};
// Chunks may follow on this connection.
struct Joined {
  ConnectionId connection;
};
// Respond to a neighbour's request, which needs the content's bytes.
struct Serve {
  ConnectionId connection;
  std::variant<ManifestRequest, OutlineRequest, DetailRequest, PrefixProbe> request;
};

// After a Disconnect or a Close, the session ignores the messages of that connection.
using SessionAction =
    std::variant<SendMessage, ReceiveChunk, DropChunk, SendChunk, StopSending, Dial, Joined, Serve,
                 Disconnect, Close, Report, Completed, ManifestDone, ManifestTooLarge, StartReading,
                 StopReading, FindRepeats, RepeatsReceived, OutlineDone, DetailDone, DetailsDone,
                 ProbeDone>;

// What a host tells the owners of a swarm.
struct Standing {
  static constexpr std::uint16_t kDone = 1000;

  std::uint16_t permille = 0;  // of all chunks; kDone also once a wanted part is here
  bool is_complete = false;
  std::size_t wanted_peers = 0;
  bool is_starving = false;
  bool is_reachable = false;
};

}  // namespace p2p::peer
