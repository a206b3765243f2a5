// Lane: a worker thread with a loop of its own. It owns its connections: their sockets, handshakes
// and frames. What may wait for a disk is done by two threads beside it for each file system: one
// reads what is to be sent, the other hashes and writes what came in. The control thread posts
// commands to the lane and hears events.
//
// A lane may also be given the control thread's loop. Then it has no thread: commands are carried
// out at once, and what they cause is told later, as ever. This suits a process that needs only one
// lane, or carries only short messages, since two threads would only wait for each other.
#pragma once

#include <deque>
#include <map>
#include <memory>
#include <optional>
#include <thread>

#include "absl/container/flat_hash_map.h"
#include "base/endpoint.h"
#include "crypto/handshake.h"
#include "net/connection/chunk_buffer.h"
#include "net/connection/compression.h"
#include "net/connection/connection_limits.h"
#include "net/connection/parallel_connections.h"
#include "net/disk_thread.h"
#include "net/loop.h"
#include "net/transport/bandwidth.h"
#include "net/transport/events.h"
#include "os/resources.h"

namespace p2p::net {

// A graceful close waits this long for what is still to be sent.
inline constexpr Duration kCloseTimeout = std::chrono::seconds(2);

class Connection;
class DrainWatch;

struct LaneConfig {
  HandshakeConfig listen;
  // Incoming connections in their handshake. One more pushes out the oldest that has shown no
  // secret, which may be itself. So a flood cannot lock others out.
  std::size_t max_half_open = 1024;
  ConnectionTimeouts timeouts;
  std::shared_ptr<BufferPool> buffers = std::make_shared<BufferPool>();  // lanes may share one
  std::shared_ptr<Bandwidth> bandwidth = std::make_shared<Bandwidth>();  // lanes must share it
  std::shared_ptr<ParallelPool> parallel_connections =
      nullptr;                   // lanes must share it; null: there are none
  bool paths_hold_back = false;  // as TransportConfig has it
  std::uint64_t max_key_bytes = kMaxKeyBytes;
};

class Lane {
 public:
  // `shared`: the loop of the calling thread, for a lane without a thread of its own.
  Lane(LaneConfig config, EventQueue& events, Loop* shared = nullptr);
  // See stop(); waits for what still runs for its connections, as long as DiskThreads do.
  ~Lane();
  // Closes all connections and joins the thread. For those who have several lanes: the destructors
  // then wait for a disk that hangs side by side.
  void stop();

  // Commands, from the control thread. Those for a connection that is gone do nothing.
  void adopt(ConnectionId id, int socket, Endpoint remote);
  // Says that we are busy, and closes.
  void turn_away(ConnectionId id, int socket, Endpoint remote);
  // With one of these, whoever is adopted from now on.
  void accept(PskList psks);
  // For all its connections, also those that wait under others. The bandwidth has them already.
  void apply_limits();
  // Closes the connections from addresses that this host has lost.
  void check_addresses();
  void limit(ConnectionId id, std::shared_ptr<Bandwidth> bandwidth);
  void dial(ConnectionId id, Endpoint remote, Secret psk);
  // Runs `command` on the lane's thread with the connection, if it is still there.
  void with(ConnectionId id, auto command) {
    run([this, id, command = std::move(command)]() mutable {
      if (const std::shared_ptr<Connection> connection = find_open(id)) command(*connection);
    });
  }
  // From another lane, which accepted it.
  void add_parallel(ConnectionId id, const ParallelHello& hello, int socket);

  // For its connections, on the lane's thread. A connection that is closed knows its lane no more.
  Loop& loop() { return loop_; }
  void emit(Event event) { events_.push(std::move(event)); }
  // Holds kReadBufferBytes, until the next read of any connection.
  MutableBytes read_buffer() { return read_buffer_; }
  // The same for what a packed frame holds.
  MutableBytes unpack_buffer() {
    unpack_buffer_.resize(kPartBytes);
    return unpack_buffer_;
  }
  EffortControl& effort() { return effort_; }
  const std::shared_ptr<BufferPool>& buffers() { return config_.buffers; }
  // For the content. Jobs may outlast their connection, and where their disk hangs the lane: what
  // uses the lane follows a job, see DiskThread::post().
  DiskThread& reader_of(const ContentIo& io) { return readers_.on(io.reader->mount()); }
  // Writes to one file take turns in the kernel, but different files can be created side by side.
  DiskThread& writer_of(const ContentIo& io) {
    const bool has_small_files =
        io.manifest->entries.size() > 2 * std::size_t{io.layout.chunk_count()};
    return (has_small_files ? file_writers_ : writers_).on(io.reader->mount());
  }
  void forget(ConnectionId id);
  // Closes it for good at kCloseTimeout, if it is still there.
  void close_soon(std::weak_ptr<Connection> connection);
  // The time that a frame may take.
  Duration frame_time() const { return config_.timeouts.frame; }
  // Calls its check_frame(frames) when this time is over, which is no longer.
  void watch_frame(std::weak_ptr<Connection> connection, std::uint64_t frames, Duration time);
  // Calls its check_path() soon.
  void watch_path(std::weak_ptr<Connection> connection);
  // Calls on_drained() of the connection with the watched id.
  DrainWatch& drain_watch() { return *drain_watch_; }
  const std::shared_ptr<Bandwidth>& bandwidth() const { return config_.bandwidth; }
  ParallelPool* parallel_connections() { return config_.parallel_connections.get(); }
  bool paths_hold_back() const { return config_.paths_hold_back; }
  std::uint64_t max_key_bytes() const { return config_.max_key_bytes; }
  // Calls its on_bandwidth(flow) then, or not at all where the limits change before.
  void wait_for_bandwidth(std::weak_ptr<Connection> connection, Flow flow, Time due);

 private:
  using Deadlines = std::deque<std::pair<Time, std::weak_ptr<Connection>>>;
  struct FrameWatch {
    Time due;
    std::weak_ptr<Connection> connection;
    std::uint64_t frames;
  };
  struct Waiting {
    std::weak_ptr<Connection> connection;
    Flow flow;
  };

  void run(auto task) { own_loop_ ? loop_.post_batched(std::move(task)) : task(); }
  std::shared_ptr<Connection> find_open(ConnectionId id) const;
  void add(std::shared_ptr<Connection> connection, Deadlines& handshakes);
  void make_room_for_handshake();
  std::vector<std::shared_ptr<Connection>> all() const;
  void close_all();
  void arm_sweep();
  void sweep();
  void sweep_handshakes(Deadlines& handshakes, Time now);
  void wake_waiting();

  LaneConfig config_;
  EventQueue& events_;
  Bytes read_buffer_, unpack_buffer_;
  EffortControl effort_;
  absl::flat_hash_map<ConnectionId, std::shared_ptr<Connection>> connections_;
  // Each in the order of its deadlines, as all in it have the same timeout.
  Deadlines half_open_, dialling_, closing_, paths_;
  std::deque<FrameWatch> frames_;               // in the order of their deadlines too
  std::multimap<Time, Waiting> for_bandwidth_;  // at most one of each flow of a connection
  bool sweep_armed_ = false;
  std::optional<Loop> own_loop_;  // after what its last callbacks touch
  Loop& loop_;
  std::unique_ptr<Timer> sweep_timer_, bandwidth_timer_;
  std::thread thread_;
  DiskThreads readers_, writers_, file_writers_{pool_sizes().file_writers};
  std::unique_ptr<DrainWatch> drain_watch_;
};

}  // namespace p2p::net
