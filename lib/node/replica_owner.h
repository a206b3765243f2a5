// ReplicaOwner: the part of a tracker or member that handles replica streams; see replica/.
#pragma once

#include <string>

#include "tracker/messages.h"
#include "tracker/peer_table.h"

namespace p2p::http {
class MetricsText;
}

namespace p2p::node {

class ReplicaOwner {
 public:
  virtual ~ReplicaOwner() = default;

  virtual void on_frame(tracker::ConnectionId id, const tracker::ReplicaFrame& frame) = 0;
  virtual void on_closed(tracker::ConnectionId id) = 0;
  // See StateFile::problem().
  virtual std::string state_problem() const = 0;
  // The response to /api/replicas.
  virtual std::string page_json() const = 0;
  virtual void add_metrics(http::MetricsText& metrics) const = 0;
};

}  // namespace p2p::node
