// Consumers: all requests for one content, and the verified chunks that they can read.
#pragma once

#include <functional>
#include <memory>
#include <vector>

#include "engine/cache_entry.h"
#include "engine/consumer.h"

namespace p2p::engine {

// The union of what the waiting consumers ask for.
struct Selection {
  bool whole = false;
  bool on_read = false;  // any chunk may be needed later
  Bitfield chunks;       // of the parts; of size 0 if there are none
};

// For a consumer that may not read its content.
Error has_other_link();

class Consumers {
 public:
  using Filter = std::function<bool(const Consumer&)>;

  // Both handlers must post their work. Readers call `on_need` on any thread.
  Consumers(const CacheEntry& entry, std::function<void()> on_need,
            std::function<void()> on_change);
  ~Consumers();

  // The chunks to fetch first may have changed.
  void notify_need() const { on_need_(); }
  // A consumer was admitted, or has completed or failed.
  void notify_change() const { on_change_(); }

  void add(std::shared_ptr<Consumer> consumer);
  // Drops those that no longer hold the content. False if there were none.
  bool prune();
  // These and fail() see only consumers that hold the content. No filter means all.
  std::vector<std::shared_ptr<Consumer>> all(const Filter& filter = nullptr) const;
  bool any(const Filter& filter = nullptr) const;
  void fail(const Error& why, const Filter& filter = nullptr);
  std::uint64_t next_number() const { return next_number_; }
  Selection selection(const Filter& filter = nullptr) const;
  // Duration::max() if none of the requests has one.
  Duration shortest_timeout(const Filter& filter = nullptr) const;
  // The lowest of each kind; for downloading, the highest of those that wait for files.
  net::BandwidthLimits limits(const Filter& filter = nullptr) const;

  // Needs the entry's manifest: completes requests for it, and matches patterns against it.
  void apply_manifest(bool selects_chunks);
  // Gives the consumer the manifest and a reader, once.
  void open(Consumer& consumer);

  // The chunks in `have` can be read from `store`, until suspend().
  void resume(std::shared_ptr<const ChunkReader> store, Bitfield have, Assurance assurance);
  void suspend();
  void add_chunk(ChunkIndex chunk);
  void set_checked();
  // Before a blob's download starts over, since bytes that were handed out cannot be taken back.
  void close_unchecked_readers(const Error& why);
  void remove_chunks(const Bitfield& chunks) { have_ -= chunks; }
  bool is_readable() const { return store_ != nullptr; }
  const Bitfield& have() const { return have_; }

  // The needs of all readers. `on_demand`: no other chunks are fetched, so all readers read ahead.
  Reader::Need need(bool on_demand);
  // Stored chunks of a held entry that no consumer selects or waits for, the least recently used
  // first.
  std::vector<ChunkIndex> evictable() const;
  // `spares_damaged`: reads that wait for a repair go on waiting.
  void fail_reads(const Error& why, bool spares_damaged = false);

 private:
  const CacheEntry& entry_;
  const std::function<void()> on_need_, on_change_;
  std::vector<std::shared_ptr<Consumer>> all_;
  std::uint64_t next_number_ = 0;
  std::shared_ptr<const ChunkReader> store_;
  Bitfield have_;
  Assurance assurance_;
  std::vector<std::uint64_t> last_use_;  // by chunk; empty until chunks are fetched on demand
  std::uint64_t uses_ = 0;
};

// Adds `more` to `chunks`, which may have size 0.
void unite(Bitfield& chunks, const Bitfield& more);

}  // namespace p2p::engine
