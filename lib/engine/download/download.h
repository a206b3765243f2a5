// Download: fetches what the consumers of one content select. It hosts the swarm, gives priority to
// their reads, reports their progress and applies their timeouts.
//
// Its set of chunks is fixed, and no chunk disappears under it. To fetch a larger part, or to evict
// chunks, the Transfer starts another download, which resumes from the journal. After its end it
// goes on serving its chunks until it is destroyed.
#pragma once

#include <functional>
#include <memory>

#include "engine/download/blob_fetch.h"
#include "engine/download/checkpointer.h"
#include "engine/download/old_search.h"
#include "engine/download/progress_meter.h"
#include "engine/download/repeat_fill.h"
#include "engine/download/reservation.h"
#include "engine/download/stall_detector.h"
#include "engine/fetch_sample.h"
#include "node/swarm/hosted_swarm.h"

namespace p2p::engine {

class Download {
 public:
  struct Outcome {
    enum class Kind {
      kComplete,
      kPart,  // the selected chunks are synced, and others are missing
      kFailed,
      kCancelled,  // for a consumer that gave up
      kDismissed,  // all consumers have what they wanted
    };
    Kind kind = Kind::kFailed;
    Error error = {};
    bool keeps_data = false;   // the next download can resume
    bool has_resumed = false;  // this one has used the data of an earlier one
  };
  // Posted, once no job of the download runs any more. It may destroy the download.
  using OnEnd = std::function<void(const Outcome&)>;

  // `blob` is null for the content of a link. `on_damage` may be null; see Checkpointer.
  // `keeper` is null, or the consumer whose target takes the place of the storage.
  Download(Context& context, const Storage& storage, EntryEditor& edit, Consumers& consumers,
           std::shared_ptr<Consumer> keeper, std::unique_ptr<BlobFetch> blob, Resume resume,
           Checkpointer::OnDamage on_damage, OnEnd on_end);
  // Drops the swarm. A running commit still puts the content in place.
  ~Download();

  // Reuses the data of older versions. Before the transfer begins.
  void search_older(OpenOldSources older, OldSearch::Need need);
  // Set if files were linked unread: when the oldest of them was last hashed.
  std::optional<std::int64_t> inherited_verification() const;
  // Call it when the consumers have changed.
  void update();
  // Call it when the readers' needs have changed.
  void steer();
  // A consumer needs chunks, or offers older versions or an origin, that this download cannot take.
  bool needs_restart() const;
  void interrupt(Consumer& consumer);
  // Fails the consumer, and ends the download if no other needs it.
  void give_up(Consumer& consumer, const Error& why);
  // False if the content is being put in place.
  bool cancel(const Error& why);
  // After a failure: fails the consumers that it concerns. The others may try again.
  void fail_consumers(const Error& why);

  node::HostedSwarm& swarm() const { return *swarm_; }
  const BlobFetch* blob() const { return blob_.get(); }
  const std::shared_ptr<Consumer>& keeper() const { return keeper_; }
  bool has_opened_target() const { return keeper_ && disk_.store(); }
  // The keeper's target takes only some files, so other consumers wait for the next download.
  bool is_part_for_keeper() const {
    return has_opened_target() && disk_.store()->part() != nullptr;
  }
  bool is_hopeful() const { return stalls_.is_hopeful(); }
  Duration time_without_source() const { return stalls_.time_without_source(); }
  FetchProgress progress() const;
  FetchSample sample() const;

 private:
  node::SessionHandlers session_handlers();
  void on_manifest(Bytes encoded);
  void on_decoded(Result<Manifest> decoded, Bytes encoded);
  void share_files();
  void hash_held_files();
  Side disk_side() const { return evictor_ != nullptr ? Side::kStore : Side::kTarget; }
  void open_store();
  void on_store_open();
  void add_own_older(const Bitfield& settled);
  void start_transfer(Bitfield have, std::shared_ptr<const ReusePlan> reuse);
  void on_chunk(ChunkIndex chunk);
  Duration tick_interval() const;
  void tick();
  StallDetector::Observation observe() const;
  void apply_timeout(Consumer& consumer);
  void report_progress();
  void complete_parts();
  bool keeps_data() const;
  void on_access(const Status& checked);
  void redirect_spoiled_reads();
  void finish();
  void end(const Status& status);

  Context& context_;
  EntryEditor& edit_;
  const CacheEntry& entry_ = edit_.entry();
  Consumers& consumers_;
  const std::shared_ptr<Consumer> keeper_;
  Evictor* const evictor_;  // null unless the data goes into a cache
  const OnEnd on_end_;
  const std::unique_ptr<BlobFetch> blob_;
  Checkpointer disk_;
  Reservation reservation_;
  StallDetector stalls_;
  ProgressMeter meter_;
  net::Timer tick_timer_;
  node::HostedSwarm* swarm_ = nullptr;  // owned by the node
  Phase phase_ = Phase::kManifest;
  Bitfield selected_;                     // when the store was opened; of size 0: all chunks
  std::shared_ptr<OldSearch> older_;      // shared with its jobs
  std::shared_ptr<Consumer> older_from_;  // whose older versions are searched
  std::unique_ptr<RepeatFill> repeats_;   // null unless files may be identical
  std::shared_ptr<Consumer> unchecked_;   // whose access check this download finishes; may be null
  // An object has changed before its final check. The chunks stay readable for mounts.
  std::optional<Error> outdated_;
  const std::uint64_t first_late_consumer_;
  Time unblocked_at_ = net::Loop::now();
  bool was_cancelled_ = false, has_unfinished_;
  net::Lifetime lifetime_;
};

}  // namespace p2p::engine
