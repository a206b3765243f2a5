// BlobAttempts: sets up the successive downloads of one blob. Peers sign the chunks that they read
// from the origin, so after a wrong checksum the next download leaves out the likeliest culprit. It
// needs only the chunks of the objects that were wrong.
#pragma once

#include <memory>

#include "engine/consumers.h"
#include "engine/context.h"
#include "engine/entry_editor.h"
#include "engine/url/download/blob_fetch.h"

namespace p2p::engine {

// The last download uses only the origin.
inline constexpr unsigned kMaxBlobAttempts = 3;

class BlobAttempts {
 public:
  // Null unless the entry is a blob. kCorrupt if no request says how to check it.
  Result<std::unique_ptr<BlobFetch>> next(Context& context, const CacheEntry& entry,
                                          const Consumers& consumers) const;
  // `failed` had the wrong digest. False if another download cannot help.
  bool may_retry(const BlobFetch& failed, const std::string& name, const Error& why);
  // Gives the entry the hashes and proofs of a finished download, and saves them.
  void on_complete(const BlobFetch& finished, EntryEditor& edit, Cache& cache);
  void reset() { *this = {}; }

 private:
  RefusedSigners refused_;
  bool borrows_ = true;
  std::set<std::string> reread_;  // objects that the origin has sent wrong once
};

}  // namespace p2p::engine
