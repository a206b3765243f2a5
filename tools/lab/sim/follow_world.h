// FollowWorld: hosts that follow a name, and the owners that keep its record
// (tracker/name_table.h), each the product's own core, in virtual time. An owner does one thing
// after another, and what it sends waits for its link; a lost packet is sent again after the time
// that TCP takes for that.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <queue>
#include <string>
#include <vector>

#include "absl/container/flat_hash_map.h"
#include "base/random.h"
#include "base/time.h"
#include "crypto/signature.h"
#include "crypto/signed_record.h"
#include "release/rollout.h"
#include "tracker/announcer.h"
#include "tracker/owner.h"

namespace p2p::sim {

struct FollowConfig {
  std::uint64_t seed = 1;
  std::size_t hosts = 100;
  std::size_t owners = 2;                            // best first
  std::size_t spread = 2;                            // at how many of them each host is announced
  std::size_t places = 50'000;                       // connections that an owner takes
  double loss = 0;                                   // share of the packets
  Duration latency = std::chrono::milliseconds(10);  // one way
  double bytes_per_second = 125e6;                   // of an owner's link
  Duration work = std::chrono::microseconds(50);     // of an owner for each message, in or out
  bool at_random = false;  // each host takes the owners in an order of its own (gossip/ownership.h)
  Duration fetch = std::chrono::seconds(1);  // of a release
};

class FollowWorld {
 public:
  // `runs`: does this release run on this host?
  FollowWorld(const FollowConfig& config,
              std::function<bool(std::size_t host, const Release& release)> runs);

  // Says to all owners that this is the next release, and returns its number.
  std::uint64_t publish(std::optional<CanaryStage> canary = {});
  void run_for(Duration duration);

  Time now() const { return now_; }
  // After the record was said, for each host that has heard the last one.
  std::vector<Duration> heard_after() const;
  // Hosts on which this release was ever made current, whether it then ran or not.
  std::size_t switched_to(std::uint64_t release) const;
  // Of the last release.
  std::size_t canaries() const;

 private:
  struct OwnerNode {
    std::unique_ptr<tracker::Owner> core;
    std::size_t connections = 0;
    Time free_at{}, link_free_at{}, wake = kNever;
  };
  struct Host {
    std::unique_ptr<tracker::Announcer> announcer;
    std::optional<HostRollout> core;  // the publisher has none
    Signer signer;
    std::vector<tracker::ConnectionId> connections;      // by owner; 0: none
    std::vector<std::size_t> told;                       // reports, since it asked, by owner
    FleetView::Scope scope = FleetView::Scope::kStatus;  // of its latest poll
    std::optional<SignedRecord> signed_record;
    Time heard{}, wake = kNever;
    Release staged = {};
    std::uint64_t brings = 0;  // what ended counts only if it is the last that was begun
    std::vector<std::uint64_t> switched;
  };
  struct Connection {
    std::size_t host, owner;
  };
  struct Event {
    Time at;
    std::uint64_t order;
    std::function<void()> what;
    bool operator>(const Event& other) const {
      return at != other.at ? at > other.at : order > other.order;
    }
  };

  Secret draw_secret();
  void at(Time when, std::function<void()> what);
  Duration travel();
  void add_host(std::size_t spread, bool follows);
  void say(Host& host, SignedRecord signed_record);
  void connect(std::size_t host, std::size_t owner);
  void disconnect(std::size_t host, std::size_t owner);
  void to_owner(std::size_t host, std::size_t owner, const tracker::Message& message);
  void to_host(tracker::ConnectionId id, std::size_t owner, const tracker::Message& message);
  void hear(std::size_t host, const tracker::Reports& reports, std::size_t owner);
  void drain_owner(std::size_t owner);
  void drain_host(std::size_t host);
  void act(std::size_t host, const RolloutAction& action);

  FollowConfig config_;
  std::function<bool(std::size_t, const Release&)> runs_;
  Random random_;
  Time now_{};
  Signer publisher_;
  Secret secret_;
  NameKey name_ = NameKey::of(publisher_.id(), "app", secret_);
  ReleaseList releases_;
  Time said_{};
  std::vector<OwnerNode> owners_;
  std::vector<Host> hosts_;  // the publisher is the last
  std::vector<Connection> connections_;
  // Many hosts read the same report, and verifying its signature would be most of the run.
  absl::flat_hash_map<std::string, std::optional<p2p::HostReport>> opened_reports_;
  std::priority_queue<Event, std::vector<Event>, std::greater<>> events_;
  std::uint64_t orders_ = 0;
};

}  // namespace p2p::sim
