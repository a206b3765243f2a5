// SwarmTap: reads a blob from its swarm without storing it. Its neighbours see a peer that never
// has a chunk.
#pragma once

#include <memory>
#include <string>

#include "content/object_table.h"
#include "engine/context.h"
#include "engine/download/object_sources.h"
#include "node/swarm/hosted_swarm.h"

namespace p2p::engine {

// Its source fails when a read has waited this long while no data came.
inline constexpr Duration kTapTimeout = std::chrono::seconds(8);

class SwarmTap {
 public:
  // The node must not host the blob. `topic`: see Siblings.
  SwarmTap(Context& context, ObjectTable table, std::string topic,
           const net::BandwidthLimits& limits);
  SwarmTap(const SwarmTap&) = delete;
  ~SwarmTap() { close(); }

  const ObjectTable& table() const { return table_; }
  const std::string& topic() const { return topic_; }
  // Its offsets are those of the blob.
  const std::shared_ptr<ObjectSource>& source() const { return source_; }
  // Read-ahead stays within such ranges.
  void will_read(std::uint64_t offset, std::uint64_t bytes);
  bool is_open() const { return swarm_ != nullptr; }
  // Leaves the swarm, and fails all reads.
  void close();

 private:
  class Window;
  void steer();
  void tick();

  Context& context_;
  const ObjectTable table_;
  const std::string topic_;
  net::Lifetime lifetime_;
  const std::shared_ptr<Window> window_;
  const std::shared_ptr<ObjectSource> source_;
  node::HostedSwarm* swarm_ = nullptr;  // owned by the node
  std::uint64_t received_bytes_ = 0;
  Time progressed_ = net::Loop::now();
  net::Timer timer_;
};

}  // namespace p2p::engine
