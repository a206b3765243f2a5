// What peers of one swarm say to each other, over sealed message frames. Chunk bytes travel in data
// frames beside them and never enter these objects. docs/protocol.md specifies the encoding.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "base/bytes.h"
#include "base/endpoint.h"
#include "base/id.h"
#include "base/result.h"
#include "base/zone.h"
#include "content/bitfield.h"
#include "content/byte_runs.h"
#include "content/chunk_proofs.h"
#include "content/layout.h"
#include "content/outline.h"
#include "content/partial_chunk.h"
#include "content/prefix.h"
#include "content/repeats.h"

namespace p2p::peer {

inline constexpr std::uint32_t kProtocolVersion = 1;
inline constexpr std::size_t kMaxManifestPartBytes = 256 * 1024;
inline constexpr std::size_t kMaxChunksInHave = 4096;
inline constexpr std::size_t kMaxAddressesInJoin = 4;
inline constexpr std::size_t kMaxByeTextBytes = 200;
inline constexpr std::size_t kMaxOutlinePartBytes = 256 * 1024;
inline constexpr std::size_t kMaxGroupsInDetail = 64;
inline constexpr std::size_t kMaxDetailBytes =
    kMaxGroupsInDetail * kMaxSegmentsInGroup * kSegmentRecordBytes;
// Details that one side may have asked of the other and not got; more is a violation.
inline constexpr std::size_t kMaxQueuedDetails = 8;
inline constexpr std::size_t kMaxRangesInPartial = 4096;  // and so many chunks
// Of all that a side has told to another; more is a violation.
inline constexpr std::size_t kMaxRangesTold = 262'144;
static_assert(kMaxRanges < kMaxRangesTold);
inline constexpr std::size_t kMaxSpansInMessage = 4096;  // of prefixes
inline constexpr std::size_t kMaxProbedPrefixes = 8;
// Requests one side may have unanswered with the other; more is a violation.
inline constexpr std::size_t kMaxQueuedRequests = 256;

// Stands for a chunk of the sender's choice in Request, Cancel and Reject.
inline constexpr ChunkIndex kAnyChunk = 0xffffffff;

// The first message of each side.
struct Join {
  std::uint32_t version = kProtocolVersion;
  SwarmId swarm;
  std::uint16_t port = 0;  // where the sender listens; 0: it does not
  std::string zone;        // base/zone.h; empty: none
  // The sender dialled a local address: both sides are behind one NAT.
  bool local = false;
  // The edition is a hash of the times of an S3 blob's objects, or 0 if unknown. Peers with
  // different editions do not join.
  std::uint64_t edition = 0;
  // The dialler is a neighbour already; see ExtraConnections.
  bool extra = false;
  // The sender lists its listening addresses here, if it has several; see PathSearch.
  std::vector<Endpoint> addresses = {};
  bool operator==(const Join&) const = default;
};

// The manifest, from anyone who has it; it is checked whole, against the content id.
struct ManifestRequest {
  std::uint32_t offset = 0;
  bool operator==(const ManifestRequest&) const = default;
};
struct ManifestPart {
  std::uint32_t total_bytes = 0;
  std::uint32_t offset = 0;
  Bytes data;  // empty when the sender has no manifest; total_bytes is 0 then
  bool operator==(const ManifestPart&) const = default;
};

// "I have the manifest, and these chunks of it": once from each side, as soon as it has the
// manifest. No chunk message goes to a side that has not sent it.
struct Chunks {
  Bitfield have;
  bool operator==(const Chunks&) const = default;
};
// More chunks since then, all verified; with none it is a keep-alive, or tells a changed load.
struct Have {
  std::vector<ChunkIndex> chunks;
  // Requests of others than the receiver that wait at the sender or are being served.
  std::uint32_t load = 0;
  bool operator==(const Have&) const = default;
};
// Chunks that the sender cannot give any more.
struct Lost {
  std::vector<ChunkIndex> chunks;
  bool operator==(const Lost&) const = default;
};

// Every Request ends in the whole chunk or one Reject. A request for kAnyChunk leaves the choice to
// the other side, which names it by a Give before its data (or Reject{kAnyChunk} when it has
// nothing the asker lacks). A chunk is not requested again before its answer, also when it was
// cancelled; and none by name while a request for kAnyChunk is unanswered, for it might cross with
// a Give of the same chunk.
struct Request {
  ChunkIndex chunk = kAnyChunk;
  bool operator==(const Request&) const = default;
};
struct Give {
  ChunkIndex chunk = 0;
  std::uint32_t load = 0;  // as in Have
  bool operator==(const Give&) const = default;
};
// Answered by Reject{kCancelled}, unless the whole chunk was already sent.
struct Cancel {
  ChunkIndex chunk = kAnyChunk;
  bool operator==(const Cancel&) const = default;
};
enum class RejectReason : std::uint8_t {
  kCancelled = 1,
  kNotHere = 2,
  kBusy = 3,
  kSourceChanged = 4
};
struct Reject {
  ChunkIndex chunk = kAnyChunk;
  RejectReason reason = RejectReason::kNotHere;
  bool operator==(const Reject&) const = default;
};

// Peers the sender is connected to.
struct Peers {
  std::vector<Endpoint> endpoints;
  // The sender is a source, and has found these and the receiver to be faster than others.
  bool are_fast = false;
  bool operator==(const Peers&) const = default;
};

enum class ByeReason : std::uint8_t {
  kStopping = 1,
  kFull = 2,       // try the peers named just before
  kDuplicate = 3,  // there is a connection between the two already
  kSelf = 4,       // both ends are the same peer
  kNotServed = 5,  // no such swarm here, or not with this secret
  kBanned = 6,     // for a bad chunk
  kViolation = 7,  // of the protocol; the text says which
  kTimeout = 8,
  kBothComplete = 9,  // neither can do anything for the other
  kVersion = 10,
};
struct Bye {
  ByeReason reason = ByeReason::kStopping;
  std::string text;
  // With kFull, from a sender that is a source or is fed by one: for how long that source has sent
  // nothing.
  std::optional<std::uint32_t> source_silence_ms = {};
  bool operator==(const Bye&) const = default;
};

// The outline of the content (content/outline.h), asked for like the manifest by who has an older
// version. Nobody need have one, and nothing in it is believed.
struct OutlineRequest {
  std::uint32_t offset = 0;
  ByteRuns ranges = {};  // none: the whole content, which the response may cover in any case
  bool operator==(const OutlineRequest&) const = default;
};
struct OutlinePart {
  std::uint32_t total_bytes = 0;
  std::uint32_t offset = 0;
  Bytes data;  // empty when the sender has no outline; total_bytes is 0 then
  bool operator==(const OutlinePart&) const = default;
};
// The segments of consecutive groups of it.
struct DetailRequest {
  std::uint32_t first = 0;
  std::uint32_t count = 1;
  std::uint64_t scope = 0;  // of the outline
  bool operator==(const DetailRequest&) const = default;
};
struct DetailPart {
  std::uint32_t first = 0;
  std::uint32_t count = 1;
  Bytes data;  // empty when the sender has not got them
  bool operator==(const DetailPart&) const = default;
};
// "Of these chunks I lack these ranges only": whenever the receiver sends one of them from now on,
// it sends no other bytes. A chunk without ranges is wanted whole again. None of them may be asked
// for, or may be given for a request for any chunk, while this is on its way.
struct Partial {
  std::vector<PartialChunk> chunks;
  bool operator==(const Partial&) const = default;
};

// The next two are said only in the swarm of a blob: a file that is known by its SHA-256 before any
// peer has it, and read from its origin by one of them (content/blob.h).

// "This peer has all of the file, or reads it from its origin": from the peer itself, again and
// again with a higher beat, and passed on once by everybody else. Who hears it from the peer itself
// asks it for any chunk, and gets each as it comes. With kNoSource it does so no more, and nobody
// passes that on. `age_ms`: since the peer said so, so that what it said does not outlive it on its
// way.
inline constexpr std::uint32_t kNoSource = 0;
struct Source {
  PeerId peer;
  std::uint32_t beat = kNoSource;
  std::uint32_t age_ms = 0;
  bool operator==(const Source&) const = default;
};
// Who vouches for the chunk whose data follow: the peer that read it from the origin.
struct Proof {
  ChunkIndex chunk = 0;
  ChunkProof proof;
  bool operator==(const Proof&) const = default;
};

// "I want these chunks only", whether it has them or not: from who fetches a part of the content,
// after both sides have sent Chunks. The last word counts.
struct Wanted {
  Bitfield chunks;
  bool operator==(const Wanted&) const = default;
};

// Lower values are served first.
enum class Priority : std::uint8_t { kBlocked = 0, kNormal = 1, kBackground = 2 };
// The priority of the sender's requests from now on; kNormal before the first. May be ignored.
struct Urgency {
  Priority priority = Priority::kNormal;
  bool operator==(const Urgency&) const = default;
};

// The next three are sent after both sides' Chunks.

// Asks for the list of identical files (content/repeats.h).
struct RepeatsRequest {
  bool operator==(const RepeatsRequest&) const = default;
};
struct Repeats {
  bool is_known = false;  // false: the sender has no list yet, and there are no runs
  RepeatList runs;
  bool operator==(const Repeats&) const = default;
};
// The receiver is not to choose the `held` chunks for a request for any chunk, until they are
// `released`. Unlike chunks that Wanted leaves out, the sender still needs them.
struct Hold {
  std::vector<ChunkIndex> held, released;
  bool operator==(const Hold&) const = default;
};

// The next two are for OriginLeases.

// The sender offers to read a range of the blob from its origin. It may get no response.
struct LeaseRequest {
  bool operator==(const LeaseRequest&) const = default;
};

// The receiver is to read these chunks from the origin. An empty range revokes its lease.
struct Lease {
  ChunkIndex first = 0, end = 0;
  bool empty() const { return first >= end; }
  bool operator==(const Lease&) const = default;
};

// A source sent data this long ago, and the sender is that source or will get all of its chunks.
// See SupplyWatch.
struct Heartbeat {
  std::uint32_t age_ms = 0;
  // A source had room on its uplink this long ago.
  std::optional<std::uint32_t> room_age_ms = {};
  bool operator==(const Heartbeat&) const = default;
};

// The receiver may encode each of these chunks against its prefix, the next time that it sends the
// chunk. An empty list withdraws all offers.
struct Prefixes {
  std::vector<PrefixOffer> offers;
  bool operator==(const Prefixes&) const = default;
};
// Asks whether prefixes like these save so much that the sender needs no details.
struct PrefixProbe {
  std::vector<PrefixOffer> offers;
  bool operator==(const PrefixProbe&) const = default;
};
struct PrefixVerdict {
  bool pays = false;
  bool operator==(const PrefixVerdict&) const = default;
};

// A message's number is its place here, from 1.
using Message =
    std::variant<Join, ManifestRequest, ManifestPart, Chunks, Have, Lost, Request, Give, Cancel,
                 Reject, Peers, Bye, OutlineRequest, OutlinePart, DetailRequest, DetailPart,
                 Partial, Source, Proof, Wanted, Urgency, RepeatsRequest, Repeats, Hold,
                 LeaseRequest, Lease, Heartbeat, Prefixes, PrefixProbe, PrefixVerdict>;

// Canonical msgpack arrays, first element the message's number. decode refuses whatever is not a
// message within its limits, and passes over elements that a later version has put behind those of
// a message. `head` is what the encoding is to stand behind.
Bytes encode(const Message& message, Bytes head = {});
Result<Message> decode(ByteView bytes);

}  // namespace p2p::peer
