// SwarmSession: one content's life among its peers. Composes the peer book, the manifest fetch and
// the swarm core with the transport; decides nothing itself.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <stop_token>
#include <string>
#include <vector>

#include "net/loop.h"
#include "net/transport/transport.h"
#include "node/swarm/fetcher_list.h"
#include "node/swarm/outline_service.h"
#include "node/swarm/peer_handler.h"
#include "node/swarm/prefix_service.h"
#include "node/swarm/session_scheduler.h"
#include "peer/extra_connections.h"
#include "peer/manifest_fetch.h"
#include "peer/origin_leases.h"
#include "peer/origin_turn.h"
#include "peer/outline_fetch.h"
#include "peer/peer_book.h"
#include "peer/repeats_exchange.h"
#include "peer/swarm.h"
#include "tracker/messages.h"

namespace p2p::node {

struct SessionConfig {
  ContentId content;
  SwarmId swarm;                  // under `psk`
  Secret psk;                     // a cluster key stands for all cluster keys, as they change
  std::uint16_t listen_port = 0;  // 0: we do not listen
  // How others reach this host, for those who are announced to; empty: as it knows itself.
  std::vector<Endpoint> advertised;
  peer::PeerBookConfig book;  // `self` is filled in; its zone is what Join says
  peer::SwarmConfig schedule;
  // Of a blob: can this host read it from its origin? Nothing for all other contents.
  std::optional<bool> may_read_origin = std::nullopt;
  std::string shown_name = {};  // of a blob, to those who may know names
  std::uint64_t edition = 0;    // see peer::Join
  // False: the writer passes each chunk on, which then leaves the chunks of set_reading().
  bool keeps_chunks = true;
};

struct PeerSample {
  std::uint64_t connection = 0;
  std::string address;
  std::uint64_t bytes = 0;  // payload received on this connection
  double share = 0;         // of the chunks that it wants, how many it has
};

struct PeerFailure {
  std::string text;
  std::optional<peer::ByeReason> reason = {};  // none: the peer has not responded
};

struct SessionHandlers {
  // The encoded manifest, checked against the content id and nothing else. Answered by start(),
  // some time.
  std::function<void(Bytes encoded)> on_manifest = [](const Bytes&) {};
  std::function<void()> on_completed = [] {};
  // Where not null: a chunk is verified and on disk.
  std::function<void(ChunkIndex)> on_chunk = nullptr;
  // A chunk could not be written: the fetch cannot go on.
  std::function<void(const Error&)> on_store_failed = [](const Error&) {};
  // `who` is the other side's address.
  std::function<void(const std::string& who, peer::Problem problem, ChunkIndex chunk)> on_problem =
      [](const std::string&, peer::Problem, ChunkIndex) {};
  // A source of ours changed under us (kCorrupt), or cannot be read now. Not for each chunk.
  std::function<void(const Error&)> on_source_failed;
  // Of a blob: this host is to read it from its origin from now on; or no more. What it reads is
  // told by on_chunk_read().
  std::function<void(bool reads)> on_turn = [](bool) {};
  // This optional handler runs when a host has finished its fetch, or has left before that.
  FetcherList::OnGone on_fetcher_gone = nullptr;
  // This optional handler runs when the owners know no other peer of a blob.
  std::function<void()> on_alone = nullptr;
  // Optional. A neighbour claims that this host has sent it corrupt data.
  std::function<void()> on_banned = nullptr;
  // After unload(): a peer waits for reload(). It must post its work.
  std::function<void()> on_needed = nullptr;
  // Optional. It runs when a neighbour has an older version.
  FindOlder find_older = nullptr;
};

// For who has an older version.
struct OutlineHandlers {
  std::function<void(std::optional<Outline>)> on_outline;  // nothing: nobody has it
  // Of consecutive groups.
  std::function<void(std::uint32_t first, std::vector<Segment> segments)> on_detail;
  std::function<void()> on_details_done;
  std::function<void(bool pays)> on_verdict;
};

// Describes a problem that SessionHandlers::on_problem reported.
std::string problem_text(const std::string& who, peer::Problem problem, ChunkIndex chunk);

// To one who joins in another version of the protocol.
peer::Bye other_version_bye();

class SwarmSession final : public PeerHandler {
 public:
  // Dials with the transport's psk of the config. Fetches the manifest unless start() is called
  // right away.
  SwarmSession(net::Loop& loop, net::Transport& transport, SessionScheduler& scheduler,
               SessionConfig config, SessionHandlers handlers, Random random);
  ~SwarmSession() override;

