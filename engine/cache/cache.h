// Cache: the store folder as the loop sees it. Changes of the Catalog run on a worker thread, in
// the order of the calls. The Evictor decides what stays.
#pragma once

#include <set>

#include "engine/cache/room_to_come.h"
#include "engine/cache/store_clock.h"
#include "engine/cache/store_threads.h"
#include "engine/lifetime.h"
#include "engine/storage.h"
#include "net/loop.h"
#include "os/disk_space.h"

namespace p2p::engine {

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

  std::filesystem::path data_of(const Holding& holding) const override;
  void look(const Holding& holding, std::function<void(Found)> done) override;
  void configure(net::DownloadConfig& config, const Holding& holding, bool is_new,
                 Stage::Turn turn) override;
  void seal(const CacheEntry& entry, std::optional<std::vector<FileStamp>> as_checked,
            OnSealed done) override;
  void check_stamps(const CacheEntry& entry, std::function<void(bool)> done) override;
  void save(const CacheEntry& entry, OnDone done) override;

  const std::shared_ptr<const Catalog>& catalog() const { return catalog_; }
  // Errors are logged. Without a change, `done` follows all earlier changes.
  void change(std::function<Status(const Catalog&)> apply, OnDone done = nullptr);

  // Takes damaged data out of service: by Catalog::reopen() if possible, else by setting it aside.
  void reopen(const CacheEntry& entry, std::function<void(Found)> done);
  void set_aside_damaged(CacheEntry& entry);
  void remove_damaged(CacheEntry& entry);
  void remove_data(const CacheEntry& entry);
  void remove(const CacheEntry& entry, OnDone done);
  bool is_removing(const ContentId& id) const { return removing_.contains(id); }
  // Frees chunks of a partial entry. `wait_until_closed` blocks while its store is still open.
  void evict_chunks(CacheEntry& entry, const Bitfield& chunks,
                    std::function<void()> wait_until_closed);

  // The space that removing the entry frees.
  std::uint64_t disk_bytes(const CacheEntry& entry) const;
  // Includes what pending removals will free. Nothing if the file system does not say.
  std::optional<std::uint64_t> free_bytes() const;
  std::optional<DiskSpace> disk() const;

  const StoreClock& clock() const { return clock_; }
  void save_clock();

 private:
  void empty_removed(std::uint64_t bytes);

  net::Loop& loop_;
  const std::shared_ptr<const Catalog> catalog_;
  const bool keeps_records_;
  const StoreClock clock_;
  std::multiset<ContentId> removing_;
  const std::shared_ptr<RoomToCome> room_to_come_ = std::make_shared<RoomToCome>();
  const std::shared_ptr<StoreThreads> threads_ = std::make_shared<StoreThreads>();
  Lifetime lifetime_;
};

}  // namespace p2p::engine
