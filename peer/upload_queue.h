// UploadQueue: who gets the next upload slot, and with which chunk. It holds the requests that
// wait and the sends that are under way.
//
// Neighbours with the fewest sends come first. Ties go to the best Priority, to the neighbour with
// the fewest chunks (so a newcomer can soon give something itself, and all end together), and to
// the one served least recently. A send that takes far longer than sends usually do gives its slot
// up, and its neighbour gets no other until it ends: who does not read holds nobody else up.
//
// It begins with few slots, and opens one more for each few chunks sent: while few peers
// have any chunk, those that do pass it on soonest by sending to few at a time.
//
// Neighbours that were never served may take a few trial slots at once, the newest first, and
// count as having no chunks. While
// fast neighbours are served among mostly slow ones, those take no slot, share a small part of the
// uplink, and get second copies.
#pragma once

#include <algorithm>
#include <cstdint>
#include <functional>
#include <optional>
#include <vector>

#include "base/random.h"
#include "base/time.h"
#include "content/bitfield.h"
#include "peer/giveaway.h"
#include "peer/messages.h"
#include "peer/pace.h"
#include "peer/tuning.h"

namespace p2p::peer {

// One neighbour's side of the queue. The swarm owns it inside its neighbour; its address is its
// name, and must not change.
struct UploadClient {
  struct Send {
    ChunkIndex chunk;
    Time since;
    bool is_first_copy = false;
    std::uint32_t sent_bytes = 0;
    bool stopping = false;   // StopSending was asked for
    bool cancelled = false;  // and the neighbour did, so that it waits for a Reject
  };
  void* owner = nullptr;          // the queue's user knows the client by it
  std::vector<ChunkIndex> queue;  // in order of asking; kAnyChunk may stand in it often
  std::vector<Send> sends;
  // First copies that were sent whole, and that it has not reported yet. They may still be in the
  // network's buffers.
  std::vector<ChunkIndex> unconfirmed;
  // Chunks that it has, asked for, got or turned down: not to be chosen for it. Of size 0 before
  // its first request.
  Bitfield settled;
  std::uint64_t turn = 0;  // when it was last served; 0: never
  std::uint32_t held = 0;  // how many chunks it has, by its own word
  std::uint32_t got = 0;   // chunks that it was sent whole
  bool blocked = false;    // one of its sends gave its slot up
  // There was nothing to choose for it, and its requests for any chunk wait: see set_filling().
  bool dry = false;
  bool held_back = false;  // see start()
  Priority priority = Priority::kNormal;
  Pace pace;
  Time waits_since{};  // start of its current wait for a slot
  // The number of chunks that it has from other peers, and when that was last seen to grow.
  std::uint32_t from_others = 0;
  Time gained_at = kNever;
  std::uint32_t yields = 0;  // times that it was sent to those peers

  // Nobody is believed to have less than it was sent: to be served first it would be enough to say
  // nothing.
  std::uint32_t has() const { return std::max(held, got); }
};

class UploadQueue {
 public:
  enum class Pushed { kQueued, kDuplicate, kTooMany };
  enum class Cancelled { kUnknown, kRemoved, kStop };
  struct Start {
    UploadClient* client;
    ChunkIndex chunk;     // kAnyChunk: there is nothing to choose for it; no slot is taken
    bool chosen = false;  // by us, for a request for kAnyChunk
  };

  // The product's numbers stand in Tuning.
  struct Slots {
    std::uint32_t first;
    std::uint32_t most;
  };

  // `have`: the chunks that can be given. `patience`: how long a send may take before any has
  // been measured.
  UploadQueue(Slots slots, Duration patience, const Bitfield& have, Random random,
              const Tuning& tuning = kDefaultTuning);

  // `theirs`: what the client has. Not the same chunk twice before it is answered.
  Pushed push(UploadClient& client, ChunkIndex chunk, const Bitfield& theirs);
  // Has the client asked for the chunk by name, or is it being sent to it?
  bool is_open(UploadClient& client, ChunkIndex chunk) const;
  // kRemoved: the request is gone. kStop: the send must be stopped.
  Cancelled cancel(UploadClient& client, ChunkIndex chunk);
  // Forgets all its requests and sends; the slots are free at once. Its unconfirmed chunks are
  // chosen next, since nobody else may have them.
  void remove(UploadClient& client);

  // The chunks that it has no use for, as it told us: none of them is chosen for it.
  static void set_settled(UploadClient& client, Bitfield settled);
  static void on_has(UploadClient& client, ChunkIndex chunk);   // it told us so
  static void on_lost(UploadClient& client, ChunkIndex chunk);  // it told us so

