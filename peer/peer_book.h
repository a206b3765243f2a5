// PeerBook: which peers of a swarm to dial, admit, keep and avoid; sans-IO. It keeps the number of
// neighbours near the degree, leaves room for newcomers, passes on whom it knows, and remembers who
// lied.
//
// Neighbours of another zone than ours are far. Few are wanted, and only owners say which (to a few
// of each zone): a neighbour that names a zone is told of others of that zone only.
//
// Endpoints on loopback are passed on only to neighbours that are on loopback themselves: to others
// they name a different host.
//
// A hungry host that hears no heartbeats (SupplyWatch) dials the sources that it knows. A full one
// is dialled again after waits that double, so a larger crowd, which waits longer, asks less often.
//
// Peers behind our own NAT are local. Their endpoints are never passed on. Dials to them have their
// own budget, so a host that cannot reach them dials all others as if it did not know them. Once
// they are connected the site acts as a zone: they fill the degree, and far_degree others suffice.
#pragma once

#include <cstddef>
#include <deque>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include "absl/container/flat_hash_map.h"
#include "absl/container/flat_hash_set.h"
#include "base/endpoint.h"
#include "base/id.h"
#include "base/random.h"
#include "base/time.h"
#include "peer/dial_ramp.h"
#include "peer/local_dial_budget.h"
#include "peer/messages.h"
#include "peer/reach_out.h"
#include "peer/supply_watch.h"
#include "peer/swarm.h"

namespace p2p::peer {

struct PeerBookConfig {
  PeerId self;
  // We dial until we have this many neighbours...
  std::size_t degree = 9;
  // ...and are found by others up to this many: not many more, for where some peers have several
  // times the neighbours of others, their links are not all used (with 50, a simulated swarm lost a
  // fifth of its speed). At the cap, a newcomer takes the place of a neighbour that has been there
  // for kSettled and is not busy (set_busy_test), so that no island forms.
  std::size_t max_neighbours = 18;
  // Of those, so many far ones while there are near ones to dial.
  std::size_t far_degree = 3;
  std::string zone;  // ours (base/zone.h)
  std::size_t max_dialing = 8;
  std::size_t max_candidates = 2000;
  // Shared by all books of a host. Null: the book has its own.
  std::shared_ptr<LocalDialBudget> local_dials = nullptr;
  bool ramps = false;  // see DialRamp
};

inline constexpr Duration kSettled = std::chrono::seconds(10);
inline constexpr Duration kFirstRedial = std::chrono::seconds(1);
inline constexpr Duration kLastRedial = std::chrono::minutes(1);
// An endpoint that is not lasting is forgotten after this many failures in a row.
inline constexpr unsigned kMaxFailures = 6;
// Who had to make place for a newcomer is no newcomer itself within this time.
inline constexpr Duration kEvictedFor = std::chrono::minutes(1);
inline constexpr Duration kPeersInterval =
    std::chrono::seconds(30);  // between two Peers messages to a neighbour
inline constexpr std::size_t kMaxBanned = 10'000;
// Between two dials of a hungry host beyond its degree, at first and at last.
inline constexpr Duration kSearchInterval = std::chrono::milliseconds(200);
inline constexpr Duration kLastSearchInterval = std::chrono::seconds(10);

// A peer that was not in our first list has probably announced after us, and is dialling us. We
// wait up to this long for it, or the two would connect twice. Not if it may be our only source.
inline constexpr Duration kCrossingDialWait = std::chrono::seconds(1);

// Make a TCP connection, shake hands, say Join. Ends in on_joined, on_dial_failed or on_dial_busy.
struct Dial {
  Endpoint endpoint;
};
// Close with a Bye. `known` is sent as Peers before it, for the one who is turned away.
struct Close {
  ConnectionId connection;
  Bye bye;
  std::vector<Endpoint> known;
};
struct SendPeers {
  ConnectionId connection;
  std::vector<Endpoint> endpoints;
};
struct SendHeartbeat {
  ConnectionId connection;
  Heartbeat heartbeat;
};
using PeerBookAction = std::variant<Dial, Close, SendPeers, SendHeartbeat>;

class PeerBook {
 public:
  PeerBook(PeerBookConfig config, Random random, Time now);

  // Who is in the middle of a chunk, either way, is sent away for nobody, whether he comes or is
  // looked for: else, where a chunk takes longer than kSettled, every one would be cut off, and
  // none would ever come through. Without a test nobody is busy.
  void set_busy_test(std::function<bool(ConnectionId)> is_busy) { is_busy_ = std::move(is_busy); }

