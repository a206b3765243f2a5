// TableDaemon: a member of the cluster with its part of the hash table, and no content.
#pragma once

#include <memory>

#include "node/node.h"

namespace p2p::node {

struct TableDaemonConfig {
  GossipConfig gossip;
  KeyPair identity;
  Endpoint listen;  // TCP: where it answers announces
};

class TableDaemon {
 public:
  TableDaemon(net::Loop& loop, TableDaemonConfig config);
  // Where its datagrams come in, as others reach it.
  Result<Endpoint> start();
  void set_cluster_keys(const Keyring& keys);
  // From start() until run() returns.
  Node& node() { return *node_; }
  // Runs the loop until stop().
  void run();
  // Says good-bye to the other members first.
  void stop();

 private:
  net::Loop& loop_;
  TableDaemonConfig config_;
  std::unique_ptr<Node> node_;
  net::Timer leave_timer_;
};

}  // namespace p2p::node