  void on_verified(ChunkIndex chunk);
  // A neighbour has the chunk. If this source has never sent it, another one feeds the swarm too.
  // Neither knows the chunks that the other has in flight, so from then on it chooses at random,
  // and sends few at a time.
  void on_spread(ChunkIndex chunk);
  void raise_slots(std::uint32_t most) { slots_.most = std::max(slots_.most, most); }
  void set_extra_slots(std::uint32_t slots) { extra_slots_ = slots; }
  // See UplinkProbe.
  void set_probed_slots(std::uint32_t slots) { probed_slots_ = slots; }
  void set_trial_slots(std::uint32_t slots) { trial_slots_ = slots; }
  // More chunks come from elsewhere than a neighbour. Each is given away once, for a request for
  // any chunk, and such requests wait for the next: whoever asks for more copies gets them from
  // those who have one, since each that goes out twice keeps others back that are still to go out
  // once.
  void set_filling(bool filling);
  bool is_filling() const { return filling_; }

  // A source has chunks that may be nowhere else: it began complete, or fills. The first send of
  // such a chunk is its first copy. become_source() counts all chunks as unsent again.
  bool tracks_first_copies() const { return unsent_.size() > 0; }
  ChunkIndex unsent() const { return unsent_.count(); }
  void become_source(const Bitfield& have);
  bool is_first_copy(const UploadClient& client, ChunkIndex requested) const;
  // Whether a first copy is requested or being sent, and more are to come.
  bool has_first_copies() const;

  // A chunk that cannot be given any more: the requests of a client for it go too. Returns whether
  // there was one.
  void on_gone(ChunkIndex chunk);
  bool drop_request(UploadClient& client, ChunkIndex chunk);

  // Opens slots as if at least this many chunks had been sent.
  void warm_up(std::uint64_t sends) { whole_sends_ = std::max(whole_sends_, sends); }
  // The next send, while a slot is free and somebody waits. A client that `admit` refuses is
  // skipped until its `held_back` is cleared.
  using Admit = std::function<bool(UploadClient&)>;
  std::optional<Start> start(Time now, const Admit& admit = nullptr);
  // Ends a send; `whole`: all of it went out. Nothing when there was no such send.
  std::optional<UploadClient::Send> finish(UploadClient& client, ChunkIndex chunk, bool whole,
                                           Time now);

  // Takes the slots of sends that outlast our patience.
  void on_timeout(Time now);
  // When that is due; kNever while no slot is used.
  Time next_timeout() const;

  const std::vector<UploadClient*>& waiting() const { return waiting_; }
  // It would get a trial slot soon.
  bool is_due_trial(const UploadClient& client) const {
    return client.turn == 0 && untried_ < trial_slots_ && turns_ >= kMinTurnsBeforeTrial;
  }
  Paces& paces() { return paces_; }
  const Paces& paces() const { return paces_; }
  // A client without a send waits for a slot.
  bool is_short_of_slots(Time now) const;
  std::uint64_t whole_sends() const { return whole_sends_; }
  Duration mean_send() const { return mean_send_; }
  std::uint32_t used_slots() const { return static_cast<std::uint32_t>(slots_used_.size()); }
  std::uint32_t most_slots() const { return slots_.most; }
  // Requests waiting or being served.
  std::uint32_t load() const { return load_; }
  // The same of everyone but `client`.
  std::uint32_t load_beside(const UploadClient& client) const;

 private:
  // At the start of a crowd, all are untried.
  static constexpr std::uint64_t kMinTurnsBeforeTrial = 8;

  struct Slot {
    UploadClient* client;
    ChunkIndex chunk;
    Time since;  // as in its Send
    bool is_first_copy;
    bool is_trial;
  };
  struct Choice {
    UploadClient* client = nullptr;
    bool is_trial = false;
  };
  struct Space {
    bool is_contested = false, has_slot = false, has_trial_slot = false;
  };

  std::uint32_t open_slots() const;
  Space space(Time now) const;
  bool has_space_for(const UploadClient& client, const Space& space, Time now) const;
  Choice next_client(Time now) const;
  void wake_dry();
  void take_back(const UploadClient::Send& send);
  void begin_send(const Choice& choice, ChunkIndex chunk, Time now);
  void leave_waiting(UploadClient& client);
  Duration patience() const;

  const Tuning& tuning_;
  Slots slots_;
  std::uint32_t extra_slots_ = 0, probed_slots_ = 0, trial_slots_ = 0;
  std::uint32_t untried_ = 0;  // waiting clients that were never served
  Paces paces_{tuning_};
  std::uint64_t whole_sends_ = 0;
  Duration mean_send_;
  std::vector<UploadClient*> waiting_;  // those with a queue, in order of coming
  std::vector<Slot> slots_used_;        // in order of starting
  std::uint32_t load_ = 0;
  std::uint64_t turns_ = 0;
  bool filling_ = false;
  Bitfield unsent_;  // size 0 unless this is a source
  ChunkIndex chunks_;
  Giveaway giveaway_;
};

}  // namespace p2p::peer
