// Siblings: blobs of other listings, which may have some of the same objects. It files this host's
// entries under their topics, and limits the swarms of topics and taps.
#pragma once

#include <map>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "engine/siblings/topic.h"

namespace p2p::engine {

// An entry is offered and searched under this many prefixes.
inline constexpr std::size_t kMaxAskedTopics = 8;
// Each takes a swarm. The first limit is for each Topic::Scope.
inline constexpr std::size_t kMaxOfferedTopics = 256, kMaxSurveys = 512, kMaxTaps = 64;

// The topics whose folders may have the objects of an entry with this name, the nearest first.
// Empty unless it is from a bucket or a hub.
std::vector<std::string> topics_of(const std::string& name);

class Siblings {
 public:
  using Topics = std::vector<std::shared_ptr<Topic>>;

  Siblings(Context& context, Contents& contents, Notes& notes)
      : context_(context), contents_(contents), notes_(notes) {}
  Siblings(const Siblings&) = delete;
  ~Siblings() { context_.siblings = nullptr; }

  const Contents& contents() const { return contents_; }
  // Nothing proves a table; see accepts_claims().
  bool can_share() const;
  // The entry may have begun or ceased to be served, or have become complete.
  void on_changed(const ContentId& entry);
  void tick();

  // The topics whose blobs may have the entry's objects, that of its own folder first.
  Topics topics_to_search(const CacheEntry& entry);
  // Does nothing if too many are running.
  void survey(const std::shared_ptr<Topic>& topic);
  // Frees the swarm with this id, if a topic has it.
  void leave_swarm(const ContentId& id);

  // Null if this host has an entry of the blob.
  std::shared_ptr<SwarmTap> tap(const HeardTable& heard);
  // Whether the tap may join its swarm now. It is then kept until it leaves.
  bool admit(const std::shared_ptr<SwarmTap>& tap);

 private:
  struct Filed {
    std::vector<ContentId> topics;
    bool is_complete = false;
  };

  std::shared_ptr<Topic> topic(Topic::Scope scope, const std::string& prefix);
  std::vector<ContentId> topics_to_offer(const CacheEntry& entry);
  void file_changes();
  void update_offer(Topic& topic);
  void rank_offers(Topic::Scope scope);
  void drop_if_unused(const ContentId& topic);
  void release_taps();

  Context& context_;
  Contents& contents_;
  Notes& notes_;
  std::map<ContentId, std::shared_ptr<Topic>> topics_;
  std::map<ContentId, Filed> filed_;  // by entry
  std::set<ContentId> changed_;       // entries
  std::map<Topic::Scope, std::set<ContentId>> offered_;
  std::set<Topic::Scope> unranked_;  // their offers have changed at the limit
  std::set<ContentId> searched_;     // the topics that may remember tables
  std::set<std::shared_ptr<Topic>> surveyed_;
  std::vector<std::shared_ptr<SwarmTap>> joined_;
  net::Timer change_timer_{context_.loop, [this] { file_changes(); }};
};

}  // namespace p2p::engine
