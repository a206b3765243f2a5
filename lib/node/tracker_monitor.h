// TrackerMonitor: logs and reports the health of the trackers that a node uses.
//
// Configured trackers are also probed, so that a wrong address shows before any content needs it. A
// probe is a lookup at the interval that the tracker sets, on the connection that announces use.
#pragma once

#include <list>
#include <vector>

#include "crypto/keyring.h"
#include "net/loop.h"
#include "net/service_health.h"
#include "node/owner_connections.h"

namespace p2p::node {

class TrackerMonitor {
 public:
  // `connections` must outlive it. `keys` is empty in an open cluster.
  TrackerMonitor(net::Loop& loop, OwnerConnections& connections, std::vector<HostPort> configured,
                 const Keyring& keys);
  ~TrackerMonitor();

  void set_keys(const Keyring& keys);
  const net::ServiceTable& check();

 private:
  class Probe;

  net::Loop& loop_;
  OwnerConnections& connections_;
  std::vector<HostPort> configured_;
  std::list<Probe> probes_;
  net::ServiceTable table_{"tracker"};
  net::Timer timer_;
};

}  // namespace p2p::node
