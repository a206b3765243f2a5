// EntryEditor: owns a CacheEntry, and is the only code that changes one. It does no I/O.
//
// From a valid entry, every transition leads to a valid one:
//
//   - a seeded path is complete
//   - a target is complete if it has its path, and otherwise is being downloaded
//   - an entry under repair is incomplete, and in the store
//   - a changed record is written by the next save() or flush()
#pragma once

#include "engine/storage.h"

namespace p2p::engine {

class EntryEditor {
 public:
  using Save = std::function<void(const CacheEntry&, OnDone)>;

  EntryEditor(const ContentId& id, EntryKind kind, Save save);

  const CacheEntry& entry() const { return entry_; }
  void save(OnDone done = nullptr);
  void flush() { is_dirty_ ? save() : void(); }

  // The state and the place of the data. Times are those of the StoreClock.
  void load(Left left, bool is_changed, std::int64_t now);
  void seed(EntryRecord record, std::shared_ptr<const Manifest> manifest);
  void begin_look();
  // True if the entry has become complete.
  bool on_found(const Found& found);
  void begin_repair();
  // The entry must be incomplete.
  void begin_download(bool into_target);
  void end_download();
  void seal(std::int64_t now);
  // `target` has the complete data. It is empty if the store has, which seal() then completes.
  void on_downloaded(std::string target);
  void on_selection_stored();
  // This target has the complete data.
  void use_target(TargetCopy target);
  void set_placed_by(Requester user) { entry_.placed_by = std::move(user); }
  // A seeded path or a target was copied into the store, and now stays there.
  void move_to_store(std::int64_t now);
  // Gives up a seeded path or a target, so that the store must fetch the data.
  void leave_place();
  // The entry neither returns to the target that it has left, nor takes chunks from it.
  void forget_former_target() { entry_.former_target.reset(); }
  // There must be one. `keeps_path`: the present seeded path becomes the last spare.
  void use_spare_path(bool keeps_path);
  // What the next start is to fetch. True if that has changed.
  bool set_intent(bool is_whole, std::vector<PartPatterns> parts, net::BandwidthLimits limits);

  // What is known of the content.
  void describe(const BlobSource& blob, bool is_hosted);
  // `is_new`: the record takes its name and size.
  void set_manifest(std::shared_ptr<const Manifest> manifest, bool is_new);
  // The store must have the manifest. on_found() and set_manifest() undo this.
  void unload_list();
  // Gives a blob's manifest its hashes. Returns it encoded.
  Bytes set_proofs(std::shared_ptr<ChunkProofs> proofs);
  void set_holes(std::uint64_t bytes) { record().hole_bytes = bytes; }
  void set_edition(std::uint64_t edition) { record().blob()->edition = edition; }
  void set_problem(Problem problem) { entry_.problem = std::move(problem); }
  void mark_unreadable() { entry_.is_unreadable = true; }
  void mark_verified(std::int64_t now) { record().verified_at = now; }

  // Who uses it. A request makes an unknown record valid. Returns whether the pin is new.
  bool on_request(bool pins);
  void touch(std::optional<std::int64_t> now);
  void set_runs_until(std::int64_t time) { record().runs_until = time; }
  // Takes the secret and the addresses of `other`.
  void set_access(const EntryRecord& other);
  // A request has shown whether the content is private; see Exposure.
  void expose(bool is_private);
  void add_user(const Requester& user);
  void pin(const std::string& owner, std::uint64_t release) { record().pins[owner] = release; }
  // Returns the pin, if there was one.
  Pins::node_type unpin(const std::string& owner) { return record().pins.extract(owner); }
  // Empty: it is not known.
  void set_pin_volume(const std::string& owner, const std::string& volume);
  void set_transient(bool is_transient) { record().is_transient = is_transient; }
  void end_lower_reserve() { is_dirty_ |= std::exchange(entry_.record.predates_reserve, false); }

  // See engine/cache/superseded.h.
  void add_place(std::uint64_t place, std::size_t most);
  void remove_place(std::uint64_t place) { std::erase(record().places, place); }
  void set_superseded(bool is_superseded);
  void set_base(DeltaBase base) { record().base = std::move(base); }

  // Its space in the cache, which is not saved.
  void set_touched(Time now) { entry_.touched = now; }
  void set_stored(std::uint64_t bytes) { entry_.partial_bytes = bytes; }
  void set_reserved(std::uint64_t bytes) { entry_.reserved_bytes = bytes; }
  void set_reserved_for_reads(std::uint64_t bytes) { entry_.read_bytes = bytes; }
  void set_damaged(bool has_damaged) { entry_.has_damaged = has_damaged; }
  void set_linked(bool is_linked) { entry_.is_linked = is_linked; }
  void set_borrowed(std::vector<ContentId> ids) { entry_.borrowed = std::move(ids); }
  void take_over(const CacheEntry& earlier);

 private:
  EntryRecord& record();
  void complete();

  CacheEntry entry_;
  const Save save_;
  bool is_dirty_ = false;
};

}  // namespace p2p::engine
