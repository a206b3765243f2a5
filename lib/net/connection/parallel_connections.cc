#include "net/connection/parallel_connections.h"

#include <unistd.h>

#include "base/check.h"
#include "net/connection/tcp_socket.h"
#include "net/sockets/address.h"
#include "net/transport/lane.h"

namespace p2p::net {
namespace {

// What the side that was dialled answers to a hello that is right.
constexpr std::uint8_t kWelcome = '+';

// Charged for each fragment besides its payload: its map node, and what the allocator adds.
constexpr std::size_t kFragmentOverheadBytes = 128;

template <typename Handle>
uv_stream_t* stream(Handle& socket) {
  return reinterpret_cast<uv_stream_t*>(&socket);
}

}  // namespace

void ParallelPool::expect(const ParallelName& name, Lane& lane, ConnectionId connection) {
  const std::lock_guard lock(mutex_);
  expected_.insert_or_assign(name, Expected{&lane, connection});
}

void ParallelPool::expect_no_more(const ParallelName& name) {
  const std::lock_guard lock(mutex_);
  expected_.erase(name);
}

void ParallelPool::hand_over(const ParallelHello& hello, int socket) {
  const std::lock_guard lock(mutex_);
  const auto found = expected_.find(hello.name);
  if (found == expected_.end()) {
    ::close(socket);
    return;
  }
  // The worker thread is there: its connections expect no more before it goes.
  found->second.lane->add_parallel(found->second.connection, hello, socket);
}

struct ParallelConnections::ParallelConnection {
  ParallelConnections* parallel_connections = nullptr;  // null once it is closed
  uv_tcp_t socket{};
  uv_connect_t connect{};
  uv_write_t write{};
  uv_shutdown_t shutdown{};
  Bytes out;          // that is being written
  bool used = false;  // both sides know of it
  bool writing = false;
  bool reading = false;
  bool ended = false;    // by the other side
  std::size_t held = 0;  // of the pool's space, for the fragment that has begun
  FragmentReader reader;
  PathWatch path;
  std::shared_ptr<ParallelConnection> self;  // until the socket's close callback

