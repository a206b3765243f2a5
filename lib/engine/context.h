// Context: the parts that all classes of one LocalEngine share.
#pragma once

#include <algorithm>
#include <deque>
#include <map>
#include <memory>
#include <stop_token>

#include "engine/report.h"
#include "engine/seed/seed.h"
#include "net/loop.h"
#include "origin/client.h"
#include "storage/records/suspects.h"

namespace p2p::engine {

class Cache;
class CheckNotes;
class Evictor;
class LostTargets;
class Network;
class Siblings;
class SwarmTap;
struct OriginHost;

// The blobs that most recently failed their SHA-256 check; see Assurance::mismatches.
class Mismatches {
 public:
  static constexpr std::size_t kMaxFailures = 1024;

  unsigned count(const ContentId& id) const {
    return static_cast<unsigned>(std::ranges::count(ids_, id));
  }
  void add(const ContentId& id) {
    ids_.push_back(id);
    if (ids_.size() > kMaxFailures) ids_.pop_front();
  }

 private:
  std::deque<ContentId> ids_;
};

struct Context {
  net::Loop& loop;
  Network& network;
  std::shared_ptr<origin::Client> origins;
  bool is_daemon = false;  // see EngineConfig
  OnFetcherGone on_fetcher_gone = nullptr;
  // These three are null in an engine without a cache.
  std::shared_ptr<Cache> cache = nullptr;
  Evictor* evictor = nullptr;
  LostTargets* lost_targets = nullptr;
  std::function<void(const EntryRecord&)> on_sealed = nullptr;
  // See Contents::older_versions_of().
  std::function<OpenOldSources(const ContentId&)> find_older = nullptr;
  bool stores_changes = false;               // see EngineConfig
  OnSuspects on_suspects = report_suspects;  // for worker threads
  std::shared_ptr<OriginHost> origin_host = nullptr;
  // The owners for which the cluster keeps a content on this host; see LocalEngine::keep().
  std::multimap<ContentId, std::string> replicas = {};
  std::function<void(const ContentId&)> on_replica_changed = [](const ContentId&) {};
  Siblings* siblings = nullptr;
  CheckNotes* check_notes = nullptr;
  std::map<ContentId, std::weak_ptr<SwarmTap>> taps = {};  // an open one may host that swarm
  Counters counters = {};
  Mismatches mismatches = {};
  std::stop_source stop = std::stop_source();

  // Frees the swarm of this content, if a tap or a topic has it.
  void close_tap(const ContentId& id);
  // Somebody has asked to keep it in the store.
  bool is_kept(const EntryRecord& record) const {
    return record.is_pinned() || replicas.contains(record.content);
  }
  // Of the cache's clock, if there is one.
  std::optional<std::int64_t> store_time() const;
  bool is_stopping() const { return stop.stop_requested(); }
  Error stopping_error() const {
    return interrupted_error(is_daemon ? "the agent is stopping" : "interrupted");
  }
};

}  // namespace p2p::engine