  // The secrets that admit a peer now. The swarm has another id under each.
  std::vector<Secret> psks() const { return transport_.cluster_keys().equivalents(config_.psk); }
  SwarmId id_under(const Secret& psk) const;

  void add_candidates(const std::vector<Endpoint>& endpoints, bool lasting);
  // As Swarm::set_reading(); holds from start() on, also where it is called before.
  void set_reading(std::vector<ChunkIndex> from, bool only = false);
  // The same for Swarm::set_priority().
  void set_priority(peer::Priority priority);
  // As in PeerBook.
  void set_stall_timeout(Duration timeout) { book_.set_stall_timeout(timeout); }
  // For this content's traffic, in addition to the limits of the transport.
  void set_limits(const net::BandwidthLimits& limits);
  // For reads from its origin.
  const std::shared_ptr<net::Bandwidth>& bandwidth() const { return bandwidth_; }
  // Peers that a tracker or member has listed. Incomplete ones are also seekers: see PeerBook.
  void add_found(const std::vector<tracker::PeerRecord>& found) override;
  // `wanted`: see Swarm().
  void start(std::shared_ptr<const net::ContentIo> io, Bitfield have, Bitfield wanted = {});
  // For a session that is done and has no connections: frees what start() was given. The content
  // stays announced, and peers that connect wait until reload().
  void unload();
  // Also for a complete session whose data has moved.
  void reload(std::shared_ptr<const net::ContentIo> io);
  bool is_unloaded() const { return is_unloaded_; }
  bool has_connections() const { return !neighbours_.empty(); }
  // As Swarm::drop_chunks().
  void drop_chunks(const Bitfield& chunks);

  const SessionConfig& config() const { return config_; }
  const std::string& shown_name() const { return config_.shown_name; }
  // Of a blob: see peer::OriginTurn.
  bool is_blob() const { return turn_.has_value(); }
  void on_alone();
  // A chunk from the origin is on disk, and vouched for.
  void on_chunk_read(ChunkIndex chunk);
  void on_reading_failed();
  // From start() on.
  peer::OriginLeases& leases() { return *leases_; }
  // A session without an edition takes that of the first peer that states one.
  std::uint64_t edition() const { return config_.edition; }
  // A peer that stated no edition has joined, and may have another.
  bool has_met_undated_peer() const { return has_met_undated_peer_; }

  // At once, where the manifest need not be fetched: handlers.on_manifest is not called.
  void set_manifest_known() { manifest_fetch_.set_known(); }
  // See peer::DialRamp.
  bool is_ramping() const { return book_.is_ramping(); }
  void end_ramp();
  // Before start(), once: asks the neighbours for the segment index of the content; after it has
  // come, for the segments of these groups of it.
  void fetch_outline(std::uint64_t total_bytes, ByteRuns ranges, Duration time,
                     OutlineHandlers handlers);
  // Between the two: asks the index's sender whether these prefixes make details needless.
  void probe_prefixes(const PrefixPlan& plan);
  void want_details(std::shared_ptr<const Outline> outline,
                    const std::vector<std::uint32_t>& groups);
  // See PrefixService::lend().
  void lend_older(std::shared_ptr<const OlderFiles> older) { prefixes_.lend(std::move(older)); }

  // Before start(), once: asks the neighbours for the list of identical files, and holds the
  // candidates back until it is overdue, or `on_list` has called hold().
  void fetch_repeats(Bitfield candidates, Duration timeout,
                     std::function<void(const RepeatList&)> on_list);
  // As in Swarm.
  void hold(Bitfield chunks, const std::vector<PartialChunk>& partial);
  void release(ChunkIndex chunk, peer::ReleaseAs how);
  // A held chunk is verified and on disk; or it did not fit, and is to be fetched.
  void on_chunk_composed(ChunkIndex chunk, bool fits);

