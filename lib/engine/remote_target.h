// RemoteTarget: the target of a request to an engine with a cache, which only the requesting
// process may write to. Thread-safe.
#pragma once

#include <memory>

#include "storage/download/store.h"

namespace p2p::engine {

class RemoteTarget {
 public:
  virtual ~RemoteTarget() = default;

  // True: the target is to be the host's only copy, and open() is used in place of offer().
  virtual bool is_only_copy() const = 0;
  // Makes it so, for a request with a TargetOffer that is not open yet. On the loop's thread.
  virtual void become_only_copy() = 0;
  // As Store::open(). Blocks.
  virtual Result<std::unique_ptr<DownloadStore>> open(std::shared_ptr<const Manifest> manifest,
                                                      const ContentId& content,
                                                      const StoreOptions& options) = 0;

  // A verified chunk is being written to the cache. A target that lags behind misses it, and
  // copies it afterwards.
  virtual void offer(ChunkIndex chunk, ByteView bytes) = 0;
  // The offered chunks may not be those of the content, as after a blob's failed check. Final.
  virtual void revoke() = 0;
};

}  // namespace p2p::engine
