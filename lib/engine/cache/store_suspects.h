// StoreSuspects: the suspect files (storage/records/suspects.h) of an engine with a store. Each
// entry that has a new suspect among its files, by any hard link, is verified again. They take
// turns, so that the later ones can link the repaired file. A request verifies its entry at once.
#pragma once

#include <deque>
#include <optional>

#include "engine/contents.h"
#include "net/inbox.h"
#include "net/state/saved_state.h"
#include "storage/records/suspects.h"

namespace p2p::engine {

// Entries wait this long for the repair of another, which may have no source.
inline constexpr Duration kSharedRepairWait = std::chrono::seconds(30);

class StoreSuspects {
 public:
  // Sets the context's on_suspects. The context must have a cache.
  StoreSuspects(Context& context, Contents& contents);

  const Suspects& all() const { return all_; }
  const std::string& tag() const { return tag_; }
  // When `done` runs, no entry's record vouches for these files any more.
  void merge(const Suspects& others, OnDone done);
  void tick();

 private:
  void apply(Suspects added, OnDone done);

  Context& context_;
  Contents& contents_;
  Suspects all_;
  std::string tag_;  // of all_
  std::deque<ContentId> waiting_;
  std::optional<ContentId> repairing_;
  Time repair_deadline_;
  net::SavedState file_;
  net::Inbox inbox_;
  net::Lifetime lifetime_;
};

}  // namespace p2p::engine
