// Cache: the store folder as the loop sees it. Changes of the Catalog run on a worker thread, in
// the order of the calls. The Evictor decides what stays.
#pragma once

#include <algorithm>
#include <cstdint>
#include <functional>
#include <mutex>
#include <optional>
#include <set>
#include <utility>

#include "base/time.h"
#include "engine/cache/file_ledger.h"
#include "engine/entry_editor.h"
#include "net/disk_thread.h"
#include "net/lifetime.h"
#include "net/loop.h"
#include "net/state/saved_state.h"

namespace p2p::engine {

// PendingRemovals: counts the bytes that removals will free on the store's disk, and those that
// they have freed. Trees are removed file by file, which may take minutes. Thread-safe.
class PendingRemovals {
 public:
  // `bytes` is an estimate.
  void begin(std::uint64_t bytes) {
    const std::lock_guard lock(mutex_);
    ++running_;
    totals_.expected += bytes;
  }
  void freed(std::uint64_t bytes) {
    const std::lock_guard lock(mutex_);
    totals_.freed = std::min(totals_.freed + bytes, totals_.expected);
  }
  // After the last removal nothing is pending, whatever the estimates were.
  void end() {
    const std::lock_guard lock(mutex_);
    if (--running_ == 0) totals_.freed = totals_.expected;
  }

  // Both only grow.
  struct Totals {
    std::uint64_t expected = 0, freed = 0;
  };
  Totals totals() const {
    const std::lock_guard lock(mutex_);
    return totals_;
  }

 private:
  mutable std::mutex mutex_;
  Totals totals_;
  std::uint64_t running_ = 0;
};

// StoreClock: the total time that agents have run with a store. Idle entries are evicted by this
// clock, since the machine's may be set to any year. It stands still while no agent runs.
class StoreClock {
 public:
  // `before`: the saved seconds; 0 if they are lost.
  StoreClock(std::int64_t before, Time now)
      : before_(std::max<std::int64_t>(before, 0)), start_(now) {}

  // The clock stood at least at `before` when this process started.
  void raise(std::int64_t before) { before_ = std::max(before_, before); }

  std::int64_t seconds(Time now) const {
    return before_ + std::chrono::duration_cast<std::chrono::seconds>(now - start_).count();
  }
  // An unknown time of use counts as now. So does one ahead of a clock that lost its last minutes.
  std::int64_t idle_seconds(std::optional<std::int64_t> used_at, Time now) const {
    return std::max<std::int64_t>(seconds(now) - used_at.value_or(INT64_MAX), 0);
  }

 private:
  std::int64_t before_;
  Time start_;
};

// StoreThreads: the threads that write to a store. Small changes run in order. Removed trees are
// emptied on a second thread, since that may take minutes.
class StoreThreads {
 public:
  // A job owns all that it uses: a disk that hangs leaves it behind. `then` follows it on its
  // thread, unless this is gone.
  void change(std::function<void()> job, std::function<void()> then) {
    changes_.post(std::move(job), std::move(then));
  }
  // After all changes that were posted so far.
  void remove(std::function<void()> job) {
    changes_.post([] {}, [this, job = std::move(job)] { removal_.post(job, [] {}); });
  }
  // Waits for all jobs; false after `time`. Must not be called on one of these threads.
  bool finish(Duration time) {
    const auto until = std::chrono::steady_clock::now() + time;
    return changes_.finish(until) && removal_.finish(until);
  }

 private:
  net::DiskThread removal_;
  net::DiskThread changes_;  // ends first: it posts to the other
};

// A download waits this long for pending changes of the cache, whose disk may hang.
inline constexpr Duration kPendingChangesTimeout = std::chrono::minutes(10);
// The same when the engine ends.
inline constexpr Duration kLastChangesTimeout = std::chrono::seconds(30);

class Cache : public Storage {
 public:
  // `keeps_records`: secrets, pins and times of use are saved, so that the next start can serve the
  // contents without a request.
  Cache(net::Loop& loop, Catalog catalog, bool keeps_records);
  // Waits for pending changes.
  ~Cache() override;

  std::filesystem::path data_of(const EntryRecord& record) const override {
    return catalog_->data_of(record);
  }
  void look(const EntryRecord& record, std::function<void(Found)> done) override;
  OpenStore opener(const CacheEntry& entry, Resume resume) const override;
  void seal(const CacheEntry& entry, std::optional<std::vector<FileStamp>> as_checked,
            OnSealed done) override;
  void check_stamps(const CacheEntry& entry, std::function<void(bool)> done) override;
  void save(const CacheEntry& entry, OnDone done) override;

  const std::shared_ptr<const Catalog>& catalog() const { return catalog_; }
  // Errors are logged. Without a change, `done` follows all earlier changes.
  void change(std::function<Status(const Catalog&)> apply, OnDone done = nullptr);
  // Replaces a file of the store, in order with the other changes.
  void write(const net::SavedState& file, std::string bytes, OnDone done = nullptr);

  // Takes damaged data out of service: by Catalog::reopen() if possible, else by setting it aside.
  void reopen(const CacheEntry& entry, std::function<void(Found)> done);
  void set_aside_damaged(EntryEditor& edit);
  void remove_damaged(EntryEditor& edit);
  void remove_data(const CacheEntry& entry);
  void remove(const CacheEntry& entry, OnDone done);
  bool is_removing(const ContentId& id) const { return removing_.contains(id); }
  // Frees chunks of a partial entry. `wait_until_closed` blocks while its store is still open.
  void evict_chunks(EntryEditor& edit, const Bitfield& chunks,
                    std::function<void()> wait_until_closed);

  // Enters the sealed files in the ledger, and measures the entry's overhead.
  void index(const CacheEntry& entry, FileIds ids);
  std::function<void(const ContentId&)> on_indexed;  // may be null
  // See Catalog::overhead_of(); as of the last look() or index().
  std::uint64_t overhead_of(const ContentId& id) const;
  FileLedger& files() { return files_; }
  // Returns a job that waits for pending changes, and makes the entry's folder.
  std::function<Status(const std::stop_token&)> preparer(const ContentId& id, Resume resume) const;

  // The space that removing the entry frees, if no other entry shares its files.
  std::uint64_t disk_bytes(const CacheEntry& entry) const;
  std::shared_ptr<const PendingRemovals> pending_removals() const { return removals_; }
  const StoreClock& clock() const { return clock_; }
  // While the saved clock is unreadable, the latest use of an entry stands in for it.
  void on_loaded(const EntryRecord& record);
  void save_clock();

 private:
  void empty_removed(std::uint64_t bytes);
  // Returns the space that is freed with the data.
  std::uint64_t forget_files(const CacheEntry& entry);

  net::Loop& loop_;
  const std::shared_ptr<const Catalog> catalog_;
  const bool keeps_records_;
  StoreClock clock_{0, net::Loop::now()};
  net::SavedState clock_file_;
  std::multiset<ContentId> removing_;
  FileLedger files_{catalog_->block_bytes()};
  std::map<ContentId, std::uint64_t> overheads_;
  const std::shared_ptr<PendingRemovals> removals_ = std::make_shared<PendingRemovals>();
  const std::shared_ptr<StoreThreads> threads_ = std::make_shared<StoreThreads>();
  net::Lifetime lifetime_;
};

}  // namespace p2p::engine
