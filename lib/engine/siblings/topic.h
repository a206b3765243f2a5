// Topic: a prefix of a bucket, or a repository of a hub, under which hosts tell each other of their
// blobs. It offers the tables of this host's entries in a note, and remembers those of peers.
#pragma once

#include <functional>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "engine/notes.h"
#include "engine/siblings/heard_tables.h"
#include "engine/siblings/swarm_tap.h"
#include "node/note_exchange.h"

namespace p2p::engine {

class Topic {
 public:
  enum class Scope {
    kFolders,  // the listings of this very prefix, with any patterns
    kBelow,    // the folders and single objects below it
  };
  static ContentId id_of(Scope scope, const std::string& prefix);

  Topic(Context& context, const Contents& contents, const Notes& notes, Scope scope,
        const ContentId& id)
      : context_(context), contents_(contents), notes_(notes), scope_(scope), id_(id) {}

  Scope scope() const { return scope_; }
  const ContentId& id() const { return id_; }

  // ---- this host's entries ----

  // Neither looks at the other entries. Call set_offered() afterwards.
  void add(const EntryRecord& record);
  void remove(const ContentId& entry);
  const std::set<ContentId>& entries() const { return entries_; }
  bool has_shared_entries() const { return entries_.size() > unshared_.size(); }
  // If there are too many topics of a scope, those with the highest ranks are offered.
  std::int64_t rank() const { return scope_ == Scope::kBelow ? std::ssize(entries_) : newest_; }
  void set_offered(bool is_offered);
  // Adds a peer's table to the note, so that hosts which miss that peer still find its blob.
  void forward(std::shared_ptr<SwarmTap> tap);
  void leave_swarm();

  // ---- the peers' entries ----

  // Starts over if it is running.
  void survey();
  bool is_surveying() const { return survey_.ended == kNever; }
  // The last survey is old for what it has cost.
  bool is_due(Time now) const { return !is_surveying() && now >= due_at(); }
  // A survey is running, and began so soon after the last that the tables are still recent.
  bool is_refreshing() const { return is_surveying() && survey_.is_refresh; }
  // The time of the survey's first note, or else of its end; kNever before either.
  Time answered_at() const { return std::min(survey_.first_page, survey_.ended); }
  // Posts this once, at the survey's first note or its end.
  void watch(std::function<void()> on_news) { watchers_.push_back(std::move(on_news)); }
  // It has more hosts than one survey asks.
  bool is_crowded() const { return is_crowded_; }
  HeardTables& heard() { return heard_; }
  std::uint64_t heard_pages() const { return heard_pages_; }
  // Frees the peers' tables. False while they are recent.
  bool expire(Time now);

 private:
  using Note = node::NoteExchange::Note;
  struct Survey {
    Time began = Time::min(), first_page = kNever, ended = Time::min();
    bool is_refresh = false;
    std::size_t peers = 0, bytes = 0;
  };

  void update_swarm();
  void invalidate_note();
  void get_note(std::function<void(Note)> done);
  void make_note();
  Time due_at() const;
  void on_page(const Bytes& page, const Endpoint& sender);
  void on_surveyed(std::size_t peers);
  void tell_watchers();

  Context& context_;
  const Contents& contents_;
  const Notes& notes_;
  const Scope scope_;
  const ContentId id_;

  std::set<ContentId> entries_, unshared_;
  std::int64_t newest_ = 0;
  bool is_offered_ = false;
  std::shared_ptr<SwarmTap> forwarded_;
  Note note_;  // null while it is outdated
  std::uint64_t changes_ = 0;
  bool is_making_note_ = false;
  std::vector<std::function<void(Note)>> awaiting_note_;

  Survey survey_;
  bool is_crowded_ = false;
  HeardTables heard_;
  std::uint64_t heard_pages_ = 0;
  std::vector<std::function<void()>> watchers_;

  std::unique_ptr<node::NoteExchange> exchange_;  // while it is offered or surveyed
  net::Lifetime lifetime_;
};

}  // namespace p2p::engine
