#include "engine/siblings/siblings.h"

#include <algorithm>
#include <utility>

#include "absl/strings/str_join.h"
#include "absl/strings/str_split.h"
#include "engine/access.h"
#include "engine/cache/limits.h"
#include "engine/network.h"
#include "engine/url/sync/url_blob.h"
#include "origin/url.h"

namespace p2p::engine {
namespace {

static_assert(kMaxContents <= node::kMaxHostedSwarms &&
              kMaxBlobs + kMaxNotes + 2 * kMaxReplicaNotes + 2 * kMaxOfferedTopics + kMaxSurveys +
                      kMaxTaps <=
                  node::kMaxHostedBlobs);

bool serves_objects(const Transfer* transfer) {
  if (transfer == nullptr || transfer->swarm() == nullptr) return false;
  const StoredBlob* const blob = transfer->entry().record.blob();
  const bool has_table = blob != nullptr && blob->kind >= BlobKind::kUrl;
  return has_table && transfer->entry().manifest_or_sample() != nullptr;
}

bool is_folder_entry(const CacheEntry& entry) {
  return entry.manifest_or_sample()->root == Manifest::Root::kFolder;
}

}  // namespace

std::vector<std::string> topics_of(const std::string& name) {
  const std::string url = url_of_name(name);
  const origin::SchemeTraits& scheme = origin::scheme_traits(url);
  if (!scheme.lists_files) return {};
  const bool is_hub = scheme.has_revisions;
  // The scheme, nothing, and the bucket or the owner come first.
  std::vector<std::string> parts =
      absl::StrSplit(url.substr(0, is_hub ? url.find('@') : url.npos), '/');
  const std::size_t least = !is_hub ? 3 : parts[2] == "datasets" || parts[2] == "spaces" ? 5 : 4;
  parts.resize(is_hub ? least : std::max(least, parts.size() - 1));
  std::vector<std::string> topics;
  for (; parts.size() >= least && topics.size() < kMaxAskedTopics; parts.pop_back())
    topics.push_back(absl::StrJoin(parts, "/"));
  return topics;
}

bool Siblings::can_share() const {
  return accepts_claims(context_.network.config()) && context_.network.can_find_peers({});
}

void Siblings::tick() {
  for (const Topic::Scope scope : std::exchange(unranked_, {})) rank_offers(scope);
  release_taps();
  std::erase_if(context_.taps, [](const auto& each) { return each.second.expired(); });
  std::erase_if(surveyed_, std::not_fn(&Topic::is_surveying));

  for (const ContentId& id : std::set(searched_)) {
    const std::shared_ptr<Topic>& topic = topics_.at(id);
    const bool has_search = topic.use_count() > 1;
    if (has_search || !topic->expire(net::Loop::now())) continue;
    searched_.erase(id);
    drop_if_unused(id);
  }
}

// ---- topics ----

std::shared_ptr<Topic> Siblings::topic(Topic::Scope scope, const std::string& prefix) {
  const ContentId id = Topic::id_of(scope, prefix);
  std::shared_ptr<Topic>& topic = topics_[id];
  if (!topic) topic = std::make_shared<Topic>(context_, contents_, notes_, scope, id);
  return topic;
}

void Siblings::drop_if_unused(const ContentId& topic) {
  if (topics_.at(topic)->entries().empty() && !searched_.contains(topic)) topics_.erase(topic);
}

void Siblings::leave_swarm(const ContentId& id) {
  if (const auto found = topics_.find(id); found != topics_.end()) found->second->leave_swarm();
}

// A single object needs no other single one, since their hosts meet in its own swarm.
Siblings::Topics Siblings::topics_to_search(const CacheEntry& entry) {
  file_changes();
  const std::vector<std::string> prefixes = topics_of(entry.record.name);
  Topics topics;
  topics.reserve(prefixes.size() + 1);
  for (const std::string& prefix : prefixes)
    topics.push_back(topic(Topic::Scope::kFolders, prefix));
  if (!prefixes.empty() && is_folder_entry(entry))
    topics.push_back(topic(Topic::Scope::kBelow, prefixes.front()));

  for (const auto& each : topics) searched_.insert(each->id());
  return topics;
}

void Siblings::survey(const std::shared_ptr<Topic>& topic) {
  std::erase_if(surveyed_, std::not_fn(&Topic::is_surveying));
  if (surveyed_.size() == kMaxSurveys) return;
  surveyed_.insert(topic);
  topic->survey();
}

// ---- offers ----

// A fetch without a store ends too soon to be worth the announces for the prefixes above it.
std::vector<ContentId> Siblings::topics_to_offer(const CacheEntry& entry) {
  std::vector<ContentId> topics;
  for (const std::string& prefix : topics_of(entry.record.name)) {
    if (topics.empty() && is_folder_entry(entry))
      topics.push_back(topic(Topic::Scope::kFolders, prefix)->id());
    else if (context_.cache)
      topics.push_back(topic(Topic::Scope::kBelow, prefix)->id());
  }
  return topics;
}

void Siblings::on_changed(const ContentId& entry) {
  changed_.insert(entry);
  change_timer_.arm(net::Loop::now());
}

void Siblings::file_changes() {
  std::set<ContentId> touched;
  for (const ContentId& id : std::exchange(changed_, {})) {
    const CacheEntry* const entry =
        serves_objects(contents_.get(id)) ? contents_.entry(id) : nullptr;
    if (const auto filed = filed_.find(id); filed != filed_.end()) {
      if (entry != nullptr && entry->is_complete() == filed->second.is_complete) continue;
      for (const ContentId& topic : filed->second.topics) {
        topics_.at(topic)->remove(id);
        touched.insert(topic);
      }
      filed_.erase(filed);
    }

    if (entry == nullptr) continue;
    const Filed& filed = filed_[id] = {topics_to_offer(*entry), entry->is_complete()};
    for (const ContentId& topic : filed.topics) {
      topics_.at(topic)->add(entry->record);
      touched.insert(topic);
    }
  }

  for (const ContentId& topic : touched) {
    if (can_share()) update_offer(*topics_.at(topic));
    drop_if_unused(topic);
  }
}

void Siblings::update_offer(Topic& topic) {
  std::set<ContentId>& offered = offered_[topic.scope()];
  const bool is_full = offered.size() == kMaxOfferedTopics;
  if (is_full && topic.has_shared_entries() != offered.contains(topic.id()))
    unranked_.insert(topic.scope());

  if (!topic.has_shared_entries())
    offered.erase(topic.id());
  else if (!is_full)
    offered.insert(topic.id());
  topic.set_offered(offered.contains(topic.id()));
}

// Among equals an offered topic stays, which saves two announces.
void Siblings::rank_offers(Topic::Scope scope) {
  std::set<ContentId>& offered = offered_[scope];
  std::vector<Topic*> ranked;
  for (const auto& [id, topic] : topics_)
    if (topic->scope() == scope && topic->has_shared_entries()) ranked.push_back(topic.get());
  std::ranges::sort(ranked, {}, [&](const Topic* each) {
    return std::pair(each->rank(), offered.contains(each->id()));
  });

  for (std::size_t left = ranked.size(); Topic* const topic : ranked) {
    const bool is_offered = left-- <= kMaxOfferedTopics;
    const bool has_changed =
        is_offered ? offered.insert(topic->id()).second : offered.erase(topic->id()) > 0;
    if (has_changed) topic->set_offered(is_offered);
  }
}

// ---- taps ----

std::shared_ptr<SwarmTap> Siblings::tap(const HeardTable& heard) {
  const ObjectTable& table = *heard.table;
  const ContentId id = table.content();
  if (auto tap = context_.taps[id].lock(); tap && tap->is_open()) {
    if (tap->table()->edition != table.edition || tap->table()->bytes != table.bytes)
      return nullptr;
    tap->set_table(heard);
    return tap;
  }
  if (contents_.get(id) != nullptr || notes_.is_asking(id)) return nullptr;
  if (table.bytes == 0 || table.bytes > kMaxBlobBytes) return nullptr;

  auto tap = std::make_shared<SwarmTap>(context_, heard);
  context_.taps[id] = tap;
  return tap;
}

bool Siblings::admit(const std::shared_ptr<SwarmTap>& tap) {
  release_taps();
  if (joined_.size() == kMaxTaps) {
    std::ranges::sort(joined_, {}, &SwarmTap::used_at);
    if (std::ranges::none_of(joined_, &SwarmTap::leave_if_idle)) return false;
    release_taps();
  }
  joined_.push_back(tap);
  return true;
}

void Siblings::release_taps() {
  for (const auto& tap : joined_) {
    if (tap->is_open()) continue;
    const ContentId failed = tap->table()->content();
    for (const ContentId& topic : searched_) topics_.at(topic)->heard().forget(failed);
  }
  std::erase_if(joined_, std::not_fn(&SwarmTap::has_joined));
}

}  // namespace p2p::engine
