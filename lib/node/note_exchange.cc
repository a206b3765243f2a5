#include "node/note_exchange.h"

#include <algorithm>
#include <utility>

#include "content/blob.h"
#include "net/transport/message_part.h"
#include "node/swarm/offer.h"

namespace p2p::node {
namespace {

constexpr Duration kNoteIdleTimeout = std::chrono::seconds(10);
// A peer that cannot be dialled may dial this host within this time; see peer::ReachOut.
constexpr Duration kReachOutTime = std::chrono::seconds(1);

}  // namespace

NoteExchange::NoteExchange(Node& node, SessionConfig config, const LinkOwners& owners,
                           Handlers handlers, bool surveys)
    : node_(node),
      handlers_(std::move(handlers)),
      swarm_(host_offer(node, std::move(config))),
      timer_(node.loop(), [this] { update(); }) {
  swarm_.set_peer_handler(*this);
  if (surveys) survey();
  const auto manifest = std::make_shared<const Manifest>(blob_manifest(0));
  start_offer(node, swarm_, {manifest, manifest->layout()}, owners);
}

NoteExchange::~NoteExchange() { node_.drop(swarm_.id()); }

void NoteExchange::stop() {
  while (!connections_.empty()) close(connections_.begin()->first);
  reach_out_ = {};
}

// ---- surveys ----

void NoteExchange::survey() {
  const bool awaits_peers = survey_ && !swarm_.has_responses();
  if (awaits_peers) return;

  survey_ = {net::Loop::now()};
  swarm_.seek_peers(kMaxSurveyedPeers);
  update_soon();
}

void NoteExchange::add_found(const std::vector<tracker::PeerRecord>& found) {
  for (const bool is_local : {true, false})
    for (const tracker::PeerRecord& peer : found) {
      if (peer.local != is_local) continue;
      if (survey_)
        ask(peer);
      else if (!peer.complete && !peer.local)
        reach_out_.on_seekers({peer.endpoint}, net::Loop::now());
    }
}

void NoteExchange::ask(const tracker::PeerRecord& peer) {
  if (survey_->asked.size() == kMaxSurveyedPeers || !survey_->asked.insert(peer.endpoint).second)
    return;
  const auto is_being_asked = [&](const auto& each) {
    return each.second.incoming && each.second.peer == peer.endpoint;
  };
  if (std::ranges::any_of(connections_, is_being_asked)) return;
  if (peer.local && !node_.local_dials().take(net::Loop::now())) return;

  Connection& connection = dial(peer.endpoint);
  connection.is_local = peer.local;
  connection.incoming.emplace();
}

Time NoteExchange::end_of_survey() const {
  const auto is_asked = [](const auto& each) { return each.second.incoming.has_value(); };
  if (!swarm_.has_responses() || std::ranges::any_of(connections_, is_asked))
    return survey_->began + kSurveyTimeout;
  const bool awaits_dial = survey_->has_failed_dial && !survey_->has_page;
  return survey_->began + (awaits_dial ? kReachOutTime : Duration::zero());
}

void NoteExchange::update() {
  const Time now = net::Loop::now();
  while (const auto seeker = reach_out_.next(now)) dial(*seeker);

  Time next = reach_out_.next_timeout();
  for (auto each = connections_.begin(); each != connections_.end();) {
    const auto& [id, connection] = *each++;
    if (connection.deadline <= now)
      close(id);
    else
      next = std::min(next, connection.deadline);
  }

  timer_.arm(survey_ ? std::min(next, end_of_survey()) : next);
  if (!survey_ || now < end_of_survey()) return;
  // The node's next refresh announces this. A swarm that is dropped before then saves an announce.
  swarm_.seek_peers(0);
  handlers_.on_surveyed(std::exchange(survey_, std::nullopt)->asked.size());
}

// ---- connections ----

NoteExchange::Connection& NoteExchange::dial(const Endpoint& peer) {
  const net::ConnectionId id = node_.transport().dial_with_any(peer, swarm_.session().psks());
  return connections_[id] = {peer, net::Loop::now() + kNoteIdleTimeout, true};
}

void NoteExchange::on_opened(net::ConnectionId id, const net::Opened& opened) {
  if (connections_.at(id).is_local) node_.local_dials().refund();
  opened.peer == node_.transport().self() ? close(id) : greet(id, opened);
  update_soon();
}

// A peer that states its port has come to offer its note, since it may not be reachable.
void NoteExchange::accept(net::ConnectionId id, const net::Opened& from, const peer::Join& join) {
  const Time now = net::Loop::now();
  node_.transport().refund_handshake(from.remote.address);
  if (!join.local) reach_out_.on_came(from.remote.address, now);

  Connection& connection =
      connections_[id] = {{from.remote.address, join.port}, now + kNoteIdleTimeout};
  if (survey_ && join.port != 0) connection.incoming.emplace();
  greet(id, from);
}

void NoteExchange::greet(net::ConnectionId id, const net::Opened& opened) {
  const Connection& connection = connections_.at(id);
  const SwarmSession& session = swarm_.session();
  send(id, peer::Join{.swarm = session.id_under(opened.psk),
                      .port = connection.incoming ? std::uint16_t{0} : session.config().listen_port,
                      .zone = session.config().zone,
                      .local = connection.is_local});
  if (connection.incoming) send(id, peer::ManifestRequest{0});
}

void NoteExchange::on_message(net::ConnectionId id, const net::Opened& from,
                              const peer::Message& message) {
  update_soon();
  if (!owns(id)) {
    if (const auto* const join = std::get_if<peer::Join>(&message)) accept(id, from, *join);
  } else if (const auto* const request = std::get_if<peer::ManifestRequest>(&message)) {
    on_request(id, request->offset);
  } else if (const auto* const part = std::get_if<peer::ManifestPart>(&message)) {
    on_part(id, *part);
  } else if (std::holds_alternative<peer::Bye>(message)) {
    close(id);
  }
}

void NoteExchange::on_closed(net::ConnectionId id, const Error&) {
  const auto closed = connections_.extract(id);
  if (closed && survey_ && closed.mapped().incoming) survey_->has_failed_dial = true;
  update_soon();
}

void NoteExchange::send(net::ConnectionId id, peer::Message message) {
  node_.transport().send(id, net::WireMessage(std::move(message)));
}

void NoteExchange::close(net::ConnectionId id) {
  connections_.erase(id);
  node_.transport().close(id);
}

// ---- this host's note ----

void NoteExchange::on_request(net::ConnectionId id, std::uint32_t offset) {
  Connection& connection = connections_.at(id);
  connection.deadline = net::Loop::now() + kNoteIdleTimeout;
  if (std::exchange(connection.requested, offset)) return;  // the note is being made
  if (connection.note) return respond(id, connection.note);
  handlers_.get_note(lifetime_.guard(std::bind_front(&NoteExchange::respond, this, id)));
}

void NoteExchange::respond(net::ConnectionId id, Note note) {
  if (!owns(id)) return;
  Connection& connection = connections_.at(id);
  const std::vector<Bytes>& pages = *(connection.note = std::move(note));

  std::uint32_t offset = *std::exchange(connection.requested, std::nullopt);
  if (connection.page < pages.size() && offset == pages[connection.page].size()) {
    ++connection.page;
    offset = 0;
  }
  if (connection.page == pages.size()) return send(id, peer::ManifestPart());
  send(id, net::part_of<peer::ManifestPart>(pages[connection.page], offset,
                                            peer::kMaxManifestPartBytes));
}

// ---- a peer's note ----

void NoteExchange::on_part(net::ConnectionId id, const peer::ManifestPart& part) {
  Connection& connection = connections_.at(id);
  if (!connection.incoming) return;
  Bytes& page = *connection.incoming;
  connection.deadline = net::Loop::now() + kNoteIdleTimeout;

  if (page.empty()) connection.incoming_bytes = part.total_bytes;
  const std::size_t expected =
      std::min(connection.incoming_bytes - page.size(), peer::kMaxManifestPartBytes);
  const bool is_next_part = part.offset == page.size() && part.data.size() == expected;
  if (part.data.empty() || !is_next_part) return end_request(id);
  if (page.empty() && !admits_page(part.total_bytes)) return turn_page(id);

  page.insert(page.end(), part.data.begin(), part.data.end());
  if (page.size() < connection.incoming_bytes)
    return send(id, peer::ManifestRequest{static_cast<std::uint32_t>(page.size())});

  if (survey_) survey_->has_page = true;
  handlers_.on_page(std::exchange(page, {}), connection.peer);
  turn_page(id);
}

bool NoteExchange::admits_page(std::size_t bytes) {
  if (bytes <= peer::kMaxManifestPartBytes) return true;
  if (!survey_ || bytes > kMaxSurveyBytes - survey_->bytes) return false;
  survey_->bytes += bytes;
  return true;
}

void NoteExchange::turn_page(net::ConnectionId id) {
  Connection& connection = connections_.at(id);
  if (++connection.incoming_page == kMaxNotePages) return end_request(id);
  send(id, peer::ManifestRequest{static_cast<std::uint32_t>(connection.incoming_bytes)});
}

// A peer that has dialled may still be reading this host's note.
void NoteExchange::end_request(net::ConnectionId id) {
  Connection& connection = connections_.at(id);
  connection.incoming.reset();
  if (connection.is_dialled) close(id);
}

}  // namespace p2p::node