  bool is_open() const { return used && !ended; }
  bool is_free() const { return is_open() && !writing; }
  void stop_reading() {
    reading = false;
    uv_read_stop(stream(socket));
  }
};

ParallelConnections::ParallelConnections(Lane& lane, const Secret& secret, Endpoint remote,
                                         ParallelUser& user)
    : lane_(lane), key_(secret), remote_(remote), user_(user) {}

ParallelConnections::~ParallelConnections() { P2P_CHECK(parallel_.empty()); }

std::shared_ptr<ParallelConnections::ParallelConnection> ParallelConnections::make() {
  if (parallel_.size() >= kMost || !lane_.parallel_connections()->take_place()) return nullptr;
  auto parallel = std::make_shared<ParallelConnection>();
  P2P_CHECK(uv_tcp_init(lane_.loop().raw(), &parallel->socket) == 0);
  parallel->parallel_connections = this;
  parallel->socket.data = parallel.get();
  parallel->self = parallel;
  parallel_.push_back(parallel);
  return parallel;
}

void ParallelConnections::dial(unsigned count) {
  const sockaddr_storage address = sockaddr_of(remote_);
  for (; count > 0; --count) {
    const auto parallel = make();
    if (!parallel) return;
    parallel->connect.data = parallel.get();
    const int status = uv_tcp_connect(
        &parallel->connect, &parallel->socket, reinterpret_cast<const sockaddr*>(&address),
        [](uv_connect_t* request, int result) {
          auto& dialled = *static_cast<ParallelConnection*>(request->data);
          ParallelConnections* const all = dialled.parallel_connections;
          if (!all) return;
          if (result != 0) return all->drop(dialled);
          Bytes hello = all->key_.hello(all->hellos_++);
          uv_buf_t bytes = uv_buffer(hello);
          // The first bytes of a socket always have space.
          if (uv_try_write(stream(dialled.socket), &bytes, 1) != static_cast<int>(hello.size()))
            return all->drop(dialled);
          all->start_reading(dialled);
        });
    if (status != 0) drop(*parallel);
  }
}

void ParallelConnections::add(const ParallelHello& hello, int socket) {
  const bool fresh = key_.made(hello) && std::ranges::count(numbers_, hello.number) == 0;
  const auto parallel = fresh ? make() : nullptr;
  if (!parallel || uv_tcp_open(&parallel->socket, socket) != 0) {
    ::close(socket);
    if (parallel) drop(*parallel);
    return;
  }
  numbers_.push_back(hello.number);
  const uv_buf_t bytes = uv_buffer({&kWelcome, 1});
  if (uv_try_write(stream(parallel->socket), &bytes, 1) != 1) return drop(*parallel);
  use(*parallel);
  if (parallel->parallel_connections) start_reading(*parallel);
}

void ParallelConnections::use(ParallelConnection& parallel) {
  parallel.used = true;
  set_up_tcp(parallel.socket);
  limit_unsent(parallel.socket, kPayloadBytes);
  user_.on_parallel_free();
}

unsigned ParallelConnections::open() const {
  return static_cast<unsigned>(std::ranges::count_if(parallel_, &ParallelConnection::is_open));
}

bool ParallelConnections::can_send() const {
  return std::ranges::any_of(parallel_, &ParallelConnection::is_free);
}

bool ParallelConnections::sending() const {
  return std::ranges::any_of(parallel_, &ParallelConnection::writing);
}

void ParallelConnections::send(ByteView messages, ByteView data) {
  const auto found = std::ranges::find_if(parallel_, &ParallelConnection::is_free);
  P2P_CHECK(found != parallel_.end());
  ParallelConnection& parallel = **found;
  // The next fragment takes the next parallel connection, where several are free.
  std::rotate(found, found + 1, parallel_.end());
  parallel.out.resize(kFragmentHeadBytes + messages.size() + data.size());
  put_fragment_head(parallel.out.data(), sent_++, messages.size() + data.size());
  const auto behind =
      std::copy(messages.begin(), messages.end(), parallel.out.begin() + kFragmentHeadBytes);
  std::copy(data.begin(), data.end(), behind);
  uv_buf_t bytes = uv_buffer(parallel.out);
  parallel.write.data = &parallel;
  parallel.writing = true;
  const int status = uv_write(&parallel.write, stream(parallel.socket), &bytes, 1,
                              [](uv_write_t* request, int result) {
                                auto& written = *static_cast<ParallelConnection*>(request->data);
                                written.writing = false;
                                ParallelConnections* const all = written.parallel_connections;
                                if (!all) return;
                                if (result != 0) return all->lose(result);
                                const int fd = descriptor_of(written.socket);
                                if (fd >= 0 && written.path.on_sent(fd, Loop::now()))
                                  all->user_.on_held_back();
                                if (written.parallel_connections) all->user_.on_parallel_free();
                              });
  if (status != 0) {
    parallel.writing = false;
    lose(status);
  }
}

void ParallelConnections::finish() {
  for (const auto& parallel : parallel_)
    if (parallel->used) uv_shutdown(&parallel->shutdown, stream(parallel->socket), nullptr);
}

void ParallelConnections::start_reading(ParallelConnection& parallel) {
  if (parallel.reading || parallel.ended) return;
  const bool must_wait = (paused_ && parallel.used) || !has_space(parallel);
  if (must_wait) return;

  parallel.reading = true;
  uv_read_start(
      stream(parallel.socket),
      [](uv_handle_t* handle, std::size_t, uv_buf_t* buffer) {
        auto& read = *static_cast<ParallelConnection*>(handle->data);
        ParallelConnections& all = *read.parallel_connections;
        // The answer to a hello is one byte.
        *buffer = uv_buffer(all.draining_ ? all.lane_.read_buffer()
                            : read.used   ? read.reader.place()
                                          : all.lane_.read_buffer().first(1));
      },
      [](uv_stream_t* socket, ssize_t count, const uv_buf_t* buffer) {
        auto& read = *static_cast<ParallelConnection*>(socket->data);
        if (count > 0 && !read.used && *buffer->base != static_cast<char>(kWelcome))
          return read.parallel_connections->drop(read);
        read.parallel_connections->on_read(read, count);
      });
}

void ParallelConnections::on_read(ParallelConnection& parallel, ssize_t count) {
  if (count == 0) return;
  if (count < 0 && !parallel.used) return drop(parallel);
  if (count == UV_EOF) {
    parallel.ended = true;
    parallel.stop_reading();
    return user_.on_parallel_ended();
  }
  if (count < 0) return lose(static_cast<int>(count));
  if (draining_) return;
  if (!parallel.used) {
    use(parallel);
    if (paused_) pause();
    return;
  }
  if (Status fine = on_bytes(parallel, static_cast<std::size_t>(count)); !fine)
    return user_.on_parallel_lost(std::move(fine).error());
  user_.on_fragments(static_cast<std::size_t>(count));
}

Status ParallelConnections::on_bytes(ParallelConnection& parallel, std::size_t count) {
  P2P_ASSIGN(std::optional<Fragment> fragment, parallel.reader.on_read(count));
  if (fragment) {
    parallel.held = 0;  // the fragment holds it now
    return order_.add(*std::move(fragment));
  }
  if (!has_space(parallel)) parallel.stop_reading();
  return {};
}

bool ParallelConnections::has_space(ParallelConnection& parallel) {
  const auto number = parallel.reader.number();
  if (!number || parallel.held > 0 || draining_) return true;
  const std::size_t bytes = parallel.reader.length() + kFragmentOverheadBytes;
  // The fragment that all others wait for is always read, but only once.
  const auto is_reading_it = [&](const auto& other) {
    return other->held > 0 && other->reader.number() == number;
  };
  if (*number == order_.next_number() && !order_.has_next() &&
      std::ranges::none_of(parallel_, is_reading_it))
    lane_.parallel_connections()->hold_anyway(bytes);
  else if (held_ + bytes > kMostHeldBytes || !lane_.parallel_connections()->hold(bytes))
    return false;
  parallel.held = bytes;
  held_ += bytes;
  return true;
}

std::optional<Bytes> ParallelConnections::take() {
  std::optional<Bytes> fragment = order_.take();
  if (!fragment) return std::nullopt;
  const std::size_t bytes = fragment->size() + kFragmentOverheadBytes;
  held_ -= bytes;
  lane_.parallel_connections()->let_go(bytes);
  read_stopped();
  return fragment;
}

bool ParallelConnections::begun() const {
  return !order_.empty() ||
         std::ranges::any_of(parallel_, [](const auto& one) { return one->reader.begun(); });
}

void ParallelConnections::pause() {
  paused_ = true;
  for (const auto& parallel : parallel_)
    if (parallel->used && parallel->reading) parallel->stop_reading();
}

void ParallelConnections::read_on() {
  paused_ = false;
  read_stopped();
}

void ParallelConnections::read_stopped() {
  for (const auto& parallel : parallel_)
    if (parallel->used) start_reading(*parallel);
}

void ParallelConnections::drain() {
  draining_ = true;
  read_on();
}

bool ParallelConnections::ended() const {
  return std::ranges::none_of(parallel_, &ParallelConnection::is_open);
}

void ParallelConnections::drop(ParallelConnection& parallel) {
  const std::shared_ptr<ParallelConnection> held = parallel.self;
  parallel.parallel_connections = nullptr;
  lane_.parallel_connections()->give_place();
  std::erase(parallel_, held);
  uv_close(reinterpret_cast<uv_handle_t*>(&parallel.socket), [](uv_handle_t* handle) {
    const auto last = std::move(static_cast<ParallelConnection*>(handle->data)->self);
  });
}

void ParallelConnections::lose(int status) {
  user_.on_parallel_lost(socket_error("lost a parallel connection to", remote_, status));
}

void ParallelConnections::close() {
  while (!parallel_.empty()) drop(*parallel_.back());
  lane_.parallel_connections()->let_go(std::exchange(held_, 0));
}

}  // namespace p2p::net
