// What a swarm keeps for each neighbour. Only the swarm's own files include this.
#pragma once

#include <algorithm>
#include <vector>

#include "base/cache.h"
#include "base/id.h"
#include "base/time.h"
#include "content/bitfield.h"
#include "peer/swarm_types.h"
#include "peer/upload_queue.h"

namespace p2p::peer {

// A neighbour with requests in our queue is told our load at least this often.
inline constexpr Duration kLoadInterval = std::chrono::seconds(5);

// A request of ours that the neighbour has not answered.
struct Ask {
  ChunkIndex chunk;  // kAnyChunk until the other side names it
  // Of data that answer it, once it has a chunk: all of the chunk, or what is missing of it.
  std::uint32_t bytes = 0;
  std::uint32_t received_bytes = 0;
  Time asked_at;
  Time first_byte_at = kNever;
  Time last_byte_at = kNever;
  Time expected_at;  // from the neighbour's queue and speed as they were then
  Time overdue_at;
  float queue = 1;         // requests it had to serve up to this one, when it was asked
  bool cancelled = false;  // we sent Cancel; the answer may still be the whole chunk
  bool overdue = false;    // does not count in the window any more
  bool extra = false;      // never counted in the window

  // Whether the neighbour still owes data; not while a whole chunk waits for our hash and disk.
  bool is_waiting() const { return !cancelled && (chunk == kAnyChunk || received_bytes < bytes); }
  // 0 for kAnyChunk.
  std::uint32_t bytes_left() const { return bytes - std::min(received_bytes, bytes); }
};

// kSeeder has joined complete, and still is. Its chunks are not counted in the Availability.
// kReader reads the content from its origin, or has done so; see Swarm::set_filling().
enum class Role : std::uint8_t { kSeeder, kReader, kFetcher };

struct alignas(kCacheLineBytes) Neighbour {
  Neighbour(ConnectionId connection_id, const PeerId& peer_id, Time now)
      : last_heard(now),
        last_gain(now),
        told_at(now),
        last_said(now),
        connection(connection_id),
        peer(peer_id) {
    uploads.owner = this;
  }
  // For kAnyChunk of several the first that is cancelled, or not, as wanted; the first at all where
  // none is. Of a chunk there is only one. Null: none.
  Ask* find_ask(ChunkIndex chunk, bool cancelled = false) {
    Ask* found = nullptr;
    for (Ask& ask : asks) {
      if (ask.chunk != chunk) continue;
      if (ask.cancelled == cancelled) return &ask;
      if (found == nullptr) found = &ask;
    }
    return found;
  }
  // How many chunks it has no use for: those it has, and those it does not want.
  std::uint32_t settled() const { return have.count() + left_out.count(); }
  bool is_done() const { return ready && settled() == have.size(); }
  bool awaits_origin() const { return role == Role::kReader && !have.all(); }
  // Whether it has every chunk, or reads the missing ones from the origin.
  bool offers_all() const { return role == Role::kReader || have.all(); }
  static Neighbour& of(UploadClient& client) { return *static_cast<Neighbour*>(client.owner); }

  // What is looked at in all neighbours for nearly every input: together, in two cache lines.
  // `ready`: it sent Chunks.
  std::uint64_t nothing_at = 0;   // the swarm's opening count when it had nothing open to ask for
  Time not_before = Time::min();  // it is busy: no request before this
  double speed = 0;               // requests a second that it serves, to all; 0: not known
  // Seconds between its chunks while we wait for some, now and at best; 0: not known.
  float interval = 0, best_interval = 0;
  std::uint32_t load = 0;             // as it told us
  std::uint32_t unanswered_anys = 0;  // asks for kAnyChunk, cancelled ones too
  std::uint32_t live = 0;             // asks neither cancelled nor overdue
  std::uint32_t overdue = 0;          // asks overdue and not cancelled
  std::uint32_t told_load = 0;        // our load as it last heard it
  ConnectionUse use = ConnectionUse::kFirst;
  bool ready = false;
  Role role = Role::kSeeder;
  bool is_local = false;               // see Swarm::set_local()
  bool is_introduced = false;          // as fast, to this host or by it
  bool any_refused = false;            // it had nothing to choose for us
  bool source_reported = false;        // Problem::kSourceChanged, once
  bool cannot_read = false;            // it failed to read a chunk, and has sent no data since
  bool read_failure_reported = false;  // Problem::kUnreadable, once
  std::uint32_t idle_rejects = 0;      // since the last whole chunk
  ChunkIndex cursor = 0;               // the picker's
  Time last_heard;
  Time last_gain;         // a byte of a live ask, or the first ask after none
  std::vector<Ask> asks;  // what we ask of it, in order of asking
  Bitfield have;          // what it has
  Bitfield left_out;      // what it lacks and does not want; of size 0 where it wants all
  Priority told_priority = Priority::kNormal;  // of our requests

  // Chunks of which it was told that we lack only parts; of size 0 until the first. The count of
  // changes in PartialChunks when it had been told of all.
  Bitfield told_partial;
  std::uint64_t partial_told_at = 0;
  // Chunks that it was told we hold back; and those that we would give it but for its Hold. Both
  // have size 0 until the first.
  Bitfield told_held, holds;

  UploadClient uploads;            // what it asks of us
  std::vector<ChunkIndex> untold;  // verified, and not told yet
  Time told_at;                    // when it last heard our load
  Time last_said;
  bool has_room = false;            // a source has, by this neighbour's latest Heartbeat
  Time delivered_at = Time::min();  // its latest whole chunk
  ConnectionId connection;
  PeerId peer;
};

}  // namespace p2p::peer
