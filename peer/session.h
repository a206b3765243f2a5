// Session: one content's life among its peers, without sockets, threads or a clock. It owns the
// table of connections and the cores that decide, and routes inputs between them. Its drivers are
// node::SwarmSession and the simulator.
//
// session_neighbours.cc has connections, from the dial to the Bye. session.cc has the content.
//
// Order of calls: after each input that takes a time, poll_action() until it is empty, then
// next_timeout(), then Scheduler::poll_woken(). An action's handler may call further inputs.
#pragma once

#include <memory>
#include <optional>
#include <set>
#include <vector>

#include "peer/dialler.h"
#include "peer/extra_connections.h"
#include "peer/origin_leases.h"
#include "peer/path_search.h"
#include "peer/session_types.h"

namespace p2p::peer {

// Between two Peers messages to a neighbour.
inline constexpr Duration kPeersInterval = std::chrono::seconds(30);

// The response to a Join of another version of the protocol.
Bye other_version_bye();

class Session {
 public:
  // The host's scheduler names it by `tag`. It fetches the manifest until start().
  Session(HostState& host, SwarmTag tag, SessionConfig config, Random random, Time now);
  Session(const Session&) = delete;
  Session& operator=(const Session&) = delete;

  // --- the content

  // The driver gets the manifest elsewhere. Call it before any connection opens.
  void set_manifest_known() { manifest_fetch_.set_known(); }
  // See Swarm() for the arguments.
  void start(const Layout& layout, Bitfield have, std::vector<PartialChunk> partial,
             Bitfield wanted, Time now);
  // Ends all connections. No other action follows.
  void stop(Time now);
  // These two are as in Swarm, and may precede start().
  void set_reading(std::vector<ChunkIndex> from, bool only, Time now);
  void set_priority(Priority priority);
  void drop_chunks(const Bitfield& chunks, Time now) { swarm_->drop_chunks(chunks, now); }

  // --- peers

  // The link names these. They are never forgotten.
  void add_seeders(const std::vector<Endpoint>& endpoints, Time now);
  void add_found(const std::vector<FoundPeer>& found, Time now);
  // A full peer is dialled again within this time, and evidence of a source lasts no longer.
  void set_stall_timeout(Duration timeout) { supply_.set_stall_timeout(timeout); }
  void set_extra_limits(ExtraConnectionLimits limits) { extra_limits_ = limits; }
  // The content has turned out to be large.
  void end_ramp(Time now) { dialler_.end_ramp(now); }

  // --- connections

  void on_dialling(ConnectionId id, const Dial& dial, Time now);
  // For a dial, or for a new inbound connection.
  void on_opened(ConnectionId id, const Remote& remote, Time now);
  void on_message(ConnectionId id, const Message& message, Time now);
  void on_closed(ConnectionId id, CloseCause cause, Time now);
  void disconnect(ConnectionId id, Bye bye, Time now);

  // --- chunks. The connection of an input may have ended since.

  void on_data(ConnectionId id, ChunkIndex chunk, std::uint32_t bytes, DataKind kind, Time now);
  // One of these two follows each DataKind::kLast.
  void on_verdict(ConnectionId id, ChunkIndex chunk, Verdict verdict, Time now);
  void on_corrupt(ConnectionId id, const PeerId& sender, ChunkIndex chunk, Time now);
  void on_send_progress(ConnectionId id, ChunkIndex chunk, std::uint32_t bytes, Time now) {
    swarm_->on_send_progress(id, chunk, bytes, now);
  }
  void on_send_ended(ConnectionId id, ChunkIndex chunk, SendResult result, Time now);

  // --- the origin of a blob; see OriginTurn and OriginLeases

  // The owners know no other peer.
  void on_alone(Time now);
  // These four follow start(). The chunk is on disk, and vouched for.
  void on_chunk_read(ChunkIndex chunk, Time now);
  void on_reading_failed(Time now);
  void set_helping(bool is_helping) { leases_->set_helping(is_helping); }
  Lease origin_share() const { return leases_->share(); }
  // As Swarm::next_nowhere(), but the number of chunks if there is none.
  ChunkIndex next_unread(ChunkIndex from) const;

