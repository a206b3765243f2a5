// GossipService: a member of the cluster on a UDP socket. The shell around gossip::Membership:
// seals and opens datagrams, looks up names, and tells when the members have changed. Where the
// others are told of a later life of this member, true or not, it leaves and comes back as a new
// one. So its id in the cluster is that of the transport only at first.
#pragma once

#include <functional>
#include <map>
#include <optional>
#include <vector>

#include "crypto/datagram.h"
#include "crypto/keyring.h"
#include "gossip/membership.h"
#include "net/lifetime.h"
#include "net/loop.h"
#include "net/service_health.h"
#include "net/sockets/udp_socket.h"

namespace p2p::node {

// The names of --join are looked up anew after so long: while nobody is found, and in company.
inline constexpr Duration kResolveAlone = std::chrono::seconds(3);
inline constexpr Duration kResolveInCompany = std::chrono::seconds(30);
// Changes of the members are told together: this long after the first of them, and once in the same
// time when those have answered that were asked.
inline constexpr Duration kMembersSettle = std::chrono::milliseconds(200);
// Members of earlier times that are greeted besides.
inline constexpr std::size_t kMaxKnownMembers = 64;
// One who is alone for so long says whom it looks for.
inline constexpr Duration kAloneTooLong = std::chrono::seconds(10);
inline constexpr Duration kKeepMembers = std::chrono::seconds(30);
// While none were kept: a cluster that is young can fall down too.
inline constexpr Duration kKeepFirstMembers = std::chrono::seconds(2);
// Somebody may drive out each new identity too: then there is one in so long.
inline constexpr Duration kIdentityInterval = std::chrono::seconds(2);

struct GossipConfig {
  Endpoint listen;
  std::optional<Endpoint>
      advertised;  // where others reach it, when that is not `listen`; port 0: that one
  std::optional<IpAddress> service_address;  // if the service port is bound to only this one
  std::vector<HostPort> join;
  std::vector<Endpoint> known;  // of earlier times, see `keep`
  Keyring keys;                 // not empty
  std::uint64_t epoch = 0;      // crypto/datagram.h, fresh_epoch()
  bool is_closed = false;       // the keys are a cluster's, not the open one
  bool observer = false;        // looks on, and is no member
  // Gets where the members are, now and then, for `known` of the next time. Runs on libuv's pool.
  std::function<void(const std::vector<Endpoint>&)> keep;
  // A new identity in place of one that is of no use any more; it is on the disk by then, where
  // identities are kept. Runs on libuv's pool. Empty: one that is not kept.
  std::function<gossip::MemberKey()> renew;
};

struct GossipHandlers {
  std::function<void()> on_change;                           // members came, went or moved
  std::function<void(const PeerId&)> on_reached;             // gossip::Reached
  std::function<void(std::size_t answers)> on_absent_known;  // gossip::AbsentKnown
};

class GossipService {
 public:
  GossipService(net::Loop& loop, GossipConfig config, const PeerId& self, Random random,
                GossipHandlers handlers);

  // Binds, and begins to look for others. `service_port` as in gossip::Claim. The endpoint it
  // listens on.
  Result<Endpoint> start(std::uint16_t service_port);
  void set_keys(const Keyring& keys);
  // This host is known by another address now. Nothing where the member was told its own.
  void on_moved(const IpAddress& address);
  void doubt(const PeerId& id);
  void reach(const PeerId& id);
  void ask_absent();
  // gossip::Membership::owners_of() without this one; on_change comes when others take their
  // places.
  std::vector<gossip::ClaimPtr> owners_of(gossip::Ranking& ranking);
  // The same with this member, if it is among them.
  std::vector<gossip::ClaimPtr> all_owners_of(gossip::Ranking& ranking);
  bool is_alone() const;                                     // knows of no other live member
  const net::ServiceTable& joins() const { return joins_; }  // of GossipConfig::join
  // Tells the others; the loop must run until left().
  void leave();
  bool left() const { return !membership_ || (is_leaving_ && membership_->left()); }

  // After start(). Another one after each new identity.
  const gossip::Membership& membership() const { return *membership_; }
  Endpoint local() const { return socket_.local(); }
  const net::UdpCounts& counts() const { return socket_.counts(); }

 private:
  void on_datagram(const Endpoint& from, MutableBytes datagram);
  void note_refusal(const Endpoint& from, DatagramRefusal why);
  void resolve();
  void tell_seeds();
  void tell_change();
  std::vector<Endpoint> some_members();
  void keep_members();
  void check_joins();
  void be_member(gossip::MembershipConfig config);
  void renew();
  void begin_anew(const gossip::MemberKey& identity);
  void update_service_port();
  void drain();

  net::Loop& loop_;
  GossipConfig config_;
  PeerId self_;
  Random random_;
  GossipHandlers handlers_;
  std::optional<DatagramSealer> sealer_;
  std::optional<DatagramOpener> opener_;
  net::UdpSocket socket_;
  gossip::MembershipConfig first_config_;
  std::optional<gossip::Membership> membership_;
  net::Timer timer_, resolve_timer_, change_timer_, keep_timer_, join_timer_, renew_timer_;
  struct Target {
    std::vector<Endpoint> endpoints;
    std::string failure;     // of the last lookup, when there was none since that did not fail
    bool resolving = false;  // one lookup at a time
  };
  std::map<HostPort, Target> targets_;
  net::ServiceTable joins_{"member"};
  Time in_company_at_ = net::Loop::now();
  bool is_isolated_ = false;  // alone for kAloneTooLong
  std::uint64_t told_version_ = 0;
  bool change_is_due_ = false, warned_of_key_ = false, kept_members_ = false;
  bool is_leaving_ = false;  // for good
  Endpoint last_sender_;     // of the last datagram that opened
  Time last_opened_at_ = Time::min();
  Time renewed_at_ = Time::min(), hurried_at_ = Time::min();
  net::Lifetime lifetime_;
};

}  // namespace p2p::node
