#include "node/tracker_monitor.h"

#include <algorithm>
#include <utility>

#include "node/link_owners.h"

namespace p2p::node {
namespace {

constexpr Duration kTrackerCheckInterval = std::chrono::seconds(1);

}  // namespace

class TrackerMonitor::Probe {
 public:
  Probe(net::Loop& loop, OwnerConnections& connections, const OwnerAddress& address)
      : connections_(connections), timer_(loop, [this] { on_timeout(); }) {
    PlaceHandlers handlers;
    handlers.on_open = [this] { send(); };
    handlers.on_message = [this](const tracker::Message& message) { on_response(message); };
    handlers.on_lost = [this](const Error&) { timer_.arm(kNever); };
    place_ = connections.join(address, kProbeSwarm, std::move(handlers));
  }
  ~Probe() { connections_.leave(place_); }

 private:
  void send() {
    is_waiting_ = true;
    timer_.arm(net::Loop::now() + tracker::kAnswerTimeout);
    connections_.send(place_, tracker::Lookup{kProbeSwarm, 0});
  }

  void on_response(const tracker::Message& message) {
    is_waiting_ = false;
    const auto* const handout = std::get_if<tracker::Handout>(&message);
    timer_.arm(net::Loop::now() + (handout ? std::max(handout->interval, tracker::kMinInterval)
                                           : tracker::kDefaultInterval));
  }

  void on_timeout() {
    if (!is_waiting_) return send();
    connections_.give_up(place_);
    connections_.remind(place_);
  }

  OwnerConnections& connections_;
  net::Timer timer_;
  PlaceId place_ = 0;
  bool is_waiting_ = false;
};

TrackerMonitor::TrackerMonitor(net::Loop& loop, OwnerConnections& connections,
                               std::vector<HostPort> configured, const Keyring& keys)
    : loop_(loop),
      connections_(connections),
      configured_(std::move(configured)),
      timer_(loop, [this] { check(); }) {
  set_keys(keys);
  check();
}

TrackerMonitor::~TrackerMonitor() = default;

void TrackerMonitor::set_keys(const Keyring& keys) {
  probes_.clear();
  const Secret psk = keys.empty() ? open_tracker_key() : keys[0];
  for (const OwnerAddress& address : rank_trackers(kProbeSwarm, configured_, psk))
    probes_.emplace_back(loop_, connections_, address);
}

const net::ServiceTable& TrackerMonitor::check() {
  timer_.arm(net::Loop::now() + kTrackerCheckInterval);
  table_.update(connections_.tracker_checks(), net::Loop::now());
  return table_;
}

}  // namespace p2p::node
