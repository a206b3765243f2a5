// Dialler: chooses the next address to dial. Sans-IO.
//
// Each reason to dial is a Quota. poll() takes the first quota that has space and a due address,
// and chooses that quota's best address.
#pragma once

#include <optional>
#include <vector>

#include "peer/address_book.h"
#include "peer/admission.h"
#include "peer/host_state.h"
#include "peer/reach_out.h"

namespace p2p::peer {

// Between two dials of a hungry host beyond its degree, at first and at last.
inline constexpr Duration kSearchInterval = std::chrono::milliseconds(200);
inline constexpr Duration kLastSearchInterval = std::chrono::seconds(10);
// A peer that was not in the first list has probably announced later, and is dialling this host. It
// gets up to this long, or the two would connect twice.
inline constexpr Duration kCrossingDialWait = std::chrono::seconds(1);

// A peer that a tracker, member or seeder has listed.
struct FoundPeer {
  Endpoint endpoint;
  Scope scope = Scope::kNear;
  bool is_complete = false;
};

class Dialler {
 public:
  struct Choice {
    Endpoint endpoint;
    std::optional<Disconnect> replaced;  // if there is no free place
  };

  Dialler(HostState& host, const ConnectionTable& connections, AddressBook& addresses,
          Admission& admission, const SupplyWatch& supply, bool has_zone, DialRamp ramp, Time now)
      : host_(host),
        tuning_(host.scheduler.tuning()),
        connections_(connections),
        addresses_(addresses),
        admission_(admission),
        supply_(supply),
        has_zone_(has_zone),
        ramp_(ramp),
        wake_at_(now) {}

  void add_found(const std::vector<FoundPeer>& found, Time now);
  // From a neighbour's Peers.
  void add_hearsay(const std::vector<Endpoint>& endpoints, Time now);
  // See Peers::are_fast. It takes Tuning::max_neighbours of them in all.
  void add_fast(const std::vector<Endpoint>& endpoints, Time now);
  // The peer has sent its Join, whether or not it is admitted.
  void on_responded(const PeerConnection& connection);
  void on_joined(const PeerConnection& neighbour, Time now);
  void on_heartbeat(Time now);
  void set_hunger(Hunger hunger, Time now);
  void set_complete(Time now);
  void end_ramp(Time now);

  // Call it after each input, until it is empty. `swarm` is null without the manifest.
  std::optional<Choice> poll(const Swarm* swarm, Time now);
  Time next_timeout() const { return wake_at_; }

  // The number of further neighbours that this host could use, beyond the addresses at hand.
  std::size_t wanted() const;
  // No neighbour has missing chunks, or is known to get them; or a source has room, and this host
  // does not know its address. An owner then lists sources.
  bool is_starving() const;
  // A peer outside the site has connected to this host.
  bool was_reached() const { return reach_out_.was_reached(); }
  bool is_complete() const { return is_complete_; }
  bool is_ramping() const { return ramp_.is_active(); }

 private:
  enum class Quota {
    // Peers behind this host's NAT. These dials have their own budget, so a host that cannot reach
    // such peers dials all others as if it did not know them.
    kSite,
    // See DialRamp. It closes the next seven.
    kRamp,
    // The link's seeders, sources that have responded before, and peers that have refused, while
    // this
    // host is hungry and hears no heartbeats. They wait for no other dial: where hosts accept no
    // connections, those time out.
    kSource,
    // A source that is no neighbour, while heartbeats say that it has room. A host that it has
    // served
    // comes back only if it is hungry.
    kRoom,
    // Peers that a source has introduced as fast. They need no place.
    kFast,
    // Other zones, up to Tuning::far_degree.
    kFar,
    // This zone, up to the degree.
    kNear,
    // Other zones, up to the degree.
    kMoreFar,
    // Any peer while this host is hungry, ever less often. A group of peers that all lack the same
    // chunks would otherwise be content with each other.
    kSearch,
    // The only quota of a complete host; see ReachOut.
    kSeeker,
  };

  void add(const FoundPeer& peer, Time now);
  // Returns kNever if the quota has no space.
  Time opens_at(Quota quota) const;
  Time search_opens_at() const;
  // Lower is better. Returns nothing for an address that is not in the quota.
  std::optional<std::int64_t> rank(Quota quota, const Address& address) const;
  Time due(const Address& address, Time now) const;
  Time end_of_crossing_wait(Time listed, Time now) const;
  const Address* best_due(Quota quota, Time now);
  const Address* next_seeker(Time now);
  void start(Quota quota, const Address& address, Time now);

  void wake_by(Time at) { wake_at_ = std::min(wake_at_, at); }
  bool is_hungry() const { return hunger_ != Hunger::kFed; }
  bool needs_source() const { return is_hungry() && !is_supplied_; }
  // These two omit the dials of kSite.
  std::size_t dials() const {
    return addresses_.dials(Scope::kNear) + addresses_.dials(Scope::kFar);
  }
  std::size_t links() const { return connections_.neighbours().size() + dials(); }
  std::size_t links_in(Scope scope) const {
    return connections_.neighbours_in(scope) + addresses_.dials(scope);
  }

  HostState& host_;
  const Tuning& tuning_;
  const ConnectionTable& connections_;
  AddressBook& addresses_;
  Admission& admission_;
  const SupplyWatch& supply_;
  const bool has_zone_;
  bool is_complete_ = false;
  bool is_supplied_ = false;  // and it relays; as of the last poll()
  bool wants_room_ = false;   // as of the last poll()
  Hunger hunger_ = Hunger::kFed;
  DialRamp ramp_;
  Time wake_at_;
  Time hunger_since_{};  // its last change between fed and hungry
  Time first_list_at_ = kNever, first_dials_ended_at_ = kNever;
  Time search_at_{};
  Duration search_interval_ = kSearchInterval;
  std::size_t introduced_ = 0;
  ReachOut reach_out_;
};

}  // namespace p2p::peer
