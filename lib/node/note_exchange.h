// NoteExchange: a swarm in which each host has a note of its own. It serves this host's note, and
// collects those of others in surveys. The host stays listed meanwhile, so hosts that ask at the
// same moment find each other.
//
// A note is sent like a manifest, but has pages: a request for the end of one gets the next.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <vector>

#include "net/lifetime.h"
#include "node/node.h"
#include "peer/reach_out.h"

namespace p2p::node {

// One response of a tracker lists no more.
inline constexpr std::size_t kMaxSurveyedPeers = 50;
inline constexpr std::size_t kMaxNotePages = 2;
// For all pages of a survey that are longer than one message. Further ones are skipped.
inline constexpr std::size_t kMaxSurveyBytes = std::size_t{16} << 20;
inline constexpr Duration kSurveyTimeout = std::chrono::seconds(3);

class NoteExchange final : private PeerHandler {
 public:
  using Note = std::shared_ptr<const std::vector<Bytes>>;  // its pages
  // None of them may destroy the exchange.
  struct Handlers {
    std::function<void(std::function<void(Note)>)> get_note;  // may respond later
    std::function<void(const Bytes& page, const Endpoint& sender)> on_page;
    std::function<void(std::size_t asked_peers)> on_surveyed;
  };

  // The node must not host the swarm. `surveys`: the first announce begins a survey.
  NoteExchange(Node& node, SessionConfig config, const LinkOwners& owners, Handlers handlers,
               bool surveys);
  NoteExchange(const NoteExchange&) = delete;
  ~NoteExchange() override;

  // A running survey starts over.
  void survey();

 private:
  struct Connection {
    Endpoint peer;  // where it listens
    Time deadline;
    bool is_dialled = false, is_local = false;

    // The peer's note, while it is requested.
    std::optional<Bytes> incoming = std::nullopt;
    std::size_t incoming_page = 0, incoming_bytes = 0;

    // This host's note, which stays the same for a connection.
    Note note = nullptr;
    std::size_t page = 0;
    std::optional<std::uint32_t> requested = std::nullopt;
  };
  struct Survey {
    Time began;
    std::set<Endpoint> asked = {};
    std::size_t bytes = 0;
    bool has_page = false, has_failed_dial = false;
  };

  void add_found(const std::vector<tracker::PeerRecord>& found) override;
  void on_announced() override { update_soon(); }
  bool owns(net::ConnectionId id) const override { return connections_.contains(id); }
  void on_opened(net::ConnectionId id, const net::Opened& opened) override;
  void on_message(net::ConnectionId id, const net::Opened& from,
                  const peer::Message& message) override;
  void on_closed(net::ConnectionId id, const Error& why) override;
  void stop() override;

  void ask(const tracker::PeerRecord& peer);
  Connection& dial(const Endpoint& peer);
  void accept(net::ConnectionId id, const net::Opened& from, const peer::Join& join);
  void greet(net::ConnectionId id, const net::Opened& opened);
  void on_request(net::ConnectionId id, std::uint32_t offset);
  void respond(net::ConnectionId id, Note note);
  void on_part(net::ConnectionId id, const peer::ManifestPart& part);
  bool admits_page(std::size_t bytes);
  void turn_page(net::ConnectionId id);
  void end_request(net::ConnectionId id);
  void send(net::ConnectionId id, peer::Message message);
  void close(net::ConnectionId id);
  Time end_of_survey() const;
  void update_soon() { timer_.arm(net::Loop::now()); }
  void update();

  Node& node_;
  const Handlers handlers_;
  HostedSwarm& swarm_;
  std::map<net::ConnectionId, Connection> connections_;
  std::optional<Survey> survey_;
  peer::ReachOut reach_out_;
  net::Timer timer_;
  net::Lifetime lifetime_;
};

}  // namespace p2p::node
