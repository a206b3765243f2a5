// Attempt: one download for the consumers of a content. It reserves room for what they select,
// gives priority to their reads, reports progress and applies their timeouts.
//
// A download's set of chunks is fixed, and no chunk disappears under it. To fetch a larger part, or
// to evict chunks, the Transfer starts another attempt, which resumes from the journal.
#pragma once

#include <functional>
#include <memory>

#include "engine/consumers.h"
#include "engine/context.h"
#include "engine/lifetime.h"
#include "node/download.h"

namespace p2p::engine {

class Attempt {
 public:
  // Both are posted, and may destroy the attempt.
  struct Handlers {
    std::function<void()> on_change;  // a consumer has completed or failed; call update()
    std::function<void(const Status&)> on_end;
  };
  Attempt(Context& context, CacheEntry& entry, Consumers& consumers, net::DownloadConfig config,
          Handlers handlers);
  // Drops the swarm.
  ~Attempt();

  net::Download& download() const { return *download_; }
  // Call it when the consumers have changed.
  void update();
  // Call it when the readers' needs have changed.
  void steer();
  // A consumer needs chunks, or offers older versions or an origin, that this download cannot take.
  bool needs_restart() const;
  void interrupt(Consumer& consumer);
  void report_progress();
  // After a failure: fails the consumers that it concerns. The others may try again.
  void fail_consumers(const Error& why);
  // It was ended for its consumers, and not by a fault of its own.
  bool was_cancelled() const { return was_cancelled_; }
  // It was ended because all consumers had what they wanted.
  bool was_dismissed() const { return was_cancelled_ && !has_unfinished_; }

 private:
  net::DownloadHandlers download_handlers();
  void on_manifest();
  void on_open(const std::shared_ptr<const ChunkReader>& chunks, const Bitfield& have);
  void on_chunk(ChunkIndex chunk);
  void on_checked();
  bool has_other_origin() const;
  void on_tick();
  void admit();
  std::uint64_t bytes_for(const Selection& selection) const;
  std::uint64_t stored_bytes_of(Bitfield chunks) const;
  std::size_t make_room_for(const Reader::Need& need);
  void evict_chunks(const Error& no_room);
  void complete_parts();
  void apply_timeout(Consumer& consumer, Time now);
  bool is_resumable(const Consumer& consumer) const;
  void give_up(Consumer& consumer, const Error& why);
  bool cancel(const Error& why);
  void post(std::function<void()> task);

  Context& context_;
  CacheEntry& entry_;
  Consumers& consumers_;
  const Handlers handlers_;
  std::unique_ptr<net::Download> download_;
  std::shared_ptr<Consumer> older_from_;  // whose older versions are searched
  Selection selection_;                   // as of the last update()
  Bitfield selected_;                     // by the download; of size 0: all chunks
  Bitfield zeros_;                        // chunks that take no room
  std::uint64_t first_late_consumer_;
  bool is_running_ = true, was_cancelled_ = false, has_unfinished_ = false, is_evicting_ = false;
  Time next_growth_ = Time::min();
  Lifetime lifetime_;
};

}  // namespace p2p::engine
