// Swarm: one content's exchange of chunks with its neighbours; sans-IO. It knows chunks by index
// and length only: bytes, hashes and disks are the shell's.
//
// Swarm validates inputs and routes them to its parts: Neighbourhood (who has what), Requester
// (what to request from whom), Uploader (what to send to whom) and Advertiser (Have messages).
//
// Order of calls: after each input, poll_action() until it is empty, then next_timeout(), then
// Scheduler::poll_woken().
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <vector>

#include "base/random.h"
#include "content/bitfield.h"
#include "peer/scheduler.h"
#include "peer/swarm_types.h"

namespace p2p::peer {

struct Neighbour;

class Swarm {
 public:
  // `partial`: chunks, in ascending order, of which the shell knows all but these ranges. They are
  // asked for like others, by neighbours who are told to send no more than that.
  // `wanted`: no other chunks are asked for; of size 0 where all are wanted.
  // `scheduler` must outlive the swarm, and names it by `tag`.
  Swarm(Scheduler& scheduler, SwarmTag tag, SwarmConfig config, Layout layout, Bitfield have,
        Random random, Time now, std::vector<PartialChunk> partial = {}, Bitfield wanted = {});
  ~Swarm();

  // A neighbour that has said Join and been admitted. We have the manifest (or there would be no
  // Swarm): Chunks is sent.
  void on_connected(ConnectionId connection, const PeerId& peer, Time now);
  // Right after on_connected(): the neighbour is in our site, and shares our link to all others.
  void set_local(ConnectionId connection);
  // A source has found the neighbour to be fast.
  void set_fast(ConnectionId connection);
  // Right after on_connected(), for an extra connection.
  void set_use(ConnectionId connection, ConnectionUse use);
  // Disconnects an extra connection once its requests are answered.
  void retire(ConnectionId connection, Time now);
  // The shortest time that a request has taken to its first byte; zero before that.
  Duration round_trip() const;
  // Chunks, Have, Lost, Request, Give, Cancel, Reject, Source, Wanted, Urgency, Hold, Heartbeat.
  // The node keeps the others; where it passes them on all the same, they are a sign of life and no
  // more.
  void on_message(ConnectionId connection, const Message& message, Time now);
  void on_disconnected(ConnectionId connection, Time now);

  // Payload bytes of a chunk came in: for the rates and the deadlines. Any number of them may be
  // told at once, but before the messages that came after them.
  void on_data(ConnectionId connection, ChunkIndex chunk, std::uint32_t bytes, Time now);
  // The same of bytes that were thrown away, as DropChunk asked for. They fulfil no request.
  void on_dropped_data(ConnectionId connection, ChunkIndex chunk, std::uint32_t bytes, Time now);
  // So many whole chunks, of whatever connection, wait for their verdict: no more is asked for
  // while they fill the window, so that a disk that hangs does not fill the memory.
  void set_unwritten(std::size_t chunks);
  // A chunk came in whole, matched its hash and is on disk; also when it was dropped since, or its
  // connection is gone.
  void on_chunk_verified(ConnectionId connection, ChunkIndex chunk, Time now);
  // The same for a chunk that the shell does not keep: it is not advertised, and may be requested
  // again. `reading` replaces the chunks of set_reading() with `only`.
  void on_chunk_passed_on(ConnectionId connection, ChunkIndex chunk,
                          std::vector<ChunkIndex> reading, Time now);
  void on_chunk_corrupt(ConnectionId connection, ChunkIndex chunk, Time now);
  // The same where what was known of the chunk may be at fault: nobody is. It is asked for again,
  // whole.
  void on_chunk_misfit(ConnectionId connection, ChunkIndex chunk, Time now);

