// SiblingSearch: for a download that is to read its origin, finds the objects in other blobs: those
// of this host first, then those of peers. It goes on searching, less and less often, since other
// hosts may start later, or have been left out of a survey.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <vector>

#include "engine/cache_entry.h"
#include "engine/context.h"
#include "engine/url/download/object_sources.h"
#include "node/swarm/swarm_session.h"

namespace p2p {
struct ObjectTable;
}

namespace p2p::engine {

class Topic;
class Transfer;
struct TableMatch;

class SiblingSearch {
 public:
  // It fills `sources`. `on_ready` is posted when the first search has ended.
  SiblingSearch(Context& context, const CacheEntry& entry, FileIds ids,
                const node::SwarmSession& session, std::shared_ptr<ObjectSources> sources,
                std::function<void()> on_ready);

  // Call it several times a second while the origin is to be read. False until the first search
  // has ended, which may be within the call.
  bool update(Time now);

 private:
  // By file key: the missing objects that only the origin has so far.
  using Wanted = std::multimap<Digest, std::size_t>;

  enum class Phase { kStore, kUnloadedLists, kPeers, kReady };  // of the first search

  bool is_single() const { return entry_.manifest->root != Manifest::Root::kFolder; }
  Wanted wanted() const;
  bool is_usable(const ObjectTable& table) const;
  void search(Time now);
  std::vector<Transfer*> stored_candidates() const;
  bool search_store(Wanted& wanted, bool may_wait);
  bool search_unloaded(const Wanted& wanted);
  void ask_peers(Time now);
  Time end_of_wait() const;
  void watch(Topic& topic);
  void resume();
  std::vector<TableMatch> matches_for(const Wanted& wanted) const;
  bool use_peers();

  Context& context_;
  const CacheEntry& entry_;
  const FileIds ids_;
  const node::SwarmSession& session_;
  const std::shared_ptr<ObjectSources> sources_;
  const std::function<void()> on_ready_;
  const std::vector<std::shared_ptr<Topic>> topics_;
  std::set<ContentId> tried_;  // entries of this host, and failed taps
  std::map<ContentId, std::shared_ptr<SwarmTap>> taps_;
  Phase phase_ = Phase::kStore;
  bool has_searched_unloaded_ = false;
  unsigned surveys_ = 0;
  std::optional<std::uint64_t> used_pages_;  // see Topic::heard_pages()
  Duration pause_;
  Time first_search_ = kNever, first_survey_ = kNever, next_search_ = Time::min();
  net::Timer wait_timer_;
  net::Lifetime lifetime_;
};

}  // namespace p2p::engine
