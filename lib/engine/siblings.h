// Siblings: blobs of other listings, which may have some of the same objects. A host offers the
// tables of its folders in a note for each topic: a prefix of a bucket, or a repository of a hub.
#pragma once

#include <map>
#include <memory>
#include <string>
#include <vector>

#include "engine/notes.h"
#include "engine/stored_list.h"
#include "engine/swarm_tap.h"
#include "net/lifetime.h"

namespace p2p::engine {

inline constexpr std::size_t kMaxOfferedTopics = 256, kMaxAskedTopics = 8, kMaxTaps = 64;

// The topics whose folders may have the objects of an entry with this name, the nearest first.
// Empty unless it is from a bucket or a hub.
std::vector<std::string> topics_of(const std::string& name);

// Makes the table of a blob's objects. It is created on the loop, and may be used on any thread.
class TableMaker {
 public:
  TableMaker(const Context& context, const Transfer& transfer);

  // Unless this is true, the others block.
  bool is_loaded() const { return list_.is_loaded(); }
  // The largest objects; none while their keys are not known.
  ObjectTable make(std::size_t most_objects) const;
  // One for each entry of the manifest, or none while they are unknown.
  std::vector<Digest> keys() const;

 private:
  ObjectTable head_;
  StoredList list_;
  FileIds ids_;  // of its download; may be null
  bool is_complete_;
};

class Siblings {
 public:
  Siblings(Context& context, Contents& contents, Notes& notes)
      : context_(context), contents_(contents), notes_(notes) {}

  const Contents& contents() const { return contents_; }
  // Brings the notes in line with the entries.
  void update_offers();
  // The tables of one peer, or none. Nothing proves them; see accepts_claims().
  void ask(const std::string& topic, std::function<void(std::vector<ObjectTable>)> done);
  // Null if this host has an entry of the blob, or too many taps.
  std::shared_ptr<SwarmTap> tap(ObjectTable table, const std::string& topic,
                                const net::BandwidthLimits& limits);

 private:
  struct Offer {
    std::vector<const Transfer*> entries;  // the newest first
    std::vector<std::shared_ptr<SwarmTap>> taps;
  };
  void offer(const std::string& topic, const Offer& offer);

  Context& context_;
  Contents& contents_;
  Notes& notes_;
  struct Offered {
    std::vector<std::pair<ContentId, bool>> blobs;  // in its note, and whether each is complete
    // A worker is loading the lists, or has found no keys in them.
    bool awaits_lists = false;
  };
  std::map<std::string, Offered> offered_;  // by topic
  net::Lifetime lifetime_;
};

}  // namespace p2p::engine
