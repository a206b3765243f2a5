#include "net/transport/lane.h"

#include <unistd.h>

#include <algorithm>
#include <vector>

#include "net/connection/connection.h"
#include "net/connection/drain_watch.h"

namespace p2p::net {
namespace {

constexpr Duration kSweepInterval = std::chrono::milliseconds(200);

}  // namespace

Lane::Lane(LaneConfig config, EventQueue& events, Loop* shared)
    : config_(std::move(config)),
      events_(events),
      read_buffer_(kReadBufferBytes),
      loop_(shared ? *shared : own_loop_.emplace()) {
  uv_loop_configure(loop_.raw(), UV_METRICS_IDLE_TIME);  // for ReceiverLoad
  sweep_timer_ = std::make_unique<Timer>(loop_, [this] { sweep(); });
  bandwidth_timer_ = std::make_unique<Timer>(loop_, [this] { wake_waiting(); });
  drain_watch_ = std::make_unique<DrainWatch>(loop_, [this](ConnectionId id) {
    if (const auto connection = find_open(id)) connection->on_drained();
  });
  if (own_loop_) thread_ = std::thread([this] { loop_.run(); });
}

Lane::~Lane() { stop(); }

void Lane::stop() {
  if (!own_loop_) {
    close_all();
  } else if (thread_.joinable()) {
    loop_.post([this] {
      close_all();
      loop_.stop();
    });
    thread_.join();
  }
  readers_.stop();
  writers_.stop();
  file_writers_.stop();
}

// Their close callbacks, which free them, may run after the lane is gone.
void Lane::close_all() {
  for (const auto& [id, connection] : std::exchange(connections_, {}))
    connection->close(Error{ErrorCode::kInterrupted, "stopping"});
  drain_watch_.reset();
  sweep_timer_.reset();
  bandwidth_timer_.reset();
}

std::shared_ptr<Connection> Lane::find_open(ConnectionId id) const {
  const auto found = connections_.find(id);
  return found == connections_.end() || found->second->closed() ? nullptr : found->second;
}

void Lane::add(std::shared_ptr<Connection> connection, Deadlines& handshakes) {
  handshakes.emplace_back(Loop::now() + config_.timeouts.handshake, connection);
  arm_sweep();
  connections_.emplace(connection->id(), std::move(connection));
}

// If each newcomer pushed out the oldest handshake, none would end once a crowd makes them slow.
void Lane::make_room_for_handshake() {
  if (half_open_.size() <= config_.max_half_open) return;
  std::erase_if(half_open_, [](const auto& each) {
    const auto connection = each.second.lock();
    return !connection || !connection->handshaking();
  });
  if (half_open_.size() <= config_.max_half_open) return;

  for (const auto& [deadline, each] : half_open_)
    if (const auto connection = each.lock(); !connection->has_shown_secret())
      return connection->push_out();
}

void Lane::close_soon(std::weak_ptr<Connection> connection) {
  closing_.emplace_back(Loop::now() + kCloseTimeout, std::move(connection));
  arm_sweep();
}

void Lane::watch_path(std::weak_ptr<Connection> connection) {
  paths_.emplace_back(Loop::now() + kSweepInterval, std::move(connection));
  arm_sweep();
}

void Lane::watch_frame(std::weak_ptr<Connection> connection, std::uint64_t frames, Duration time) {
  const Time due = Loop::now() + time;
  const auto place =
      std::find_if(frames_.rbegin(), frames_.rend(), [&](const auto& w) { return w.due <= due; });
  frames_.insert(place.base(), {due, std::move(connection), frames});
  arm_sweep();
}

void Lane::wait_for_bandwidth(std::weak_ptr<Connection> connection, Flow flow, Time due) {
  if (!bandwidth_timer_) return;  // all are closing
  const auto place = for_bandwidth_.emplace(due, Waiting{std::move(connection), flow});
  if (place == for_bandwidth_.begin()) bandwidth_timer_->arm(due);
}

void Lane::wake_waiting() {
  const Time now = Loop::now();
  while (!for_bandwidth_.empty() && for_bandwidth_.begin()->first <= now + Throttle::kAtOnce) {
    const Waiting waiting = std::move(for_bandwidth_.begin()->second);
    for_bandwidth_.erase(for_bandwidth_.begin());
    const auto connection = waiting.connection.lock();
    if (connection && !connection->closed()) connection->on_bandwidth(waiting.flow);
  }
  if (!for_bandwidth_.empty()) bandwidth_timer_->arm(for_bandwidth_.begin()->first);
}

void Lane::arm_sweep() {
  if (sweep_armed_ || !sweep_timer_) return;
  if (half_open_.empty() && dialling_.empty() && closing_.empty() && frames_.empty() &&
      paths_.empty())
    return;
  sweep_armed_ = true;
  sweep_timer_->arm(Loop::now() + kSweepInterval);
}

void Lane::sweep_handshakes(Deadlines& handshakes, Time now) {
  while (!handshakes.empty() && handshakes.front().first <= now) {
    const auto late = handshakes.front().second.lock();
    handshakes.pop_front();
    if (!late || !late->handshaking()) continue;

    if (late->is_handshake_overdue(now, config_.timeouts.slow_handshake))
      late->close(
          unreachable_error(Cause::kTimeout, late->remote().to_string(), ": handshake timed out"));
    else
      handshakes.emplace_back(now + config_.timeouts.handshake, late);
  }
}

void Lane::sweep() {
  sweep_armed_ = false;
  const Time now = Loop::now();
  sweep_handshakes(half_open_, now);
  sweep_handshakes(dialling_, now);
  while (!closing_.empty() && closing_.front().first <= now) {
    if (const auto late = closing_.front().second.lock())
      late->close(Error{ErrorCode::kIo, "closed"});
    closing_.pop_front();
  }
  while (!frames_.empty() && frames_.front().due <= now) {
    const FrameWatch watch = std::move(frames_.front());
    frames_.pop_front();
    if (const auto connection = watch.connection.lock()) connection->check_frame(watch.frames);
  }
  while (!paths_.empty() && paths_.front().first <= now) {
    const auto connection = paths_.front().second.lock();
    paths_.pop_front();
    if (connection && !connection->closed()) connection->check_path();
  }
  arm_sweep();
}

void Lane::adopt(ConnectionId id, int socket, Endpoint remote) {
  run([this, id, socket, remote] {
    auto connection = std::make_shared<Connection>(*this, id, remote, false, config_.listen);
    add(connection, half_open_);
    connection->adopt(socket);
    make_room_for_handshake();
  });
}

void Lane::turn_away(ConnectionId id, int socket, Endpoint remote) {
  run([this, id, socket, remote] {
    auto connection = std::make_shared<Connection>(*this, id, remote, false, config_.listen);
    connections_.emplace(id, connection);
    connection->turn_away(socket);
  });
}

void Lane::accept(PskList psks) {
  run([this, psks = std::move(psks)] { config_.listen.psks = psks; });
}

void Lane::limit(ConnectionId id, std::shared_ptr<Bandwidth> bandwidth) {
  with(id, [this, bandwidth = std::move(bandwidth)](Connection& connection) {
    std::erase_if(for_bandwidth_, [&](const auto& waiting) {
      return waiting.second.connection.lock().get() == &connection;
    });
    if (!connection.closed()) connection.on_limits(bandwidth);
  });
}

void Lane::apply_limits() {
  run([this] {
    for_bandwidth_.clear();
    for (const auto& connection : all())
      if (!connection->closed()) connection->on_limits();
  });
}

void Lane::check_addresses() {
  run([this] {
    for (const auto& connection : all())
      if (!connection->closed()) connection->check_address();
  });
}

// A copy, since a connection that ends is forgotten at once.
std::vector<std::shared_ptr<Connection>> Lane::all() const {
  std::vector<std::shared_ptr<Connection>> open;
  for (const auto& [id, connection] : connections_) open.push_back(connection);
  return open;
}

void Lane::dial(ConnectionId id, Endpoint remote, Secret psk) {
  run([this, id, remote, psk] {
    HandshakeConfig handshake = config_.listen;
    handshake.psks = {psk};
    handshake.trades_invites = false;
    auto connection = std::make_shared<Connection>(*this, id, remote, true, std::move(handshake));
    add(connection, dialling_);
    connection->dial();
  });
}

void Lane::add_parallel(ConnectionId id, const ParallelHello& hello, int socket) {
  run([this, id, hello, socket] {
    const auto found = connections_.find(id);
    if (found == connections_.end()) {
      ::close(socket);
      return;
    }
    // Deferred, since the caller holds the pool's mutex. A shared loop may outlive this lane.
    loop_.post(
        [connection = found->second, hello, socket] { connection->add_parallel(hello, socket); });
  });
}

void Lane::forget(ConnectionId id) { connections_.erase(id); }

}  // namespace p2p::net
