// Download: fetches what the consumers of one content select. It hosts the swarm, gives priority to
// their reads, reports their progress and applies their timeouts. A Supply has all that depends on
// the kind of source, and a Destination all that depends on where the data goes.
//
// Its set of chunks is fixed, and no chunk disappears under it. To fetch a larger part, or to evict
// chunks, the Transfer starts another download, which resumes from the journal. After its end it
// goes on serving its chunks until it is destroyed.
#pragma once

#include "engine/download/progress_meter.h"
#include "engine/download/supply.h"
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
  // Called once the manifest is known, if there is no recipient yet. Returns one, or null.
  using FindRecipient = std::function<std::shared_ptr<Consumer>()>;

  // `blob` is null for the content of a link, and must outlive this. `on_damage` may be null; see
  // Checkpointer. `recipient` is null, or the consumer whose target takes the place of the storage.
  Download(Context& context, const Storage& storage, EntryEditor& edit, Consumers& consumers,
           std::shared_ptr<Consumer> recipient, BlobFetch* blob, Resume resume,
           Checkpointer::OnDamage on_damage, OnEnd on_end, FindRecipient find_recipient = nullptr);
  // Drops the swarm. A running commit still puts the content in place.
  ~Download();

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
  const std::shared_ptr<Consumer>& recipient() const { return destination_->recipient; }
  bool has_opened_target() const { return recipient() && disk_.store(); }
  // The recipient's target takes only some files, so other consumers wait for the next download.
  bool takes_only_part() const { return has_opened_target() && disk_.store()->part() != nullptr; }
  // Set if files were linked unread: when the oldest of them was last hashed.
  std::optional<std::int64_t> inherited_verification() const;
  bool is_hopeful() const { return stalls_.is_hopeful(); }
  Duration time_without_source() const { return stalls_.time_without_source(); }
  FetchProgress progress() const;
  // Without the fields of BlobFetch::describe().
  FetchSample sample() const;

  // ---- for its Supply and its Destination ----

  // False if it is invalid, which ends the download.
  bool take_manifest(Result<Manifest> decoded, Bytes encoded, bool must_save);
  // Waits until the destination has admitted the consumers.
  void open_store(StoreOptions options, std::function<void()> on_open);
  // `assurance` needs only what the supply knows. `on_started` comes within the call, or never.
  void start_transfer(const std::shared_ptr<net::ContentIo>& io, Bitfield have, Assurance assurance,
                      const std::function<void()>& on_started);
  void end(const Status& status);

  node::SwarmSession& session() const { return swarm_->session(); }
  Checkpointer& disk() { return disk_; }
  const Destination& destination() const { return *destination_; }
  // The consumer whose older versions are searched; may be null.
  const std::shared_ptr<Consumer>& older_from() const { return older_from_; }
  // Another download could get chunks that this one lacks.
  bool lacks_chunks() const;
  bool keeps_data() const { return disk_.store() && supply_->keeps_data(); }

 private:
  node::SessionHandlers session_handlers();
  void on_store_open();
  void on_chunk(ChunkIndex chunk);
  void tick();
  StallDetector::Observation observe() const;
  void apply_timeout(Consumer& consumer);
  void report_progress();
  void complete_parts();
  void finish();

  Context& context_;
  EntryEditor& edit_;
  const CacheEntry& entry_ = edit_.entry();
  Consumers& consumers_;
  const OnEnd on_end_;
  const FindRecipient find_recipient_;
  std::unique_ptr<Destination> destination_;
  Checkpointer disk_;
  const std::unique_ptr<Supply> supply_;
  StallDetector stalls_;
  ProgressMeter meter_;
  net::Timer tick_timer_;
  node::HostedSwarm* swarm_ = nullptr;  // owned by the node
  Phase phase_ = Phase::kManifest;
  std::function<void()> open_;  // while open_store() waits
  std::shared_ptr<Consumer> older_from_;
  // An object has changed before its final check. The chunks stay readable for mounts.
  std::optional<Error> outdated_;
  bool was_cancelled_ = false, has_unfinished_;
  net::Lifetime lifetime_;
};

}  // namespace p2p::engine