  // Without this query, the host has the default SupplyRole.
  void set_role_query(std::function<SupplyRole()> role) { role_ = std::move(role); }
  // A full peer is dialled again within this time, and evidence lasts no longer.
  void set_stall_timeout(Duration timeout) { supply_.set_stall_timeout(timeout); }

  // From owners, links, and Peers messages. Undialable ones are skipped; over the cap, old failures
  // make room first. `lasting`: named by the link, never forgotten.
  void on_candidates(const std::vector<Endpoint>& endpoints, bool lasting, Time now);
  // After on_candidates() and on_far_candidates() of the same list: those that are complete.
  void on_sources(const std::vector<Endpoint>& endpoints);
  // From owners: of another zone.
  void on_far_candidates(const std::vector<Endpoint>& endpoints, Time now);
  // From owners: behind our NAT.
  void on_local_candidates(const std::vector<Endpoint>& endpoints, Time now);
  bool is_lasting(const Endpoint& endpoint) const;
  bool is_local(const Endpoint& endpoint) const;
  bool is_local(ConnectionId neighbour) const;

  // From owners: peers that lack chunks, and may not be able to reach us. Ignored until we are
  // complete.
  void on_seekers(const std::vector<Endpoint>& endpoints, Time now);

  // Both sides have said Join. `dialled` is the endpoint for our own dials. `listens` is where the
  // other side can be dialled (the observed address and its port), if it listens; `zone` is its own
  // word. Answers whether it is admitted as a neighbour; otherwise a Close action follows. Of two
  // connections between the same two peers, the one that the smaller PeerId dialled stays.
  // `says_local` is its Join::local.
  bool on_joined(ConnectionId connection, const PeerId& peer, std::optional<Endpoint> dialled,
                 std::optional<Endpoint> listens, const std::string& zone, Time now,
                 bool says_local = false);
  // Also for connections that a Close named: harmless where the connection is not known any more.
  void on_disconnected(ConnectionId connection, Time now);
  // Before on_disconnected(), for a neighbour that has said Bye with kFull.
  void on_full(ConnectionId connection, const Bye& bye, Time now);
  void on_heartbeat(ConnectionId connection, const Heartbeat& heartbeat, Time now);
  void on_source_progress(const SourceProgress& progress, Time now);
  // `for_good`: it is ourselves, or it refused our secret.
  void on_dial_failed(const Endpoint& endpoint, bool for_good, Time now);
  // Instead of that, if the peer has responded that it takes no more connections now.
  void on_dial_busy(const Endpoint& endpoint, Time now);
  // Closes nothing: who bans disconnects. It is not dialled nor admitted again.
  void ban(const PeerId& peer);
  bool is_banned(const PeerId& peer) const;

  // Those who lack something come to a complete peer. It dials nobody, but for what reach_out.h
  // says.
  void set_complete(Time now);

  bool is_ramping() const { return ramp_.is_active(); }
  // The content has turned out to be large.
  void end_ramp(Time now);
  // While we are hungry, others are dialled beyond the degree, one at a time and ever less often,
  // up to max_neighbours; while we are starved, one of the neighbours goes for each when we are at
  // max_neighbours. A group of peers that all lack the same chunks would otherwise be content with
  // each other, and never end.
  void set_hunger(Hunger hunger, Time now);

  // How many more neighbours we could use, beyond the candidates at hand.
  std::size_t wanted() const;
  // No neighbour has missing chunks, or is known to get them.
  bool is_starving() const { return hunger_ == Hunger::kStarved && !is_supplied_; }
  // There is evidence that a source sends, and that its data will reach this host.
  bool has_live_source(Time now) const {
    return supply_.heartbeat_age(now) || supply_.awaits_turn(now);
  }
  // A peer outside our site has connected to us.
  bool is_reachable() const { return reach_out_.was_reached(); }
  std::size_t neighbours() const;
  std::size_t dialing() const;
  // Is there anyone left to try, now or later?
  bool has_candidates() const;

  Time next_timeout() const;
  void on_timeout(Time now);
  std::optional<PeerBookAction> poll_action();

