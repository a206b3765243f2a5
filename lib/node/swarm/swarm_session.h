// SwarmSession: drives a peer::Session with the transport, the clock and the disk, and keeps what
// people are told about its peers. It decides nothing itself.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <optional>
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
#include "peer/session.h"
#include "tracker/messages.h"

namespace p2p::node {

struct SessionConfig : peer::SessionConfig {
  SwarmId swarm;  // under `psk`
  Secret psk;     // a cluster key stands for all cluster keys, as they change
  // How others reach this host, for those who are announced to; empty: as it knows itself.
  std::vector<Endpoint> advertised = {};
  std::string shown_name = {};                          // of a blob, to those who may know names
  std::shared_ptr<net::Bandwidth> bandwidth = nullptr;  // if it shares set_limits() with others
  std::uint32_t added = 0;                              // see tracker::Report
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

class SwarmSession final : public PeerHandler {
 public:
  // Dials with the transport's psk of the config. Fetches the manifest unless start() is called
  // right away.
  SwarmSession(net::Loop& loop, net::Transport& transport, SessionScheduler& scheduler,
               SessionConfig config, SessionHandlers handlers, Random random);
  ~SwarmSession() override;

  // For queries, and for the inputs that take no time.
  const peer::Session& core() const { return core_; }
  peer::Session& core() { return core_; }
  // Calls any other input with the current time, and carries out the actions that follow.
  template <typename Input, typename... Arguments>
  void tell(Input input, Arguments&&... arguments) {
    (core_.*input)(std::forward<Arguments>(arguments)..., net::Loop::now());
    drain();
  }

  const SessionConfig& config() const { return config_; }
  // The secrets that admit a peer now. The swarm has another id under each.
  std::vector<Secret> psks() const { return transport_.cluster_keys().equivalents(config_.psk); }
  SwarmId id_under(const Secret& psk) const;
  // For this content's traffic, in addition to the limits of the transport.
  void set_limits(const net::BandwidthLimits& limits);
  // For reads from its origin.
  const std::shared_ptr<net::Bandwidth>& bandwidth() const { return bandwidth_; }

  // `wanted`: see Swarm().
  void start(std::shared_ptr<const net::ContentIo> io, Bitfield have, Bitfield wanted = {});
  // What start() was given; null before.
  const net::ContentIo* content() const { return io_.get(); }
  // For a session that is done and has no connections: frees what start() was given. The content
  // stays announced, and peers that connect wait until reload().
  void unload();
  // Also for a complete session whose data has moved.
  void reload(std::shared_ptr<const net::ContentIo> io);
  bool is_unloaded() const { return is_unloaded_; }
  bool has_connections() const { return !open_.empty(); }

  // These are as in peer::Session, and also call the handlers.
  void on_alone();
  void on_chunk_read(ChunkIndex chunk);
  void on_chunk_composed(ChunkIndex chunk, bool fits);
  void fetch_repeats(Bitfield candidates, Duration timeout,
                     std::function<void(const RepeatList&)> on_list);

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

  void add_found(const std::vector<tracker::PeerRecord>& found) override;
  bool owns(net::ConnectionId id) const override {
    return open_.contains(id) || core_.connections().find(id) != nullptr;
  }
  void on_opened(net::ConnectionId id, const net::Opened& opened) override;
  void on_message(net::ConnectionId id, const net::Opened& from,
                  const peer::Message& message) override;
  void on_transfer(const net::Event& event);
  void on_closed(net::ConnectionId id, const Error& why) override;
  void stop() override;

  // Null unless there is a handler on_fetcher_gone.
  FetcherList* fetchers() { return stopped_ ? nullptr : fetchers_.get(); }
  // Returns a sample for each neighbour that has joined. Call it only after start().
  std::vector<PeerSample> peer_samples() const;
  // All frames that peers have sent, as they were on the wire.
  std::uint64_t wire_bytes() const;
  // Of the chunks that came in, what was not sent since older contents had it.
  std::uint64_t known_bytes() const { return known_bytes_; }
  // The same for identical files.
  std::uint64_t repeated_bytes() const { return repeated_bytes_; }
  // Set if a neighbour has offered a manifest that would not fit into memory. It may have lied.
  const std::optional<Error>& manifest_refusal() const { return manifest_refusal_; }
  // The address of a neighbour that cannot read its files; empty if there is none.
  std::string unreadable_peer() const {
    return core_.running() && core_.swarm().has_unreadable_neighbour() ? unreadable_peer_ : "";
  }
  // The last failure of each address, for the person.
  // A peer whose handshake has passed, although no data has ever arrived; or empty. That is how a
  // path looks that drops large packets.
  std::string mute_peer() const;
  const std::map<Endpoint, PeerFailure>& failures() const { return failures_; }

 private:
  // It lasts until the transport has closed the connection, and so longer than the core's entry.
  struct OpenConnection {
    net::Opened opened;
    bool fetches = false;  // its peer has lacked some of what it wants
    bool offers_prefixes = false;
    std::vector<peer::Message> deferred = {};  // until reload()
  };

  void defer(net::ConnectionId id, OpenConnection& connection, const peer::Message& message);
  void update_extra_limits();
  void on_verdict(const net::Event& event, const OpenConnection& connection);
  void on_send_event(const net::Event& event, OpenConnection& connection);

  bool is_mute(const peer::PeerConnection& connection) const;
  void note_bye(const peer::PeerConnection& from, const peer::Bye& bye);
  void note_failure(const peer::PeerConnection& connection, PeerFailure failure);
  void note_share(net::ConnectionId id, OpenConnection& connection);
  void end_fetcher(net::ConnectionId id, FetcherList::Parting how);
  void tell_unreadable(const Error& why);
  std::string who(net::ConnectionId id) const;

  void drain();
  void carry_out_actions();
  void act(peer::SessionAction& action);
  void act_on_content(peer::SessionAction& action);
  void dial(const peer::Dial& dial);
  void on_joined(net::ConnectionId id);
  void serve(const peer::Serve& request);
  void close(net::ConnectionId id);
  void find_repeats();

  net::Loop& loop_;
  net::Transport& transport_;
  SessionScheduler& scheduler_;
  const peer::SwarmTag tag_;
  const SessionConfig config_;
  SessionHandlers handlers_;
  OutlineHandlers outline_handlers_;
  std::function<void(const RepeatList&)> on_repeats_;
  peer::Session core_;
  net::Timer timer_;
  std::map<net::ConnectionId, OpenConnection> open_;

  std::shared_ptr<const net::ContentIo> io_;
  OutlineService outlines_;
  PrefixService prefixes_;
  std::stop_source stop_finding_;
  net::BandwidthLimits limits_;
  const std::shared_ptr<net::Bandwidth> bandwidth_ =
      config_.bandwidth ? config_.bandwidth
                        : std::make_shared<net::Bandwidth>(transport_.bandwidth());

  std::map<Endpoint, PeerFailure> failures_;
  std::unique_ptr<FetcherList> fetchers_;
  std::string unreadable_peer_;
  std::string closed_mute_peer_;
  std::optional<Error> manifest_refusal_;
  std::map<std::string, Time> unreadable_;  // what was told of sources, and when it was so last
  std::uint64_t known_bytes_ = 0, repeated_bytes_ = 0;
  std::uint64_t closed_wire_bytes_ = 0;
  bool is_unloaded_ = false, has_asked_for_reload_ = false;
  bool draining_ = false;
  bool stopped_ = false;
};

}  // namespace p2p::node
