#include "images/swarm_health.h"

#include "net/log.h"
#include "origin/retry.h"

namespace p2p::images {

Duration SwarmHealth::stall_time() const {
  return net::Loop::now() < stalls_until_.load() ? kKnownStallTime : kStallTime;
}

void SwarmHealth::on_stall(const engine::BlobSource& blob, std::uint64_t stored, Duration waited) {
  if (waited >= kStallTime) {
    const Time now = net::Loop::now();
    if (stalls_until_.exchange(now + kStallMemory) <= now)
      net::log_warn("the download of " + blob.name +
                    " has stalled; the mirror forwards such requests to their upstream");
    return;
  }
  if (is_watching_.exchange(true)) return;
  watcher_.post([this, id = blob_id(blob.digest, blob.kind()), stored, waited] {
    if (origin::pause_for(kStallTime - waited, waiting_->ended())) {
      const bool has_moved =
          waiting_->stored_bytes(id, net::Loop::now() + kStallTime).value_or(0) > stored;
      stalls_until_ = has_moved ? Time::min() : net::Loop::now() + kStallMemory;
    }
    is_watching_ = false;
  });
}

}  // namespace p2p::images
