#include "net/transport/transport.h"

#include <fcntl.h>
#include <netinet/tcp.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <system_error>

#include "absl/strings/str_cat.h"
#include "base/check.h"
#include "net/connection/connection.h"
#include "net/log.h"
#include "net/sockets/address.h"
#include "net/transport/descriptor_plan.h"

namespace p2p::net {
namespace {

constexpr int kListenBacklog = 1024;
// Connections in their handshake, over all lanes.
constexpr std::size_t kMaxHalfOpen = 1024;
// However many others connect, so many of ours find a descriptor: to trackers first of all.
constexpr std::size_t kOwnDials = 256;
// Of strands (net/connection/parallel_connections.h), and the part of all descriptors that they may
// take.
constexpr std::size_t kMaxStrands = 512;
constexpr std::size_t kStrandsPart = 16;
// Reports to lanes are gathered up to this weight; well under half of the smallest budget, so that
// none of them waits for one in vain.
constexpr std::size_t kReportWeight = kSmallBudget.unconsumed_bytes / 4;
// Of an address that opens too many connections the log says so once in this time; it may be one of
// thousands, who then share a line.
constexpr RateLimit kExcessLines{1.0 / 60, 1};
constexpr std::size_t kExcessLineAddresses = 16;

// Who carries short messages only has no contents, and so no files of them.
std::size_t descriptors_for_sockets(bool short_messages) {
  const DescriptorPlan plan = own_descriptor_plan();
  return plan.connections + (short_messages ? plan.files : 0);
}

}  // namespace

std::string turned_away_text(const IpAddress& address, std::string_view does,
                             std::string_view limits_flag) {
  std::string text = absl::StrCat(address.to_string(), " ", std::string(does),
                                  "; rejecting more for now, and clients will retry");
  if (!limits_flag.empty())
    absl::StrAppend(&text, ". If many hosts share this address, ", std::string(limits_flag),
                    " raises the limit");
  return text;
}

Transport::Transport(Loop& loop, TransportConfig config, std::function<void(const Event&)> handler)
    : loop_(loop),
      config_(std::move(config)),
      handler_(std::move(handler)),
      events_([this] { loop_.post_batched(lifetime_.guard([this] { deliver(); })); }),
      handshakes_(config_.handshakes),
      excess_lines_(kExcessLines, kExcessLineAddresses) {
  const std::size_t lanes = std::max(1u, config_.lanes);
  Loop* shared = config_.lanes == 0 ? &loop_ : nullptr;
  max_sockets_with_dials_ = descriptors_for_sockets(config_.short_messages);
  const std::size_t parallel_connections =
      config_.short_messages ? 0 : std::min(kMaxStrands, max_sockets_with_dials_ / kStrandsPart);
  max_sockets_with_dials_ -= parallel_connections;
  const std::size_t for_others =
      max_sockets_with_dials_ - std::min(kOwnDials, max_sockets_with_dials_ / 8);
  const std::size_t half_open = std::min(kMaxHalfOpen, for_others / 4);
  config_.max_connections = std::min(config_.max_connections, for_others - half_open);
  max_sockets_ = config_.max_connections + half_open;
  LaneConfig lane;
  lane.listen.static_keys = config_.keys;
  lane.listen.psks = config_.accepted_psks;
  lane.listen.trades_invites = config_.trades_invites;
  lane.max_half_open = std::max<std::size_t>(half_open / lanes, 1);
  lane.timeouts = config_.timeouts;
  lane.bandwidth = bandwidth_;
  if (parallel_connections > 0)
    lane.parallel_connections = std::make_shared<ParallelPool>(parallel_connections);
  lane.paths_hold_back = config_.paths_hold_back;
  lane.max_key_bytes = config_.max_key_bytes;
  for (std::size_t i = 0; i < lanes; ++i) {
    try {
      lanes_.push_back(std::make_unique<Lane>(lane, events_, shared));
    } catch (const std::system_error&) {  // no thread to be had: fewer lanes do, or our own loop
      if (lanes_.empty()) lanes_.push_back(std::make_unique<Lane>(lane, events_, &loop_));
      break;
    }
  }
  set_limits(std::exchange(config_.limits, {}));
}

Transport::~Transport() {
  for (auto& lane : lanes_) lane->stop();
  lanes_.clear();  // their threads push events until they are joined
  if (listener_) close_and_delete(*listener_, listener_);
}

Status Transport::listen(const Endpoint& where) {
  listener_ = new uv_tcp_t;
  P2P_CHECK(uv_tcp_init(loop_.raw(), listener_) == 0);
  listener_->data = this;
  const sockaddr_storage address = sockaddr_of(where);
  int status = uv_tcp_bind(listener_, reinterpret_cast<const sockaddr*>(&address), 0);
  if (status == 0)
    status = uv_listen(reinterpret_cast<uv_stream_t*>(listener_), kListenBacklog,
                       [](uv_stream_t* stream, int result) {
                         static_cast<Transport*>(stream->data)->on_incoming(result);
                       });
  if (config_.short_messages && status == 0)
    setsockopt(descriptor_of(*listener_), IPPROTO_TCP, TCP_CONGESTION,
               kShortMessageCongestionControl.data(),
               kShortMessageCongestionControl.size());  // and so for all that are accepted
  if (status != 0) {
    close_and_delete(*listener_, listener_);
    listener_ = nullptr;
    return io_error(cause_of_errno(-status), "cannot listen on ", where.to_string(), ": ",
                    uv_text(status), "; choose another address or port");
  }
  sockaddr_storage bound{};
  int length = sizeof bound;
  P2P_CHECK(uv_tcp_getsockname(listener_, reinterpret_cast<sockaddr*>(&bound), &length) == 0);
  local_ = endpoint_of(reinterpret_cast<const sockaddr*>(&bound));
  return {};
}

void Transport::set_limits(const BandwidthLimits& limits) {
  if (limits == config_.limits) return;
  config_.limits = limits;
  bandwidth_->set_limits(limits, Loop::now());
  for (auto& lane : lanes_) lane->apply_limits();
}

void Transport::on_incoming(int status) {
  if (status != 0) {
    // Whatever else went wrong, went wrong at the other end.
    if (status == UV_EMFILE || status == UV_ENFILE) ++turned_away_.full;
    return;
  }
  // The socket is accepted on this loop and moved to the lane's by its descriptor.
  auto* accepted = new uv_tcp_t;
  P2P_CHECK(uv_tcp_init(loop_.raw(), accepted) == 0);
  sockaddr_storage remote{};
  int length = sizeof remote;
  // Who has gone before we came to it has no address any more: it is not turned away by us.
  if (uv_accept(reinterpret_cast<uv_stream_t*>(listener_),
                reinterpret_cast<uv_stream_t*>(accepted)) != 0 ||
      uv_tcp_getpeername(accepted, reinterpret_cast<sockaddr*>(&remote), &length) != 0)
    return close_and_delete(*accepted, accepted);
  const int socket = descriptor_of(*accepted);
  const Endpoint from = endpoint_of(reinterpret_cast<const sockaddr*>(&remote));
  const bool has_room = sockets_ < max_sockets_;
  const bool admitted = has_room && admit(from.address);
  if (!admitted) {
    // Whoever is honest hears that it may come again. Nothing is waited for.
    const Bytes busy = handshake_refusal(HandshakeRefusal::kBusy);
    ::send(socket, busy.data(), busy.size(), MSG_NOSIGNAL | MSG_DONTWAIT);
  }
  const int own = admitted ? fcntl(socket, F_DUPFD_CLOEXEC, 0) : -1;
  close_and_delete(*accepted, accepted);
  if (!has_room || (admitted && own < 0)) ++turned_away_.full;
  if (own < 0) return;
  const ConnectionId id = next_id_++;
  ++sockets_;
  count_open(id, from.address);
  if (opened_.size() < config_.max_connections) return lane_of(id).adopt(id, own, from);
  ++turned_away_.full;
  lane_of(id).turn_away(id, own, from);
}

bool Transport::admit(const IpAddress& address) {
  if (!is_limited(address)) return true;
  const Time now = Loop::now();
  const auto open = open_of_network_.find(address.network());
  const bool has_too_many =
      open != open_of_network_.end() && open->second >= connection_limit(address);
  if (!has_too_many && handshakes_.allow(address, now)) return true;
  ++(has_too_many ? turned_away_.by_number : turned_away_.by_rate);
  if (!excess_lines_.allow(address, now)) return false;
  const std::string does = has_too_many
                               ? absl::StrCat("has ", open->second, " connections open")
                               : absl::StrCat("opens more than ", handshakes_.per_second(address),
                                              " connections per second");
  log_warn(turned_away_text(address, does, config_.limits_flag));
  return false;
}

std::size_t Transport::connection_limit(const IpAddress& address) const {
  const std::size_t hosts = address.is_v4() ? 1 : kHostsOfNetwork;
  return std::min(config_.connections_per_address * hosts,
                  std::max<std::size_t>(config_.max_connections / 2, 1));
}

void Transport::count_open(ConnectionId id, const IpAddress& address) {
  if (config_.connections_per_address == 0 || !is_limited(address)) return;
  const IpAddress network = address.network();
  networks_.emplace(id, network);
  ++open_of_network_[network];
}

void Transport::count_closed(ConnectionId id) {
  const auto found = networks_.find(id);
  if (found == networks_.end()) return;
  const auto open = open_of_network_.find(found->second);
  if (--open->second == 0) open_of_network_.erase(open);
  networks_.erase(found);
}

void Transport::set_cluster_keys(std::vector<Secret> keys) {
  cluster_keys_.set(std::move(keys));
  for (auto& [id, connection] : opened_) close_if_revoked(id, connection);
}

void Transport::close_if_revoked(ConnectionId id, Established& connection) {
  if (cluster_keys_.is_removed(connection.psk) && !std::exchange(connection.is_revoked, true))
    close(id);
}

void Transport::close(ConnectionId id) {
  redials_.erase(id);
  lane_of(id).with(id, [](Connection& connection) { connection.finish(); });
}

void Transport::attach(ConnectionId id, std::shared_ptr<const ContentIo> io) {
  lane_of(id).with(id, [io = std::move(io)](Connection& to) mutable { to.attach(std::move(io)); });
}
void Transport::send(ConnectionId id, WireMessage message) {
  lane_of(id).with(id, [message = std::move(message)](Connection& to) { to.send(message); });
}
void Transport::send_manifest_part(ConnectionId id, std::uint32_t offset) {
  lane_of(id).with(id, [offset](Connection& to) { to.send_manifest_part(offset); });
}
void Transport::send_outline_part(ConnectionId id, std::uint32_t offset,
                                  std::shared_ptr<const Bytes> encoded) {
  lane_of(id).with(id,
                   [offset, encoded](Connection& to) { to.send_outline_part(offset, *encoded); });
}
void Transport::drop_chunk(ConnectionId id, ChunkIndex chunk) {
  lane_of(id).with(id, [chunk](Connection& connection) { connection.drop_chunk(chunk); });
}
void Transport::send_chunk(ConnectionId id, ChunkIndex chunk,
                           std::shared_ptr<const OlderFiles> older) {
  lane_of(id).with(id, [chunk, older = std::move(older)](Connection& connection) {
    connection.send_chunk(chunk, older);
  });
}
void Transport::stop_sending(ConnectionId id, ChunkIndex chunk) {
  lane_of(id).with(id, [chunk](Connection& connection) { connection.stop_sending(chunk); });
}

ConnectionId Transport::dial(const Endpoint& remote, const Secret& psk) {
  std::vector<Secret> psks = cluster_keys_.equivalents(psk);
  std::rotate(psks.begin(), std::ranges::find(psks, psk), psks.end());
  return dial_with_any(remote, std::move(psks));
}

void Transport::dial_next(ConnectionId id, Redial redial) {
  lane_of(id).dial(id, redial.remote, redial.psks.front());
  redial.psks.erase(redial.psks.begin());
  if (!redial.psks.empty()) redials_.emplace(id, std::move(redial));
}

ConnectionId Transport::dial_with_any(const Endpoint& remote, std::vector<Secret> psks) {
  P2P_CHECK(!psks.empty());
  const ConnectionId id = next_id_++;
  if (sockets_++ < max_sockets_with_dials_) {
    dial_next(id, {remote, std::move(psks)});
  } else {
    const Error why{
        ErrorCode::kLimit,
        absl::StrCat(
            "cannot connect to ", remote.to_string(), ": ", max_sockets_with_dials_,
            " connections are open, the most that the open file limit (ulimit -n) allows")};
    events_.push(Event{id, Closed{why}, 0});
  }
  return id;
}

void Transport::deliver() {
  // A handler may destroy the transport.
  auto finish = lifetime_.guard([this](const Event& event) { note_consumed(event); });
  auto handle = lifetime_.guard([&](Event& event) {
    if (!note(event)) return;
    handler_(event);
    finish(event);
  });
  for (Event& event : events_.take()) handle(event);
}

bool Transport::note_closed(ConnectionId id, Error& why) {
  if (auto redial = redials_.extract(id); redial && why.code == ErrorCode::kRefused) {
    dial_next(id, std::move(redial.mapped()));
    return false;
  }
  --sockets_;
  count_closed(id);
  if (const auto closed = opened_.extract(id); closed && closed.mapped().is_revoked)
    why = {ErrorCode::kUnreachable, "the connection's cluster key was removed"};
  return true;
}

bool Transport::note(Event& event) {
  if (auto* closed = std::get_if<Closed>(&event.what)) {
    return note_closed(event.connection, closed->why);
  } else if (std::holds_alternative<Received>(event.what)) {
    const auto found = opened_.find(event.connection);
    return found == opened_.end() || !found->second.is_revoked;
  } else if (const auto* refused = std::get_if<KeyRefused>(&event.what)) {
    ++turned_away_.by_key;
    if (may_log_refusal(refused->address))
      log_info(refused->address.to_string() +
               " was rejected: wrong or missing cluster key, or a link to a content that is not "
               "served here");
    return false;
  } else if (const auto* opened = std::get_if<Opened>(&event.what)) {
    // Several may have been in their handshake when the last place was taken.
    const bool room = opened->outbound || opened_.size() < config_.max_connections;
    redials_.erase(event.connection);
    Established& connection = opened_[event.connection] = {opened->psk};
    close_if_revoked(event.connection, connection);
    if (!room) {
      ++turned_away_.full;
      close(event.connection);
    }
    return room && !connection.is_revoked;
  }
  return true;
}

void Transport::note_consumed(const Event& event) {
  const auto found = opened_.find(event.connection);
  if (found == opened_.end() || (found->second.unreported += event.weight) < kReportWeight) return;
  const std::size_t weight = std::exchange(found->second.unreported, 0);
  lane_of(found->first).with(found->first, [weight](Connection& from) { from.consumed(weight); });
}

}  // namespace p2p::net
