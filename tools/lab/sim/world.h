// World: hosts that run the product's own peer::Session and announcer (the seeders and the tracker
// an owner each) over simulated links, in virtual time. Everything follows from the scenario and
// its seed.
//
// A host runs one session for each content. Sessions have their own cores and connections, and
// share the host's process, links and disk. world_hosts.cc starts and stops hosts.
//
// What stands for the product's shell is in world_sessions.cc (actions and timers),
// world_connections.cc (dials and messages), world_owners.cc (discovery), world_data.cc (chunks on
// links and disks) and world_origin.cc (what is read from an origin); world_faults.cc kills,
// restarts and lies, and world_network.cc says who reaches whom. Handshakes and messages go ahead
// of chunk data, and take their share of the links (ControlTraffic). A dial has the product's
// timeout.
//
// Everything that a core does is held against what it may do (Broken names what was broken):
// - only verified chunks are advertised, and sent;
// - no honest peer breaks the protocol in another's eyes, which covers requests for what the other
//   side lacks, more requests than it may have, and chunks that nobody asked for; nobody honest is
//   banned;
// - bytes that are requested and not here stay within the window's cap; no queue grows past its
// cap;
// - every peer that is alive, and no liar, completes, and none gives up while the data is on some
// host;
// - in a calm scenario, no host waits beside an idle source.
#pragma once

#include <array>
#include <cstdint>
#include <cstdio>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <stdexcept>
#include <string>
#include <vector>

#include "absl/container/inlined_vector.h"
#include "base/cache.h"
#include "base/random.h"
#include "content/bitfield.h"
#include "peer/session.h"
#include "tools/lab/sim/control_traffic.h"
#include "tools/lab/sim/event_queue.h"
#include "tools/lab/sim/links.h"
#include "tools/lab/sim/scenario.h"
#include "tools/lab/sim/sent_over_time.h"
#include "tools/lab/sim/slots.h"
#include "tracker/announcer.h"
#include "tracker/owner.h"

namespace p2p::engine {
class StallDetector;
}

namespace p2p::sim {

using HostIndex = std::uint32_t;
using SessionIndex = std::uint32_t;  // one content on one host; see World::session_of()
using EndIndex = std::uint32_t;      // one side of a connection; the other side is the index ^ 1
using ChunkList = absl::InlinedVector<ChunkIndex, 4>;

// An invariant does not hold. The text says which, where and when.
class Broken : public std::runtime_error {
 public:
  using std::runtime_error::runtime_error;
};

struct HostReport {
  bool seeder = false, slow = false, liar = false;
  bool wants_part = false;
  bool closed = false;  // accepts no connections
  bool vanished = false;
  bool killed = false;  // or named by an event that the scenario lists
  std::uint32_t rack = 0;
  std::uint32_t accepted = 0;  // connections, including those that it turned away
  Time arrived = kNever;
  Time completed = kNever;            // its last fetch
  double source_sent_at_arrival = 0;  // bytes
};

struct SessionReport {
  bool seeds = false;     // the host has the content from the start
  double sent_bytes = 0;  // of chunks, whole or not
  Time started = kNever;  // when the fetch was requested
  Time completed = kNever;
};

class World {
 public:
  explicit World(const Scenario& scenario);
  ~World();
  // Writes what happens to chunks and peers as lines of text, for plots; not owned.
  void set_trace(std::FILE* file) { trace_file_ = file; }
  // For tests of the checks, so that they can be a faulty core: what is done in place of each
  // action of a session.
  using Tamper = std::function<std::vector<peer::SessionAction>(HostIndex, peer::SessionAction&&)>;
  void set_tamper(Tamper tamper) { tamper_ = std::move(tamper); }

  // Until all who should are complete, or until `limit`. Throws Broken.
  void run(Duration limit);

  // Those that should be complete and are not, with their neighbours: up to `most` of them.
  std::string describe_unfinished(std::size_t most) const;

  const Scenario& scenario() const { return scenario_; }
  std::vector<HostReport> hosts() const;
  const SessionReport& session_report(HostIndex host, ContentIndex content) const {
    return sessions_[session_of(host, content)].report;
  }
  Time now() const { return now_; }
  std::uint64_t trace_hash() const { return trace_hash_; }
  std::uint64_t events() const { return events_done_; }
  std::uint64_t events_of(EventKind kind) const { return by_kind_[static_cast<std::size_t>(kind)]; }
  std::uint64_t links_solved() const { return links_.solved(); }
  // Of chunks, by peers; duplicates are those that came in vain. After run().
  std::uint64_t received_bytes() const { return received_bytes_; }
  std::uint64_t duplicate_bytes() const { return duplicate_bytes_; }
  double cross_rack_bytes() const { return cross_rack_bytes_; }
  const SentOverTime& sent_over_time() const { return sent_over_time_; }

