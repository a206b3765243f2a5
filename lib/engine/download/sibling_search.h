// SiblingSearch: for a download that is to read its origin, finds the objects in other blobs: those
// of this host first, then those of peers. It goes on searching, less and less often, since hosts
// that start at the same moment do not see each other.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <set>
#include <vector>

#include "engine/cache_entry.h"
#include "engine/context.h"
#include "engine/download/object_sources.h"
#include "node/swarm/swarm_session.h"

namespace p2p {
struct ObjectTable;
}

namespace p2p::engine {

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

  Wanted wanted() const;
  std::uint64_t bytes_of(const Wanted& objects) const;
  bool is_usable(const ObjectTable& table) const;
  bool search_store(Wanted& wanted, bool may_wait);
  bool search_unloaded(const Wanted& wanted);
  void use_peers(std::vector<ObjectTable> tables);
  void assign(const ObjectTable& table, const std::shared_ptr<ObjectSource>& source, Wanted& wanted,
              SwarmTap* tap = nullptr);

  Context& context_;
  const CacheEntry& entry_;
  const FileIds ids_;
  const node::SwarmSession& session_;
  const std::shared_ptr<ObjectSources> sources_;
  const std::function<void()> on_ready_;
  const std::vector<std::string> topics_;
  std::set<ContentId> tried_;
  std::vector<std::shared_ptr<SwarmTap>> taps_;
  std::size_t questions_ = 0;
  bool is_ready_ = false, has_searched_unloaded_ = false;
  Duration pause_;
  Time first_search_ = kNever, next_search_ = Time::min();
  net::Lifetime lifetime_;
};

}  // namespace p2p::engine