  // --- an older version; see OutlineFetch. These precede start().

  void fetch_outline(std::uint64_t total_bytes, ByteRuns ranges, Duration timeout, Time now);
  std::optional<ConnectionId> outline_sender() const { return outline_fetch_->sender(); }
  void probe(PrefixProbe probe, Time now) { outline_fetch_->probe(std::move(probe), now); }
  void want_details(std::shared_ptr<const Outline> outline,
                    const std::vector<std::uint32_t>& groups, Time now) {
    outline_fetch_->want_details(std::move(outline), groups, now);
  }

  // --- identical files; see RepeatsExchange and Swarm::hold()

  // Before start(). The candidates are held back until the list is overdue, or until hold().
  void fetch_repeats(Bitfield candidates, Duration timeout, Time now);
  // The response to FindRepeats.
  void on_repeats_found(RepeatList list, Time /*now*/) { repeats_.on_found(std::move(list)); }
  const RepeatList& repeats() const { return *repeats_.list(); }
  void hold(Bitfield chunks, const std::vector<PartialChunk>& partial, Time now) {
    swarm_->hold(std::move(chunks), partial, now);
  }
  void release(ChunkIndex chunk, ReleaseAs how, Time now) { swarm_->release(chunk, how, now); }
  // A held chunk is verified and on disk; or it did not fit, and is to be fetched.
  void on_chunk_composed(ChunkIndex chunk, bool fits, Time now);

  // --- output

  std::optional<SessionAction> poll_action(Time now);
  Time next_timeout() const;
  void on_timeout(Time now);
  // The scheduler has named this session.
  void on_woken(Time now) { swarm_->on_timeout(now); }

  // --- queries

  bool running() const { return swarm_.has_value(); }
  const Swarm& swarm() const { return *swarm_; }
  const ConnectionTable& connections() const { return connections_; }
  std::size_t neighbours() const { return connections_.neighbours().size(); }
  bool is_dialling() const;
  // The link names this address.
  bool is_seeder(const Endpoint& endpoint) const { return addresses_.is_lasting(endpoint); }
  // The number of different peers that have been neighbours.
  std::size_t peers_met() const { return met_.size(); }
  bool is_ramping() const { return dialler_.is_ramping(); }
  Standing standing() const;
  // A host without the manifest is starved, since its neighbours may lack it too.
  Hunger hunger() const { return swarm_ ? swarm_->hunger() : Hunger::kStarved; }
  // A neighbour has the manifest or a chunk that this host lacks.
  bool has_useful_neighbour() const;
  // A neighbour lacks chunks.
  bool is_needed() const { return swarm_ && swarm_->has_incomplete_neighbour(); }
  // There is evidence that a source sends, and that its data will reach this host.
  bool has_live_source(Time now) const;
  // A source has just said that its uplink could carry more.
  bool has_source_room(Time now) const { return supply_.room_age(now).has_value(); }
  // An owner has listed a complete peer that this host has yet to try.
  bool has_untried_source() const { return addresses_.has_untried_source(); }
  // Only chunks that are read get requested, and no read is under way.
  bool awaits_reads() const { return only_reading_ && reading_.empty(); }

  bool is_blob() const { return turn_.has_value(); }
  // A session without an edition takes that of the first peer that states one.
  std::uint64_t edition() const { return config_.edition; }
  // A peer that stated no edition has joined, and may have another.
  bool has_met_undated_peer() const { return has_met_undated_peer_; }

  SwarmStats stats() const { return swarm_ ? swarm_->stats() : SwarmStats(); }
  // The payload that has come in: of chunks, of the manifest, and of segment indexes.
  std::uint64_t received_bytes() const { return received_bytes_; }
  std::uint64_t manifest_bytes() const { return manifest_bytes_; }
  std::uint64_t outline_bytes() const { return outline_bytes_; }

 private:
  using Stage = PeerConnection::Stage;
  using Ending = AddressBook::Ending;

