// HostState: the state that all sessions of one host share. It must outlive them.
#pragma once

#include "base/id.h"
#include "peer/dial_ramp.h"
#include "peer/local_dial_budget.h"
#include "peer/scheduler.h"

namespace p2p::peer {

struct HostState {
  explicit HostState(const PeerId& id, const Tuning& tuning = {}) : self(id), scheduler(tuning) {}

  const PeerId self;
  Scheduler scheduler;
  LocalDialBudget local_dials;
  DownloadBurst burst;
  // Set when a blob has waited for peers and met none, as when the trackers are down or list only
  // dead hosts. Later blobs then go to their origins sooner, until one of them meets a peer.
  bool are_peers_missing = false;
};

}  // namespace p2p::peer
