// What lanes tell the control thread, and what they share with it. Payload never crosses: only
// indexes and lengths do.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>
#include <mutex>
#include <variant>
#include <vector>

#include "base/abilities.h"
#include "base/endpoint.h"
#include "base/id.h"
#include "base/result.h"
#include "base/time.h"
#include "content/chunk_proofs.h"
#include "content/chunk_reader.h"
#include "content/layout.h"
#include "content/manifest.h"
#include "crypto/channel.h"
#include "net/transport/wire_message.h"
#include "storage/reuse/prefix_plan.h"
#include "storage/reuse/reuse_plan.h"

namespace p2p::net {

using ConnectionId = std::uint64_t;  // never reused; 0 is none

// Where the chunks of a content are read from and written to. Shared by lanes; all of it is
// thread-safe.
struct ContentIo {
  std::shared_ptr<const Manifest> manifest;
  Layout layout;
  std::shared_ptr<const ChunkReader> reader;
  std::shared_ptr<ChunkWriter> writer;  // null for a seeder: it writes nothing
  Bytes encoded_manifest;               // what neighbours are given of it
  // What older contents have of it: fills in what neighbours are told to leave out.
  std::shared_ptr<const ReusePlan> reuse = nullptr;
  // Of a blob: who vouches for its chunks, in place of the manifest's hashes.
  std::shared_ptr<ChunkProofs> proofs = nullptr;
  // Like `reuse`, for other chunks: what identical files of this content have of them.
  std::shared_ptr<LateReusePlan> repeats = std::make_shared<LateReusePlan>();
  // The prefixes that are offered to neighbours; may be null.
  std::shared_ptr<const PrefixPlan> prefixes = nullptr;
};

// Events of a connection.
struct Opened {
  PeerId peer;
  Endpoint remote;
  Secret psk;  // that both sides have
  bool outbound;
  Cipher cipher;
  Abilities abilities = {};  // of the other side: what a later version may say to it
  PrefixKey prefix_key = {};
  // The bytes of all frames that have arrived so far. The lane keeps counting.
  std::shared_ptr<const std::atomic<std::uint64_t>> wire_bytes = nullptr;
};
struct Received {
  WireMessage message;
};
// All that was to be sent before a close is with the kernel, which delivers it even where this
// process ends.
struct Flushed {};
// The last event of a connection, also of a dial that failed.
struct Closed {
  Error why;
};
// Came in with a secret that nobody here knows; Closed follows. Handlers do not see it: Transport
// counts it.
struct KeyRefused {
  IpAddress address;
};
struct ChunkData {
  ChunkIndex chunk;
  std::uint32_t bytes;
  // kDropped: thrown away. kWhole: the last of the chunk is among it, which the writer has now; one
  // of the four verdicts follows, whatever becomes of the connection.
  enum class Fate { kKept, kWhole, kDropped } fate = Fate::kKept;
};
struct ChunkVerified {
  ChunkIndex chunk;
  std::uint32_t known_bytes = 0;  // of it were in older contents or identical files
};
// What came of it and what was known of it are not the chunk: either may be at fault.
struct ChunkMisfit {
  ChunkIndex chunk;
};
struct ChunkCorrupt {
  ChunkIndex chunk;
};
// The chunk was right but could not be written.
struct ChunkUnstored {
  ChunkIndex chunk;
  Error why;
};
// So many bytes of a chunk have been written in all, and more are to come. At most one in
// kSendProgressInterval.
struct SendProgress {
  ChunkIndex chunk;
  std::uint32_t bytes;
};
inline constexpr Duration kSendProgressInterval = std::chrono::milliseconds(100);
// At most SendPace::ahead_bytes() of the chunk are still unsent in the kernel; over parallel
// connections, all of it was handed to them. Precedes any reply to the complete chunk.
struct ChunkSent {
  ChunkIndex chunk;
};
struct SendStopped {
  ChunkIndex chunk;
};
struct ChunkUnreadable {
  ChunkIndex chunk;
  Error why;
};

struct Event {
  ConnectionId connection;
  std::variant<Opened, Received, Flushed, Closed, KeyRefused, ChunkData, ChunkVerified, ChunkMisfit,
               ChunkCorrupt, ChunkUnstored, ChunkSent, SendStopped, ChunkUnreadable, SendProgress>
      what;
  // What it takes of its connection's budget; to be given back when it was dealt with.
  std::size_t weight = 0;
};

// From the lanes to the control thread, in the order of each lane.
class EventQueue {
 public:
  // `wake` is called from the pushing thread when the queue was empty.
  explicit EventQueue(std::function<void()> wake) : wake_(std::move(wake)) {}

  void push(Event event) {
    bool first;
    {
      std::lock_guard lock(mutex_);
      first = events_.empty();
      events_.push_back(std::move(event));
    }
    if (first) wake_();
  }

  std::vector<Event> take() {
    std::lock_guard lock(mutex_);
    return std::exchange(events_, {});
  }

 private:
  std::function<void()> wake_;
  std::mutex mutex_;
  std::vector<Event> events_;  // guarded by mutex_
};

}  // namespace p2p::net