  // Somebody reads the content in order, from these chunks on (several read at several places), the
  // most urgent first: what comes next for them is asked for before what is rare. It costs the
  // swarm some of its variety, so only while somebody reads; with none everything is as before.
  // `only`: nothing but these chunks themselves is asked for until this is called again, and
  // requests ahead of them may be cancelled. The neighbours still see one that lacks the others,
  // and Completed comes when all are here.
  void set_reading(std::vector<ChunkIndex> from, Time now, bool only = false);
  // These chunks are not requested until they are released, since the shell expects to get their
  // bytes from other chunks. They must be missing and wanted, and replace those held before.
  // `partial` adds to the partial chunks. A chunk that the shell composes is told by
  // on_chunk_verified() or on_chunk_misfit(), with connection 0.
  void hold(Bitfield chunks, const std::vector<PartialChunk>& partial, Time now);
  void release(ChunkIndex chunk, ReleaseAs how, Time now);
  bool is_held(ChunkIndex chunk) const;
  bool is_requested(ChunkIndex chunk) const;
  // Whether a neighbour that did not join complete has the chunk.
  bool is_at_fetcher(ChunkIndex chunk) const;
  // Ranks this download among the host's others, and its requests at the neighbours, from the next
  // input on.
  void set_priority(Priority priority);
  // Whether other contents on this host go first, which explains a lack of progress.
  bool is_deferred() const;

  // This side reads the content from elsewhere, chunk after chunk (each told by on_chunk_verified,
  // with connection 0), and its neighbours have been told so by Source. They ask it for any chunk,
  // and get each as it comes, the newest first.
  void set_filling(bool filling, Time now);
  // The first chunk from `from` on that is neither here, nor asked for, nor at a neighbour.
  std::optional<ChunkIndex> next_nowhere(ChunkIndex from) const;

  // So many bytes of the chunk have left in all. Optional, and only before the send ends.
  void on_send_progress(ConnectionId connection, ChunkIndex chunk, std::uint32_t bytes, Time now);
  void on_chunk_sent(ConnectionId connection, ChunkIndex chunk, Time now);
  void on_send_stopped(ConnectionId connection, ChunkIndex chunk, Time now);
  // The source changed or cannot be read: the chunk is given up and the neighbours are told.
  void on_chunk_unreadable(ConnectionId connection, ChunkIndex chunk, Time now);
  // These are not kept, and not wanted again.
  void drop_chunks(const Bitfield& chunks, Time now);

  Time next_timeout() const;
  void on_timeout(Time now);
  std::optional<SwarmAction> poll_action();

  const Bitfield& have() const;
  bool complete() const;
  // Is there nothing more to fetch? So also where a part was wanted, and is here.
  bool is_done() const;
  // The number of chunks that are still to be fetched.
  ChunkIndex missing() const;
  // The time between the connection's chunks while requests wait there; 0 if unknown.
  double chunk_seconds(ConnectionId connection) const;
  // How well the neighbours serve us.
  Hunger hunger() const;
  // Is there a neighbour that lacks something, so that we may be of use?
  bool has_incomplete_neighbour() const;
  // Is a chunk on its way from or to the neighbour? Not for more than ten minutes, nor to who never
  // says what it got; of those that are read so slowly that they lost their slots, the first few.
  bool is_busy_with(ConnectionId connection, Time now) const;
  struct Progress {
    double share = 0;      // of what it wants: 1 is all
    bool of_part = false;  // it does not want all of the content
  };
  // How far the neighbour is, with what we are sending it. Nothing before it has said so, or when
  // it is gone.
  std::optional<Progress> progress_of(ConnectionId connection) const;
  // Is there a neighbour that has a chunk we lack, and has not just failed to read its data?
  bool has_useful_neighbour() const;
  bool has_unreadable_neighbour() const;
  SupplyRole role(Time now) const;
  // The number of neighbours that this host admits now.
  std::size_t places() const;
  // This host is a source, and its uplink could carry more.
  bool has_room() const;
  // A neighbour has every chunk, or reads the origin.
  bool has_source() const;
  // The bytes received of chunks that are not verified yet.
  std::uint64_t bytes_in_flight() const;
  SwarmStats stats() const;

 private:
  struct Parts;

  // These four may destroy the neighbour.
  void handle(Neighbour& neighbour, const Message& message, Time now);
  void disconnect(Neighbour& neighbour, Bye bye, bool ban = false);
  void forget(Neighbour& neighbour);
  bool part_if_both_done(Neighbour& neighbour);

  void give_up_chunk(ChunkIndex chunk, Time now);
  void finish_input(Time now);

  std::unique_ptr<Parts> parts_;
};

}  // namespace p2p::peer