 private:
  static constexpr std::uint16_t kFirstPort = 7000;

  enum class Network : std::uint8_t { kFirst, kSecond };
  struct Route {
    HostIndex host;
    Network network;
    bool is_reachable;
  };
  struct HostLinks {
    LinkId up = 0, down = 0;
  };

  // In Core, Session and End, the fields that most events use come first.

  // The state of a session that is lost when its host is killed.
  struct alignas(kCacheLineBytes) Core {
    Core(peer::HostState& host, SessionIndex index, peer::SessionConfig config, Random random,
         std::uint32_t of_life, Time now)
        : life(of_life), session(host, index, std::move(config), random, now), started(now) {}

    std::uint32_t life;
    std::uint32_t on_way = 0;       // chunks asked for and not here, of the giver's choice too
    std::uint32_t window_unit = 1;  // the bytes that one of them counts for
    Time wake_at = kNever, announcer_wake_at = kNever;
    peer::Session session;
    std::unique_ptr<tracker::Announcer> announcer;
    std::optional<EndIndex> origin;                // that sends to this host, while it reads
    std::vector<EndIndex> ends;                    // open ones
    std::vector<std::uint32_t> owner_connections;  // of the announcer, by owner; 0: none
    std::shared_ptr<engine::StallDetector> stalls;
    Time started;
  };
  struct alignas(kCacheLineBytes) Session {
    std::unique_ptr<Core> core;  // while it runs
    HostIndex host = 0;
    ContentIndex content = 0;
    Bitfield verified;  // what is on its disk; empty until it has the manifest
    SessionReport report;
  };
  struct alignas(kCacheLineBytes) Host {
    const HostLinks& on(Network network) const {
      return network == Network::kFirst ? first : second;
    }

    std::unique_ptr<peer::HostState> process;  // while it is alive
    std::uint32_t rack = 0;
    HostLinks first, second;
    std::uint32_t lives = 0;
    std::uint32_t connections = 0;  // open ones, of peers and announcers
    HostReport report;
    std::uint32_t unfinished = 0;  // fetches, including those that start later
    bool seeds = false;            // at least one content, so it never leaves
    bool loses_chunks = false;
    bool has_second_network = false;
    Time disk_free_at{};
    Endpoint endpoint;  // of this life
  };
  struct Content {
    Layout layout;
    Bytes manifest;
    ContentId id;
    SwarmId swarm;
    std::uint64_t first_chunk = 0;  // traces number the chunks of all contents consecutively
  };
  struct Send {
    ChunkIndex chunk;
    std::uint32_t length;
  };
  struct alignas(kCacheLineBytes) End {
    SessionIndex session;
    std::uint32_t life = 0;
    bool open = false;
    Network network = Network::kFirst;
    std::uint32_t told = 0;  // bytes of the first send that the receiver has been told of
    ChunkList expected;      // to be received here
    // What this side sends: the first of the queue is on the links.
    absl::InlinedVector<Send, 2> queue;
    double left = 0;  // bytes of the first that have not gone out
    double rate = 0;
    Time updated{};
    Time scheduled = kNever;          // its kFlowEnd
    Time progress_at = kNever;        // its kProgress
    Time last_arrival = Time::min();  // of a message at this side
    Time last_sent = Time::min();     // messages of one moment share a packet
    Endpoint endpoint;                // that was dialled
    PeerId peer;                      // of the other side
    ChunkList dropped;                // may still come, and are thrown away
    // Requests of this side for kAnyChunk that are not answered, and how many of them are
    // cancelled.
    std::uint32_t anys = 0, cancelled_anys = 0;
  };
  struct OwnerInFlight {
    std::uint32_t connection;
    tracker::Message message;
  };
  // The tracker (the first, where there is one), or a seeder that answers announces.
  struct OwnerNode {
    std::unique_ptr<tracker::Owner> owner;  // none while the tracker is down
    std::optional<HostIndex> host = {};     // none for the tracker, whose link has no limit
    Time wake_at = kNever;
  };
  // Between a host's announcer and an owner.
  struct OwnerConnection {
    SessionIndex session;
    std::uint32_t life;
    std::uint32_t owner;
    bool open = true;
    Time at_owner{}, at_host{};  // when the last message arrives there
  };

