// SwarmRead: reads a range of a blob from the store as its chunks arrive. The reads run on other
// threads, so the caller can give up on a disk that hangs.
#pragma once

#include <atomic>
#include <memory>
#include <stop_token>

#include "engine/reader.h"
#include "net/descriptor_plan.h"
#include "net/disk_thread.h"

namespace p2p::images {

// With this many reads that have not returned, further ones fail.
inline constexpr unsigned kMaxStoreReads = 2 * net::kMostHttp;

class SwarmRead {
 public:
  struct Threads {
    net::DiskThread pool{kMaxStoreReads};
    const std::shared_ptr<std::atomic<unsigned>> reads = std::make_shared<std::atomic<unsigned>>();
  };

  SwarmRead(Threads& threads, std::shared_ptr<engine::Reader> reader, std::uint64_t first,
            std::uint64_t length);
  ~SwarmRead();

  // The next bytes, valid until the next call. Empty if none came within `timeout`.
  Result<ByteView> next(Duration timeout, const std::stop_token& stop);
  // After an empty result: stops once next() is worth calling again.
  std::stop_token on_change() const;

 private:
  struct State;
  Threads& threads_;
  const std::shared_ptr<State> state_;  // shared with the running read
};

}  // namespace p2p::images
