// SyncAttempts: what the attempts of one command pass on. It does the I/O that its SyncLedger asks
// for, and words the outcome. Its calls may come from different threads, one at a time.
//
// Order of calls, for each attempt: prepare() unless it is the first, on_listed(), perhaps
// on_narrowed(), on_compared(), and on_failed().
#pragma once

#include "content/bitfield.h"
#include "engine/fetch_progress.h"
#include "engine/url/sync/object_spool.h"
#include "engine/url/sync/sync_ledger.h"

namespace p2p::engine {

class AccessCheck;

// A message only counts further objects.
inline constexpr std::size_t kMaxNamedChanges = 100;

class SyncAttempts {
 public:
  using ListingPtr = std::shared_ptr<const origin::Listing>;
  using ListAgain = std::function<Result<origin::Listing>()>;

  bool is_first() const { return ledger_.failed_attempts() == 0; }

  // Puts the spooled versions into `listing`, and removes objects that have vanished. Returns a
  // warning, unless all objects are those of the first listing. Blocks.
  Result<std::string> prepare(origin::Client& client, origin::Listing& listing,
                              const ListAgain& list_again, const SpoolOptions& options);
  void on_listed(const ListingPtr& listing);
  // The download has only these objects of that listing.
  void on_narrowed(ListingPtr listing) { fetched_ = std::move(listing); }
  // `held` has the objects of the download that it need not read. `access` may be null.
  void on_compared(Bitfield held, std::shared_ptr<const AccessCheck> access);
  void on_damaged(const std::string& path) { ledger_.on_damaged(path); }
  // After Cause::kSourceChanged. If the failure is final, this returns false and rewords it.
  bool on_failed(Error& why);

  // Frees the spool's disk space, once no copy of this has it.
  void forget_spool();
  // Keeps only the counts, for a retry that may come from another command.
  void forget_caller();

  const std::set<std::string>& damaged() const { return ledger_.damaged(); }
  const ObjectPlaces& spooled() const { return spooled_; }
  // Whether the origin has let an earlier attempt read the object with this key.
  bool was_allowed(const Digest& key) const { return std::ranges::binary_search(allowed_, key); }

  // These describe the failed attempts.
  ContentId content;
  FetchProgress progress;

 private:
  class Preparation;

  Error error_for(const SyncLedger::Fail& fail, Error change) const;

  SyncLedger ledger_;
  ListingPtr first_, last_, fetched_;
  Bitfield held_;
  std::shared_ptr<const AccessCheck> access_;
  std::vector<Digest> allowed_;  // sorted
  ObjectPlaces spooled_;
  std::map<std::string, Error> read_errors_;  // of the latest spool, by path
};

}  // namespace p2p::engine
