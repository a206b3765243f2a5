#include "net/connection/connection.h"

#include <unistd.h>

#include "absl/strings/str_cat.h"
#include "base/check.h"
#include "net/connection/parallel_connections.h"
#include "net/connection/tcp_socket.h"
#include "net/sockets/address.h"
#include "net/sockets/invite_trade.h"
#include "net/transport/lane.h"

namespace p2p::net {

Connection::Connection(Lane& lane, ConnectionId id, Endpoint remote, bool outbound,
                       HandshakeConfig handshake)
    : lane_(lane),
      id_(id),
      remote_(remote),
      outbound_(outbound),
      created_at_(Loop::now()),
      inbox_(lane.buffers()) {
  handshake_.emplace(outbound ? Handshake::Role::kInitiator : Handshake::Role::kResponder,
                     std::move(handshake));
  P2P_CHECK(uv_tcp_init(lane_.loop().raw(), &socket_) == 0);
  socket_.data = this;
  bandwidth_ = lane_.bandwidth();
  set_limits();
}

Connection::~Connection() { P2P_CHECK(closed_); }

bool Connection::take(int socket) {
  self_ = shared_from_this();
  const int status = uv_tcp_open(&socket_, socket);
  if (status == 0) return true;
  ::close(socket);
  close(socket_error("cannot accept the connection from", remote_, status));
  return false;
}

void Connection::adopt(int socket) {
  if (take(socket)) start();
}

void Connection::turn_away(int socket) {
  if (!take(socket)) return;
  handshake_.reset();
  write(handshake_refusal(HandshakeRefusal::kBusy));
  finish();
  if (!closed_) start();
}

void Connection::push_out() {
  if (!finishing_) write(handshake_refusal(HandshakeRefusal::kBusy));
  close(Error{ErrorCode::kLimit, "too many pending handshakes"});
}

void Connection::dial() {
  self_ = shared_from_this();
  const sockaddr_storage address = sockaddr_of(remote_);
  connect_.data = this;
  const int status = uv_tcp_connect(
      &connect_, &socket_, reinterpret_cast<const sockaddr*>(&address),
      [](uv_connect_t* request, int result) {
        auto* self = static_cast<Connection*>(request->data);
        if (self->closed_) return;
        if (result != 0)
          return self->close(socket_error("cannot connect to", self->remote_, result));
        self->start();
      });
  if (status != 0) close(socket_error("cannot connect to", remote_, status));
}

void Connection::start() {
  set_up_tcp(socket_);
  limit_unsent(socket_, pace_.ahead_bytes());
  if (handshake_)
    if (const Bytes first = handshake_->take_output(); !first.empty()) write(first);
  if (!closed_) read_on();
}

bool Connection::is_handshake_overdue(Time now, Duration longest) {
  return now - created_at_ >= std::min(kHandshakeRoundTrips * round_trip_of(socket_), longest);
}

void Connection::check_path() {
  if (is_path_dead(socket_))
    return close(unreachable_error(Cause::kConnectionLost, remote_.to_string(),
                                   " has stopped acknowledging packets"));
  watches_path_ = unacknowledged_bytes(socket_) > 0;
  if (watches_path_) lane_.watch_path(weak_from_this());
}

void Connection::check_address() {
  if (has_lost_address(socket_))
    close(unreachable_error(Cause::kConnectionLost, remote_.to_string(),
                            ": this host has lost the address of the connection"));
}

std::size_t Connection::shake_hands(ByteView data) {
  const auto used = handshake_->on_bytes(data);
  const Bytes answer = handshake_->take_output();
  const bool answered = !answer.empty();
  if (answered) write(answer);
  if (closed_) return 0;
  if (!used) {
    // A refusal of ours: a plain close could destroy it before it is read.
    if (answered && !outbound_) {
      lane_.emit(Event{id_, KeyRefused{remote_.address}, 0});
      finish();
      return 0;
    }
    // Who is busy has nothing against our secret.
    const bool busy = handshake_->refusal() == HandshakeRefusal::kBusy;
    const std::string text = absl::StrCat(remote_.to_string(), ": ", used.error().message);
    close(busy ? unreachable_error(Cause::kServerBusy, text) : used.error().reworded(text));
    return 0;
  }
  if (!handshake_->complete()) return *used;
  Session session = handshake_->take_session();
  handshake_.reset();
  if (session.invited_to) {
    write(respond_to_invite(session, remote_.address));
    finish();
    return 0;
  }
  session_.emplace(std::move(session));
  prefix_key_ = PrefixKey(session_->parallel_connections, outbound_);
  tell(Opened{session_->remote, remote_, session_->psk, outbound_, session_->cipher,
              session_->abilities, prefix_key_, wire_bytes_});
  expect_parallel();
  return *used;
}

void Connection::tell(decltype(Event::what) what, std::size_t body_bytes) {
  tell_progress();
  const std::size_t weight = kEventBytes + body_bytes;
  unconsumed_ += weight;
  lane_.emit(Event{id_, std::move(what), weight});
  if (unconsumed_ <= budget_->unconsumed_bytes || finishing_) return;
  lagging_ = true;
  pause();
}

void Connection::tell_progress() {
  if (progress_) tell(*std::exchange(progress_, std::nullopt));
}

void Connection::finish() {
  if (closed_) return;
  if (!finishing_) {
    finishing_ = true;
    outbox_.drop_chunks();
    unread_ = {};
    placed_.reset();
    inbox_.clear();
    if (lagging_ || std::exchange(held_down_, false))
      read_on();  // to read, and throw away, what keeps the other side from closing
    if (parallel_) parallel_->drain();
    lane_.close_soon(weak_from_this());
  }
  if (writing_ || !outbox_.empty() || shut_ || (parallel_ && parallel_->sending())) return;
  shut_ = true;
  if (parallel_) parallel_->finish();
  shutdown_.data = this;
  // The close comes with the other side's, or at the timeout: closing at once could destroy what it
  // has not read yet.
  if (uv_shutdown(&shutdown_, reinterpret_cast<uv_stream_t*>(&socket_),
                  [](uv_shutdown_t* request, int) {
                    auto* self = static_cast<Connection*>(request->data);
                    if (!self->closed_) self->lane_.emit(Event{self->id_, Flushed{}});
                  }) != 0)
    close(Error{ErrorCode::kIo, "closed"});
}

void Connection::set_limits() {
  const BandwidthLimits limits = bandwidth_->limits();
  const Time now = Loop::now();
  up_.set(bandwidth_->up, limits.up, limits.peer_up, now);
  down_.set(bandwidth_->down, limits.down, limits.peer_down, now);
}

void Connection::on_limits(std::shared_ptr<Bandwidth> bandwidth) {
  if (bandwidth) bandwidth_ = std::move(bandwidth);
  set_limits();
  on_bandwidth(Flow::kUp);
  if (!closed_) on_bandwidth(Flow::kDown);
}

void Connection::on_bandwidth(Flow flow) {
  if (flow == Flow::kUp) {
    held_up_ = false;
    pump();
  } else if (std::exchange(held_down_, false)) {
    held_for_ += Loop::now() - held_since_;
    if (!lagging_) read_on();
  }
}

void Connection::close(Error why) {
  if (closed_) return;
  tell_progress();
  closed_ = true;
  const Time now = Loop::now();
  if (up_.limits()) up_.leave(now);
  if (down_.limits()) down_.leave(now);
  unread_ = {};
  if (parallel_) {
    lane_.parallel_connections()->expect_no_more(parallel_->name());
    parallel_->close();
  }
  Event closed{id_, Closed{std::move(why)}, 0};
  // The last event of a connection: what the writer has of it is told before.
  if (verdicts_.use_count() > 1)
    lane_.writer_of(*io_).post([] {},
                               [&lane = lane_, closed = std::move(closed)] { lane.emit(closed); });
  else
    lane_.emit(std::move(closed));
  lane_.forget(id_);
  uv_close(reinterpret_cast<uv_handle_t*>(&socket_), [](uv_handle_t* handle) {
    const auto last = std::move(static_cast<Connection*>(handle->data)->self_);
  });
}

}  // namespace p2p::net