  // world.cc
  void dispatch(const Event& event);
  void add_content(ContentIndex index);
  bool has_all_it_wants(SessionIndex index) const;
  void note(std::uint64_t value) {
    trace_hash_ = (trace_hash_ ^ value) * 0x100000001b3u;
    trace_hash_ ^= trace_hash_ >> 29;
  }
  [[noreturn]] void broken(SessionIndex session, const std::string& what) const;
  bool is_alive(EndIndex end) const {
    const Session& session = sessions_[ends_[end].session];
    return session.core && session.core->life == ends_[end].life;
  }

  SessionIndex session_of(HostIndex host, ContentIndex content) const {
    return content * static_cast<SessionIndex>(hosts_.size()) + host;
  }
  const Session& session_at(EndIndex end) const { return sessions_[ends_[end].session]; }
  const Host& host_at(EndIndex end) const { return hosts_[session_at(end).host]; }
  const Content& content_of(SessionIndex index) const {
    return contents_[sessions_[index].content];
  }
  peer::Session& core_at(EndIndex end) const { return session_at(end).core->session; }
  // Faults spare a seeded content, since it may be the only copy.
  bool lies_at(EndIndex end) const {
    return host_at(end).report.liar && !session_at(end).report.seeds;
  }
  bool loses_chunks_at(EndIndex end) const {
    return host_at(end).loses_chunks && !session_at(end).report.seeds;
  }
  Bitfield wanted_by(SessionIndex index) const;
  std::string name_of(SessionIndex index) const;
  std::string describe_session(SessionIndex index) const;

  // world_hosts.cc
  void on_arrive(HostIndex index);
  void start_fetch(SessionIndex index);
  void start_host(HostIndex index);
  void on_host_complete(HostIndex index);
  void leave(HostIndex index);
  void end_process(HostIndex index);
  std::vector<SessionIndex> running_sessions(HostIndex index) const;

  // world_sessions.cc
  void launch(SessionIndex index);
  void open_content(SessionIndex index);
  // Also the other sessions of the host that its scheduler wakes.
  void drain(SessionIndex index);
  void carry_out_actions(SessionIndex index);
  void on_wake(SessionIndex index);
  void on_tick(SessionIndex index, std::uint32_t life);
  void give_up(SessionIndex index);
  bool is_data_lost(SessionIndex index) const;
  void act(SessionIndex index, peer::SessionAction& action);
  void send_manifest(EndIndex end, std::uint32_t offset);
  double source_sent() const;
  void check_wait(SessionIndex index) const;
  void check_bye(EndIndex end, const peer::Bye& bye) const;
  void completed(SessionIndex index);

  // world_network.cc. No host stands for the tracker.
  IpAddress address_of(HostIndex host, Network network) const;
  IpAddress address_seen(HostIndex host, std::optional<HostIndex> by, Network network) const;
  std::vector<Endpoint> seeder_endpoints() const;
  Route route(HostIndex from, const IpAddress& to) const;
  std::string zone_of(HostIndex index) const;
  // Returns the present unless the path is cut.
  Time passable_from(std::optional<HostIndex> a, std::optional<HostIndex> b) const;
  bool is_cut(EndIndex end) const {
    return has_outage_ && passable_from(session_at(end).host, session_at(end ^ 1).host) > now_;
  }
  void on_partition();
  void on_vanish();
  void update_flows();

  // world_connections.cc
  void dial(SessionIndex index, const peer::Dial& call);
  void on_dial_arrived(EndIndex index);
  void send(EndIndex from, peer::Message&& message);
  void deliver(EndIndex to, const peer::Message& message);
  void shut(EndIndex end);
  void close_end(EndIndex end);
  void on_closed(EndIndex end, peer::CloseCause cause);
  void check_sent(EndIndex end, const peer::Message& message);
  bool has(SessionIndex session, ChunkIndex chunk) const {
    const Bitfield& verified = sessions_[session].verified;
    return chunk < verified.size() && verified.test(chunk);
  }
  // `delay`: in addition to the path's.
  Time arrival(EndIndex to, Duration delay = {});
  LinkId add_host_link(double bytes_per_second);
  Duration carry(LinkId link, std::size_t bytes);
  // The time that these bytes spend on the hosts' links. No host: the tracker.
  Duration transmit(std::optional<HostIndex> from, std::optional<HostIndex> to, std::size_t bytes,
                    Network network = Network::kFirst);
  // The same for a handshake, with its latencies, or up to its timeout.
  struct Handshake {
    bool succeeds;
    Duration time;
  };
  Handshake shake_hands(HostIndex from, std::optional<HostIndex> to, int latencies,
                        Network network = Network::kFirst, bool is_reachable = true);
  // False: the host turns the connection away.
  bool accept(HostIndex index);
  void on_meter_link(LinkId link);