 private:
  // A place where a peer may be. Found by endpoint; kept in a vector, in order of coming.
  struct Candidate {
    Endpoint endpoint;
    std::optional<PeerId> peer;  // who answered there last
    Time not_before = Time::min();
    Time dialled_at{};
    unsigned failures = 0;
    bool lasting = false;
    bool is_source = false;  // by the link or an owner, unless it has served us nothing since
    bool is_full = false;    // the last attempt was refused with evidence of a source
    bool far = false;
    bool local = false;
    bool dialling = false;
    bool on_local_budget = false;  // the current dial counts in dialling_local_, not dialling_
    bool connected = false;        // a neighbour is there
    bool dead = false;             // ourselves, a refused secret, or banned
  };
  struct Neighbour {
    ConnectionId connection;
    PeerId peer;
    std::optional<Endpoint> dialled;  // by us
    std::optional<Endpoint> listens;
    std::string zone;
    Time since;
    Time next_peers;
    bool local = false;
    Duration dial_time{};   // up to its Join, if we dialled
    bool has_sent = false;  // as a source
    // Set once it has refused us with evidence: when its source last sent.
    std::optional<Time> refused_with = {};
  };
  struct Evicted {
    PeerId peer;
    Time at;
  };

  Candidate* find_candidate(const Endpoint& endpoint);
  Candidate* add_candidate(const Endpoint& endpoint, bool lasting);
  bool make_room();
  void drop_candidate(std::size_t index);
  void fail(const Endpoint& endpoint, Time now);
  void await_turn(Candidate& candidate, Time source_sent_at, Duration dial_time, Time now);
  void pass_on(ConnectionId from, Time sent_at, Time now);
  void send_heartbeat(const Neighbour& to, Time now);
  Duration backoff(unsigned failures);
  bool is_usable(const Candidate& candidate) const;
  Neighbour* find_neighbour(ConnectionId connection);
  std::vector<Endpoint> known_to(const Neighbour& reader) const;
  void close(const Neighbour& who, ByeReason reason, std::string text, Time now);
  void leave(std::size_t index, Time now);
  bool settle_duplicate(const Neighbour& newcomer, Time now);
  bool make_place(const Neighbour& newcomer, Time now);
  void send_peers(Neighbour& neighbour, Time now);
  void shorten_crossing_waits(Time now);
  void dial(Time now);
  void dial_local(Time now);
  void dial_sources(Time now);
  // False: there is no slot for it, since all neighbours are busy.
  bool dial_if_possible(const Endpoint& endpoint, Time now);
  void dial_ramp(Time now);
  void start_dial(Candidate& candidate, Time now);
  void end_dial(Candidate& candidate);
  void dial_seekers(Time now);
  bool is_hungry() const { return hunger_ != Hunger::kFed; }
  bool needs_source() const { return is_hungry() && !is_supplied_; }
  // Whom we may dial now: for want of near ones, of far ones, or, beyond the degree, anybody.
  struct Wish {
    bool near = false, far = false, search = false;
    bool far_last = false;  // far ones after all others
    bool is_any() const { return near || far || search; }
  };
  Wish wish(Time now);
  bool is_far(const Neighbour& neighbour) const;
  std::size_t far_neighbours() const;
  std::size_t local_neighbours() const;
  std::size_t near_links() const;  // neighbours and dials, without local ones
  void make_place_for_dial(Time now);

  PeerBookConfig config_;
  std::function<bool(ConnectionId)> is_busy_;
  std::function<SupplyRole()> role_ = [] { return SupplyRole(); };
  Random random_;
  std::vector<Candidate> candidates_;
  absl::flat_hash_map<Endpoint, std::size_t> by_endpoint_;  // index in candidates_
  std::vector<Neighbour> neighbours_;                       // in order of joining
  std::size_t dialling_ = 0, dialling_far_ = 0, dialling_local_ = 0;
  bool knows_local_ = false;  // spares hosts without NAT the search for local candidates
  absl::flat_hash_set<PeerId> banned_;
  std::deque<PeerId> banned_order_;
  std::deque<Evicted> evicted_;
  Time first_list_at_ = kNever;
  bool complete_ = false;
  ReachOut reach_out_;
  DialRamp ramp_;
  Hunger hunger_ = Hunger::kFed;
  Time hunger_since_{};  // of its last change between fed and hungry
  SupplyWatch supply_;
  bool is_supplied_ = false;  // and relays; as of the last dial()
  Time search_at_{};          // the next dial beyond the degree
  Duration search_interval_ = kSearchInterval;
  Time wake_at_ = kNever;
  std::deque<PeerBookAction> actions_;
};

}  // namespace p2p::peer