  // Events of our own dials, and of connections that speak the swarm family.
  bool owns(net::ConnectionId id) const override {
    return dials_.contains(id) || neighbours_.contains(id);
  }
  void on_opened(net::ConnectionId id, const net::Opened& opened) override;
  void on_message(net::ConnectionId id, const net::Opened& from,
                  const peer::Message& message) override;
  void on_transfer(const net::Event& event);
  void on_closed(net::ConnectionId id, const Error& why) override;

  // Says Bye to everybody.
  void stop() override;

  bool running() const { return swarm_.has_value(); }
  // What start() was given; null before.
  const net::ContentIo* content() const { return io_.get(); }
  const peer::Swarm& swarm() const { return *swarm_; }
  std::size_t neighbours() const { return book_.neighbours(); }
  // One that has the manifest: who has none says nothing of its chunks. Before start().
  bool has_informed_neighbour() const;
  std::size_t wanted() const { return book_.wanted(); }
  const peer::PeerBook& book() const { return book_; }
  // Null unless there is a handler on_fetcher_gone.
  FetcherList* fetchers() { return stopped_ ? nullptr : fetchers_.get(); }
  // Starved without the manifest as well: those around may be waiting for it themselves.
  peer::Hunger hunger() const { return swarm_ ? swarm_->hunger() : peer::Hunger::kStarved; }
  // Payload bytes of chunks that came in so far; and of the manifest.
  std::uint64_t received_bytes() const { return received_bytes_; }
  // All frames that peers have sent, as they were on the wire.
  std::uint64_t wire_bytes() const;

  // Returns a sample for each neighbour that has joined. Call it only after start().
  std::vector<PeerSample> peer_samples() const;
  // Only chunks that are read get requested, and no read is under way.
  bool awaits_reads() const { return only_reading_ && reading_.empty(); }

  std::uint64_t manifest_bytes() const { return manifest_bytes_; }
  // Set if a neighbour has offered a manifest that would not fit into memory. It may have lied.
  const std::optional<Error>& manifest_refusal() const { return manifest_refusal_; }
  // Of segment indexes and details.
  std::uint64_t outline_bytes() const { return outline_bytes_; }
  // Of the chunks that came in, what was not sent since older contents had it.
  std::uint64_t known_bytes() const { return known_bytes_; }
  // The same for identical files.
  std::uint64_t repeated_bytes() const { return repeated_bytes_; }

  // The address of a neighbour that cannot read its files; empty if there is none.
  std::string unreadable_peer() const {
    return swarm_ && swarm_->has_unreadable_neighbour() ? unreadable_peer_ : "";
  }
  bool ever_joined() const { return !met_.empty(); }
  // How many different peers were neighbours at some time.
  std::size_t peers_met() const { return met_.size(); }
  bool dialing() const { return !dials_.empty(); }
  // The last failure of each address, for the person.
  const std::map<Endpoint, PeerFailure>& failures() const { return failures_; }

 private:
  struct Neighbour {
    net::Opened opened;
    std::optional<Endpoint> dialled;
    bool joined = false;   // it has said Join, and was admitted
    bool closing = false;  // we have said Bye
    // What it has, until we have the manifest and can understand it. Nobody may say more to us
    // before we have sent our own Chunks.
    std::optional<peer::Chunks> early;
    Time next_peers = Time::min();  // Peers before it are skipped
    bool fetches = false;           // it has lacked some of what it wants
    bool offers_prefixes = false;
    std::uint64_t received_bytes = 0;
    std::vector<peer::Message> deferred = {};  // until reload()
  };

