// Contents: the transfers of an engine, by content id.
#pragma once

#include <map>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "engine/transfer.h"
#include "storage/reuse/shared_files.h"

namespace p2p::engine {

class Contents {
 public:
  explicit Contents(Context& context) : context_(context) {}

  // Adds the entries of the cache.
  Status load();
  // Tries again to read an entry that was unreadable. Fails while its record still is.
  Status reread(const ContentId& id);
  // Updates the records. The node updates the swarms.
  void on_keys_changed();
  // Moves a complete content to the swarm of this link, and disconnects its peers.
  void change_access(Transfer& transfer, const Link& link);
  // The content must be new.
  Transfer& add(const ContentId& id, std::shared_ptr<Storage> storage, EntryKind kind = {});
  // The entry that can take this request; null if a new one is needed. A link may name the id of a
  // blob, but has no data then. So a blob replaces the entry of such a link, and refuses the link.
  Result<Transfer*> entry_for(const ContentId& id, Consumer& consumer);
  // A new entry of a folder takes the files of an unfinished one with an earlier listing, and
  // removes that. False if there is none.
  bool take_over_files(EntryEditor& edit, const Consumer& consumer);
  // Fails its consumers, and removes it from the cache. `done` runs when that is on disk.
  void remove(ContentId id, OnDone done = nullptr);

  // Null if there is none.
  Transfer* get(const ContentId& id) const;
  // Returns T() for an unknown id.
  template <typename T>
  T query(const ContentId& id, auto of_transfer) const {
    Transfer* const transfer = get(id);
    return transfer != nullptr ? T(std::invoke(of_transfer, *transfer)) : T();
  }
  const CacheEntry* entry(const ContentId& id) const {
    return get(id) != nullptr ? &get(id)->entry() : nullptr;
  }
  const std::map<ContentId, std::unique_ptr<Transfer>>& all() const { return transfers_; }
  // Those that do not rest; see transfer.h. They include all downloads, seeded paths and targets.
  const std::map<ContentId, Transfer*>& awake() const { return awake_; }
  // Saves the changed records, and lets idle transfers rest.
  void flush();
  // By what `p2p list` and a tracker's page show: a name, a seeded path, or a prefix of the content
  // id (in hex, or as in a link) or of the swarm id. kUsage unless exactly one content matches.
  // It finds only what is visible to the user. Under a cluster key, the whole id is a link.
  Result<ContentId> find(const std::string& given, const Requester& user = {}) const;
  // The same, but the name of an image gives all its blobs.
  Result<std::vector<ContentId>> find_all(const std::string& text,
                                          const Requester& user = {}) const;
  // False for an unknown id. A replica belongs to the cluster, and so is visible to all.
  bool is_visible(const ContentId& id, const Requester& user) const;
  // The length of a blob that is stored or being fetched.
  std::optional<std::uint64_t> bytes_of_blob(const ContentId& id) const;
  // The same for a public file in any entry.
  std::optional<std::uint64_t> bytes_of_file(const Sha256& digest) const;
  // The entries whose files an entry with this record may share, the newest first. The files of
  // targets must not be linked.
  std::vector<FileSource> sources_for(const EntryRecord& record, bool with_targets = false) const;
  // The older versions against which a content's chunks are encoded: those that a request has
  // named, and then similar contents. Null if there is none.
  OpenOldSources older_versions_of(const ContentId& id) const;
  // At least the entries that may have a file of this one.
  std::vector<Transfer*> candidates_for(const EntryRecord& record) const;
  // Shared files count once.
  std::uint64_t stored_bytes() const;

 private:
  void restore(Left left);
  void expose_seeded_path(const EntryRecord& record, bool has_private_paths);
  std::optional<ContentId> find_whole_id(const std::string& text, const Requester& user) const;
  void erase(const ContentId& id);

  Context& context_;
  std::map<ContentId, Transfer*> awake_;
  std::uint64_t resting_bytes_ = 0;  // the counted bytes of all others
  std::map<ContentId, std::unique_ptr<Transfer>> transfers_;
  // All entries, less those that candidates_for() has found to be single files of a URL.
  mutable std::set<ContentId> may_have_objects_;
  // The same for single files that are named by their digest, such as the layers of images.
  mutable std::set<ContentId> may_have_layers_;
  net::Lifetime lifetime_;
};

}  // namespace p2p::engine
