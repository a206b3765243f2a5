// The settings, actions and statistics of a Swarm.
#pragma once

#include <cstdint>
#include <optional>
#include <variant>

#include "base/id.h"
#include "base/time.h"
#include "content/layout.h"
#include "peer/messages.h"

namespace p2p::peer {

using ConnectionId = std::uint64_t;  // the shell's name for a connection; never reused

// Peers that claim to have chunks and send nothing for this long count as having none.
inline constexpr Duration kSilentSourceTimeout = std::chrono::minutes(2);

struct SwarmConfig {
  // Limits the bytes that are requested and not yet written.
  std::uint64_t max_window_bytes = 48 * 1024 * 1024;
  // A hash or a reader follows the download, so early chunks go first where that costs little.
  bool prefers_order = false;
};

struct SendMessage {
  ConnectionId connection;
  Message message;
};
// Accept this chunk's data frames from this connection. Ends in on_chunk_verified or
// on_chunk_corrupt, or by DropChunk.
struct ReceiveChunk {
  ConnectionId connection;
  ChunkIndex chunk;
};
// Free what was received; what is still on its way for it is read and thrown away (and told by
// on_dropped_data: the last byte of it ends the request). Also comes, with no ReceiveChunk before
// it, for a Give that is turned down. Not for a Reject: with that the shell expects no more of the
// chunk.
struct DropChunk {
  ConnectionId connection;
  ChunkIndex chunk;
};
// Read the chunk and send all of it. Ends in on_chunk_sent, on_chunk_unreadable or on_send_stopped.
struct SendChunk {
  ConnectionId connection;
  ChunkIndex chunk;
};
// Stop as soon as possible; answered by on_send_stopped, or by on_chunk_sent where it was too late.
struct StopSending {
  ConnectionId connection;
  ChunkIndex chunk;
};
struct Disconnect {
  ConnectionId connection;
  Bye bye;           // sent first
  bool ban = false;  // this peer is not to be met again for this content
};
enum class Problem { kCorruptChunk, kSourceChanged, kUnreadable, kStuck };
// For the person: what went wrong with whom.
struct Report {
  ConnectionId connection;
  PeerId peer;
  Problem problem;
  ChunkIndex chunk;
};
// Every chunk that is wanted is verified. Once; not for a swarm that was made so.
struct Completed {};
// A source has sent more data: the neighbour to us, or with connection 0 this host to anybody. A
// source has every chunk, or reads the origin. At most one in a second.
struct SourceProgress {
  ConnectionId connection;
};
// This host is a source, and the neighbour is much faster than others. Once for each.
struct FoundFast {
  ConnectionId connection;
};
using SwarmAction = std::variant<SendMessage, ReceiveChunk, DropChunk, SendChunk, StopSending,
                                 Disconnect, Report, Completed, SourceProgress, FoundFast>;

// A SupplyRole says what a host can do for neighbours that wait for chunks. The default describes a
// host that has no manifest yet.
struct SupplyRole {
  // It is fetching every chunk, so its neighbours will find each of them here.
  bool relays = true;
  // Set for a source: how long it has been asked for data without sending any.
  std::optional<Duration> source_silence = {};
};

// See ExtraConnections. No chunks are requested on the last two.
enum class ConnectionUse : std::uint8_t { kFirst, kDialledExtra, kAcceptedExtra, kRetired };

// How a chunk that was held back is fetched: by its ranges, if it has any, or all of it.
enum class ReleaseAs { kPartial, kWhole };

// kHungry: far less comes in than once did, or few neighbours have, or will have, anything for us.
// kStarved: chunks are missing and nothing is asked of anybody, since nobody has them.
enum class Hunger { kFed, kHungry, kStarved };

struct SwarmStats {
  std::uint64_t received_bytes = 0;   // payload, duplicates and corrupt ones too
  std::uint64_t sent_bytes = 0;       // payload, as it leaves
  std::uint64_t duplicate_bytes = 0;  // received in vain
  std::uint32_t corrupt_chunks = 0;
  std::uint32_t misfit_chunks = 0;  // put together with what was known of them, in vain
  std::uint32_t neighbours = 0;
};

}  // namespace p2p::peer
