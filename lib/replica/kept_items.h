// KeptItems: the store entries that a holder's copies need. Thousands of images may share a layer,
// which is marked, watched and checked here once for all of them.
#pragma once

#include <map>
#include <memory>
#include <set>
#include <string>

#include "engine/local_engine.h"
#include "net/lifetime.h"

namespace p2p::replica {

// An older rehash is no evidence for a further request, however long that has been queued.
inline constexpr Duration kMaxRehashAge = std::chrono::minutes(10);

class KeptItems {
 public:
  explicit KeptItems(engine::LocalEngine& engine);

  // As LocalEngine::keep(). The result must not outlive this object.
  std::shared_ptr<void> keep(const ContentId& id, const std::string& owner);
  // Reads only the engine's state, not the disk.
  bool is_intact(const ContentId& id) const;

  // A copy with this item counts as complete, so take_damaged() must report the item's loss.
  void watch(const ContentId& id);
  bool is_watched(const ContentId& id) const { return items_.at(id).is_watched; }
  // Returns the watched items that are no longer intact, and stops watching them.
  std::set<ContentId> take_damaged();
  // Makes the engine notice changed or deleted files in the next `share` of all items.
  void check_files(double share);

  void on_rehashed(const ContentId& id, Time began);
  bool was_rehashed_after(const ContentId& id, Time time) const;

 private:
  struct Kept {
    std::map<std::string, std::weak_ptr<void>> marks;  // by owner
    bool is_watched = false;
    Time rehashed = Time::min();
  };

  engine::LocalEngine& engine_;
  std::map<ContentId, Kept> items_;
  std::set<ContentId> changed_;  // since take_damaged()
  ContentId last_checked_;
  double checks_due_ = 0;
  net::Lifetime lifetime_;
};

}  // namespace p2p::replica