  // world_owners.cc
  void start_owners();
  void start_announcer(SessionIndex index);
  void refresh_announcer(SessionIndex index);
  void drain_announcer(SessionIndex index);
  void leave_owner(Core& core, std::uint32_t owner);
  void drain_owner(std::uint32_t owner);
  void connect_owner(SessionIndex session, std::uint32_t owner);
  void on_owner_up(SessionIndex session, std::uint32_t owner, std::uint32_t life, bool is_reached);
  void close_at_owner(OwnerConnection& connection);
  void on_owner_gone(std::uint32_t connection);
  void on_owner_lost(std::uint32_t connection);
  void on_to_owner(const OwnerInFlight& message);
  void on_from_owner(const OwnerInFlight& message);
  void on_owner_timer(std::uint32_t owner);
  void send_owner(EventKind kind, std::uint32_t connection, tracker::Message message);
  void stop_owner(std::uint32_t owner);
  void on_tracker_up();
  void drop_owner_connection(std::uint32_t connection);
  OwnerConnection& owner_connection(std::uint32_t connection) {
    return owner_connections_[connection - 1];
  }

  // world_data.cc
  void end_send(EndIndex end, ChunkIndex chunk, peer::SendResult result);
  void begin_send(EndIndex end, ChunkIndex chunk);
  void stop_send(EndIndex end, ChunkIndex chunk);
  void start_flow(EndIndex end);
  void resume_flow(EndIndex end);
  void stop_flow(EndIndex end);
  void next_send(EndIndex end);
  void advance(EndIndex end);
  void schedule_end(EndIndex end);
  void drop_queue(EndIndex end);
  void settle_flows();
  void on_flow_end(EndIndex end);
  void on_progress(EndIndex end);
  void on_chunk_arrived(EndIndex to, ChunkIndex chunk, std::uint32_t bytes);
  void on_verified(EndIndex to, ChunkIndex chunk, std::uint32_t life);
  void deliver_data(EndIndex to, ChunkIndex chunk, std::uint32_t bytes);
  void expect(EndIndex end, ChunkIndex chunk);
  bool expect_no_more(EndIndex end, ChunkIndex chunk);
  void drop_expected(EndIndex end, ChunkIndex chunk);
  void note_asked(EndIndex end, const peer::Message& message);
  void note_answer(EndIndex end, const peer::Message& message);
  void forget_asked(EndIndex end);
  void check_window(SessionIndex session) const;

  // world_origin.cc
  void read_origin(SessionIndex index);
  void read_on(SessionIndex index, ChunkIndex from);
  void end_reading(SessionIndex index);
  bool is_of_origin(EndIndex end) const {
    return scenario_.origin && session_at(end).host >= scenario_.peers;
  }
  void on_read(EndIndex to, ChunkIndex chunk);

  // world_faults.cc
  void plan_faults();
  void plan_events(Time from);
  void on_listed(const ListedEvent& event);
  void on_seeders_leave();
  void kill(HostIndex index);
  void restart(HostIndex index);
  void check_cap(SessionIndex session, const char* what, std::size_t size, std::size_t cap) const;
  void collect(Core& core);

  Scenario scenario_;
  std::vector<Content> contents_;
  Random random_;
  Random loss_random_;
  Time now_{};
  Time end_of_time_ = kNever;
  bool has_outage_ = false;  // spares most runs the search for one
  Time partition_until_{};
  EventQueue events_;
  Links links_;
  ControlTraffic control_;
  std::vector<LinkId> rack_up_, rack_down_;
  std::vector<Host> hosts_;        // peers first, then seeders
  std::vector<Session> sessions_;  // after hosts_: cores are destroyed before their process
  Blocks<End> ends_;
  Slots<peer::Message> in_flight_;
  Slots<OwnerInFlight> owner_in_flight_;

  std::vector<OwnerNode> owners_;
  std::uint32_t tracker_lives_ = 0;
  std::vector<OwnerConnection> owner_connections_;  // by connection - 1

  std::uint32_t unfinished_ = 0;  // peers that should complete and have not
  std::uint32_t gave_up_ = 0;
  std::string first_to_give_up_;  // who, when and why
  std::uint64_t trace_hash_ = 0xcbf29ce484222325u;
  std::uint64_t events_done_ = 0;
  std::array<std::uint64_t, static_cast<std::size_t>(EventKind::kCount)> by_kind_{};
  std::uint64_t received_bytes_ = 0, duplicate_bytes_ = 0;
  double cross_rack_bytes_ = 0;
  SentOverTime sent_over_time_;
  std::FILE* trace_file_ = nullptr;
  Tamper tamper_;
};

}  // namespace p2p::sim
