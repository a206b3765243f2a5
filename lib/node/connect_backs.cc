#include "node/connect_backs.h"

#include <ctime>

namespace p2p::node {

void ConnectBacks::start(net::ConnectionId requester, const IpAddress& observed,
                         const tracker::ConnectBack& request) {
  if (dials_.size() >= kMaxConnectBacks)
    return transport_.send(
        requester, tracker::Message(tracker::Refusal{request.swarm, "too many connect-backs"}));
  const Endpoint target{observed, request.port};
  const net::ConnectionId dial =
      transport_.dial_with_any(target, {*Secret::from_bytes(request.swarm.view())});
  dials_.emplace(dial, Dial{requester, {request.swarm, target}});
}

bool ConnectBacks::end(net::ConnectionId dial, bool reached) {
  auto found = dials_.extract(dial);
  if (found.empty()) return false;
  tracker::ConnectBackResult& result = found.mapped().result;
  result.reached = reached;
  result.clock = static_cast<std::uint32_t>(std::time(nullptr));
  transport_.send(found.mapped().requester, tracker::Message(result));
  return true;
}

}  // namespace p2p::node
