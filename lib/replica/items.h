// The items of a request in an engine's store: converts between entries and items, and fetches
// them.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <set>
#include <vector>

#include "engine/local_engine.h"
#include "net/lifetime.h"
#include "replica/holder.h"
#include "replica/kept_items.h"
#include "replica/request.h"

namespace p2p::replica {

// The entry must be complete, and shared with peers.
Result<Item> item_of(const engine::LocalEngine& engine, const ContentId& content);

// Fetches the item from peers only. `folder`: the manifest of a blob that is a folder.
engine::Source source_of(const Request& request, const Item& item,
                         std::shared_ptr<const Manifest> folder);

// See Item::Blob::fingerprint. It does not depend on the blob's name, which differs between hosts.
ContentId fingerprint_of(Manifest manifest);

// See LocalEngine::purge(). Returns what keeps any of the items for now, or an empty string.
std::string purge_items(engine::LocalEngine& engine, const Request& request);

// Brings the items of one request into the agent's store, and holds them there.
class StoredCopy {
 public:
  // `on_outcome` gets success once, and an error at most once, also after success. It is never
  // called from these methods, and must not destroy the copy. `replaced` may be null; its items
  // stay in the store until these are complete.
  StoredCopy(engine::LocalEngine& engine, KeptItems& kept, const StartCopy& start,
             std::unique_ptr<StoredCopy> replaced, std::function<void(const Status&)> on_outcome);

  // Call one of these once. restore() is for the agent's start, when the engine examines all files
  // anyway, and returns is_intact().
  void fetch();
  bool restore();

  // Reads only the engine's state, not the disk.
  bool is_intact() const;
  bool has_any(const std::set<ContentId>& items) const;
  const Request& request() const { return *request_; }

 private:
  void prepare(std::size_t index);
  void open(std::size_t index, std::shared_ptr<const Manifest> folder);
  void on_complete(std::size_t index);
  void on_stored(const Status& stored);
  void finish();
  void fail(const Error& why);

  engine::LocalEngine& engine_;
  KeptItems& kept_;
  const RequestPtr request_;
  const bool is_urgent_;
  const std::optional<Time> verifies_after_;
  std::unique_ptr<StoredCopy> replaced_;
  const std::function<void(const Status&)> on_outcome_;
  std::vector<std::shared_ptr<void>> marks_;  // keep the data also after a failure
  std::vector<std::unique_ptr<engine::Handle>> handles_;
  std::size_t stored_ = 0;
  bool has_failed_ = false;
  net::Lifetime lifetime_;
};

}  // namespace p2p::replica