  // session_neighbours.cc. Each function that may end a connection invalidates its reference.
  bool dial(Time now);
  bool is_crowded_source(const PeerConnection& dial, Duration least, Time now) const;
  void send_join(const PeerConnection& to, bool is_extra = false);
  void on_join(PeerConnection& connection, const Join& join, Time now);
  void on_extra_join(PeerConnection& connection, Time now);
  void admit(PeerConnection& connection, const Join& join, Time now);
  void dismiss(Disconnect dismissed, Time now);
  void on_bye(const PeerConnection& connection, const Bye& bye, Time now);
  void ban(const PeerId& peer, Time now);
  void remove(ConnectionId id, Ending ending, Time now);
  std::vector<Endpoint> peers_for(const PeerConnection& reader, bool only_fast = false) const;
  void on_fast_peers(const PeerConnection& from, const std::vector<Endpoint>& endpoints, Time now);
  void send_peers(PeerConnection& to, Time now);
  void pass_on_heartbeat(ConnectionId from, Time sent_at, Time room_at, Time now);
  void send_heartbeat(ConnectionId to, Time now);
  void steer_extras(Time now);
  void change_extras(const ExtraConnections::Changes& changes, Time now);
  SupplyRole role(Time now) const { return swarm_ ? swarm_->role(now) : SupplyRole(); }
  const Swarm* swarm_if_any() const { return swarm_ ? &*swarm_ : nullptr; }

  // session.cc
  void on_content_message(PeerConnection& from, const Message& message, Time now);
  void on_early_message(PeerConnection& from, const Message& message, Time now);
  void on_chunk_message(const PeerConnection& from, const Message& message, Time now);
  void enter_cores(PeerConnection& connection, Time now);
  void enter_swarm(PeerConnection& connection, Time now);
  void leave_cores(const PeerConnection& connection, Time now);
  void on_done(Time now);
  // These three return false if there was nothing to do.
  bool advance(Time now);
  bool advance_origin(Time now);
  bool take_action_of(auto& core, Time now);
  void set_filling(bool reads, Time now);
  void act(Disconnect action, Time now);
  void act(Completed action, Time now);
  void act(SourceProgress action, Time now);
  void act(FoundFast action, Time now);
  void act(StartReading action, Time now);
  void act(StopReading action, Time now);
  void act(RepeatsOverdue action, Time now);
  void act(RepeatsReceived action, Time now);
  void act(auto action, Time /*now*/) { actions_.emplace_back(std::move(action)); }
  void send(ConnectionId to, Message message) {
    actions_.emplace_back(SendMessage{to, std::move(message)});
  }

  // The fields that most inputs use come first.
  std::vector<SessionAction> actions_;
  std::size_t next_action_ = 0;
  std::optional<Swarm> swarm_;
  ConnectionTable connections_;
  std::uint64_t received_bytes_ = 0;
  std::size_t unwritten_ = 0;  // whole chunks that wait for their verdict
  Time send_peers_at_ = kNever;
  bool is_stopped_ = false;
  ExtraConnectionLimits extra_limits_;
  ExtraConnections extras_;
  PathSearch paths_{connections_};

  HostState& host_;
  const SwarmTag tag_;
  SessionConfig config_;
  Random random_;
  SupplyWatch supply_;
  AddressBook addresses_;
  Admission admission_;
  Dialler dialler_;
  std::set<PeerId> met_;

  ManifestFetch manifest_fetch_;
  std::optional<OutlineFetch> outline_fetch_;
  std::uint64_t manifest_bytes_ = 0, outline_bytes_ = 0;
  RepeatsExchange repeats_;
  Bitfield repeat_candidates_;  // until start()
  std::uint32_t chunk_bytes_ = 0;
  std::vector<ChunkIndex> reading_;
  bool only_reading_ = false;
  Priority priority_ = Priority::kNormal;

  std::optional<OriginTurn> turn_;
  std::unique_ptr<OriginLeases> leases_;
  Time next_look_ = Time::min();  // for chunks that are nowhere
  bool has_met_undated_peer_ = false;
  bool is_alone_ = false;
};

}  // namespace p2p::peer
