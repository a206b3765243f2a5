// SwarmParts: the parts of a swarm without the Swarm, for the tests of each part.
#pragma once

#include <utility>
#include <vector>

#include "peer/requester.h"
#include "tests/peer/probe.h"

namespace p2p::peer {

struct SwarmParts {
  SwarmParts(Scheduler& scheduler, SwarmTag tag, const Bitfield& have,
             const ProbeConfig& config = steady_config())
      : SwarmParts(scheduler.uploads(), scheduler.requests(), tag, have, config) {}
  SwarmParts(Budget& uploads, Budget& requests, SwarmTag tag, const Bitfield& have,
             const ProbeConfig& config = steady_config())
      : tuning(config),
        state(tuning, config, layout_of(have.size()), have, {}),
        ledger(state, {}),
        uploader(state, uploads, tag, Random(tag)),
        advertiser(state, uploader),
        requester(state, ledger, advertiser, requests, tag, Random(tag), {}) {}

  // The same number is the same peer in all swarms.
  Neighbour& join(std::uint8_t number, const Bitfield& have) {
    PeerId peer;
    peer.bytes[0] = number;
    Neighbour& added = state.neighbours.add(number, peer, {});
    state.neighbours.set_chunks(added, have);
    return added;
  }

  // The messages of this type that the neighbour has been sent.
  template <typename T>
  std::vector<T> sent_to(const Neighbour& neighbour) const {
    std::vector<T> found;
    for (const SwarmAction& action : state.actions) {
      const auto* const sent = std::get_if<SendMessage>(&action);
      if (sent != nullptr && sent->connection == neighbour.connection &&
          std::holds_alternative<T>(sent->message))
        found.push_back(std::get<T>(sent->message));
    }
    return found;
  }

  const Tuning tuning;
  SwarmState state;
  RequestLedger ledger;
  Uploader uploader;
  Advertiser advertiser;
  Requester requester;
};

}  // namespace p2p::peer
