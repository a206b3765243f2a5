// SwarmTap: reads a blob from its swarm without storing it. Its neighbours see a peer that never
// has a chunk. It is in the swarm only while it is read, so a download may have thousands.
#pragma once

#include <memory>

#include "engine/context.h"
#include "engine/siblings/heard_tables.h"
#include "engine/url/download/object_sources.h"
#include "node/swarm/hosted_swarm.h"

namespace p2p::engine {

// Its source fails when a read has waited this long while no data came.
inline constexpr Duration kTapTimeout = std::chrono::seconds(8);

class SwarmTap : public std::enable_shared_from_this<SwarmTap> {
 public:
  // The node must not host the blob.
  SwarmTap(Context& context, HeardTable heard);
  SwarmTap(const SwarmTap&) = delete;
  ~SwarmTap() { close(); }

  const std::shared_ptr<const ObjectTable>& table() const { return heard_.table; }
  // A later table of the same blob.
  void set_table(HeardTable heard) { heard_ = std::move(heard); }
  void set_limits(const net::BandwidthLimits& limits) { limits_ = limits; }
  // Without this, it fails soon if an unfinished blob lacks the next chunk.
  void wait_for_download() { waits_for_download_ = true; }
  // Its offsets are those of the blob.
  const std::shared_ptr<ObjectSource>& source() const { return source_; }
  // Read-ahead stays within such ranges.
  void will_read(std::uint64_t offset, std::uint64_t bytes);

  bool has_joined() const { return swarm_ != nullptr; }
  Time used_at() const { return used_at_; }
  // Leaves the swarm until the next read. False if a read is waiting.
  bool leave_if_idle();
  bool is_open() const { return !source_->has_failed; }
  // Leaves the swarm, and fails all reads.
  void close();

 private:
  class Window;
  enum class Listing { kNone, kAnnounced, kAlone };  // at the trackers

  EntryRecord record() const;
  void on_need();
  void join();
  void announce();
  void leave();
  void steer();
  Duration timeout() const;
  void tick();

  Context& context_;
  HeardTable heard_;
  net::BandwidthLimits limits_;
  bool waits_for_download_ = false;
  net::Lifetime lifetime_;
  const std::shared_ptr<Window> window_;
  const std::shared_ptr<ObjectSource> source_;
  node::HostedSwarm* swarm_ = nullptr;  // owned by the node
  Listing listing_ = Listing::kNone;
  std::uint64_t received_bytes_ = 0;
  Time progressed_, used_at_;
  net::Timer timer_;
};

}  // namespace p2p::engine