  peer::Join our_join(const net::Opened& to, bool is_extra = false) const {
    return {peer::kProtocolVersion,
            id_under(to.psk),
            config_.listen_port,
            config_.book.zone,
            to.outbound && book_.is_local(to.remote),
            config_.edition,
            is_extra};
  }
  void on_join(net::ConnectionId id, Neighbour& neighbour, const peer::Join& join);
  void defer(net::ConnectionId id, Neighbour& neighbour, const peer::Message& message);
  void on_extra_join(net::ConnectionId id, Neighbour& neighbour);
  void steer_extras(Time now);
  void ban(const PeerId& peer);
  void on_bye(net::ConnectionId id, Neighbour& neighbour, const peer::Bye& bye);
  void give_up_dial(net::ConnectionId id, const Endpoint& where, bool for_good, Time now);
  void on_early(net::ConnectionId id, Neighbour& neighbour, const peer::Message& message);
  void note_failure(const Endpoint& peer, PeerFailure failure);
  void note_share(net::ConnectionId id, Neighbour& neighbour);
  void end_fetcher(Neighbour& neighbour, FetcherList::Parting how);
  void enter_swarm(net::ConnectionId id, Neighbour& neighbour);
  void say_bye(net::ConnectionId id, peer::Bye bye);
  void send(net::ConnectionId id, peer::Message message) {
    transport_.send(id, net::WireMessage(std::move(message)));
  }
  std::string who(net::ConnectionId id) const;

  void drain();
  // Carries out the actions of a core. False: it had none.
  bool drain(auto& core);
  void find_repeats();
  void pass_to_swarm(net::ConnectionId id, Neighbour& neighbour, const peer::Message& message);
  void on_done();
  bool drain_turn();
  void look_for_missing(Time now);
  void tell_unreadable(const Error& why);
  void on_verdict(const net::Event& event, bool closing);
  bool on_outline_message(net::ConnectionId id, Neighbour& neighbour, const peer::Message& message);
  void leave_cores(net::ConnectionId id, Time now);
  void act(peer::SwarmAction action);
  void act(peer::PeerBookAction action);
  void act(peer::ManifestAction action);
  void act(peer::OutlineAction action);
  void act(peer::RepeatsAction action);
  void act(peer::TurnAction action);

  net::Loop& loop_;
  net::Transport& transport_;
  SessionScheduler& scheduler_;
  const peer::SwarmTag tag_;
  SessionConfig config_;
  SessionHandlers handlers_;
  Random random_;
  peer::PeerBook book_;
  peer::ManifestFetch manifest_fetch_;
  OutlineService outlines_;
  PrefixService prefixes_;
  std::optional<peer::OutlineFetch> outline_fetch_;  // from fetch_outline() on
  OutlineHandlers outline_handlers_;
  peer::RepeatsExchange repeats_;
  Bitfield repeat_candidates_;  // until start()
  std::function<void(const RepeatList&)> on_repeats_;
  std::uint64_t repeated_bytes_ = 0;
  std::stop_source stop_finding_;
  std::optional<peer::Swarm> swarm_;
  std::optional<peer::OriginTurn> turn_;  // of a blob
  std::unique_ptr<peer::OriginLeases> leases_;
  peer::ExtraConnections extras_;
  bool has_met_undated_peer_ = false;
  bool is_alone_ = false;         // the owners have said that the blob has no other peer
  Time next_look_ = Time::min();  // for chunks that are nowhere
  std::shared_ptr<const net::ContentIo> io_;
  // See set_reading().
  std::vector<ChunkIndex> reading_;
  bool only_reading_ = false;
  peer::Priority priority_ = peer::Priority::kNormal;
  net::BandwidthLimits limits_;
  const std::shared_ptr<net::Bandwidth> bandwidth_ =
      std::make_shared<net::Bandwidth>(transport_.bandwidth());
  net::Timer timer_;

  std::map<net::ConnectionId, Endpoint> dials_;  // not opened yet
  std::map<net::ConnectionId, Neighbour> neighbours_;
  std::map<Endpoint, PeerFailure> failures_;
  std::unique_ptr<FetcherList> fetchers_;
  std::string unreadable_peer_;
  std::optional<Error> manifest_refusal_;
  std::map<std::string, Time> unreadable_;  // what was told of sources, and when it was so last
  std::uint64_t received_bytes_ = 0, manifest_bytes_ = 0, outline_bytes_ = 0, known_bytes_ = 0;
  std::uint64_t closed_wire_bytes_ = 0;  // of former neighbours
  std::size_t unwritten_ = 0;            // whole chunks that wait for their verdict
  std::set<PeerId> met_;
  bool is_unloaded_ = false, has_asked_for_reload_ = false;
  bool draining_ = false;
  bool stopped_ = false;
};

}  // namespace p2p::node
