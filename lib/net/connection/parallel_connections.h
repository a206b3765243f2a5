// ParallelConnections: further TCP connections of a Connection whose first one is held back by the
// losses of its path. What one side sends over them goes in fragments (net/connection/fragments.h).
// Each side decides for what it sends; who dialled the connection dials the parallel connections
// too, since only it can surely reach the other.
//
// Order of calls: dial(), or add() for each that comes in; then send() while can_send(), and take()
// after on_fragments(). finish() after the last send(). close() ends all, and no handler is called
// after it.
#pragma once

#include <uv.h>

#include <algorithm>
#include <atomic>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <mutex>
#include <optional>
#include <vector>

#include "absl/container/flat_hash_map.h"
#include "base/endpoint.h"
#include "base/time.h"
#include "crypto/parallel_key.h"
#include "net/connection/fragments.h"
#include "net/connection/path_watch.h"
#include "net/transport/events.h"

namespace p2p::net {

// ParallelPool: what the parallel connections (net/connection/parallel_connections.h) of all
// connections of a process share: how many there may be, how much they may hold, and where one that
// comes in finds its connection. Thread-safe.
class Lane;

class ParallelPool {
 public:
  // This limits the fragments buffered out of order. At the limit, reading stops except for the
  // fragment that all wait for.
  static constexpr std::size_t kMostHeldBytes = 128 * 1024 * 1024;

  // `most`: parallel connections at a time, a descriptor each.
  explicit ParallelPool(std::size_t most) : places_(static_cast<std::int64_t>(most)) {}

  bool take_place() { return take(places_, 1); }
  void give_place() { ++places_; }
  bool hold(std::size_t bytes) { return take(space_, static_cast<std::int64_t>(bytes)); }
  // Also where there is no space.
  void hold_anyway(std::size_t bytes) { space_ -= static_cast<std::int64_t>(bytes); }
  void let_go(std::size_t bytes) { space_ += static_cast<std::int64_t>(bytes); }

  // ParallelConnections with this name belong to this connection from now on, until they are no
  // longer expected.
  void expect(const ParallelName& name, Lane& lane, ConnectionId connection);
  void expect_no_more(const ParallelName& name);
  // Gives the socket to the connection that it belongs to, or closes it where nobody expects it.
  void hand_over(const ParallelHello& hello, int socket);

 private:
  static bool take(std::atomic<std::int64_t>& left, std::int64_t count) {
    if (left.fetch_sub(count) >= count) return true;
    left += count;
    return false;
  }

  struct Expected {
    Lane* lane;
    ConnectionId connection;
  };
  std::atomic<std::int64_t> places_;
  std::atomic<std::int64_t> space_ = std::int64_t{kMostHeldBytes};
  std::mutex mutex_;
  absl::flat_hash_map<ParallelName, Expected> expected_;  // guarded by mutex_
};

class ParallelUser {
 public:
  // One more can be used, or one can take the next fragment.
  virtual void on_parallel_free() = 0;
  // So many bytes came in, and perhaps the next fragment with them.
  virtual void on_fragments(std::size_t bytes) = 0;
  // Packets were lost while no queue stood.
  virtual void on_held_back() = 0;
  // The other side sends nothing more on one of them.
  virtual void on_parallel_ended() = 0;
  // One is lost, and what it carried with it.
  virtual void on_parallel_lost(Error why) = 0;

 protected:
  ~ParallelUser() = default;
};

class ParallelConnections {
 public:
  // Of a connection, whoever dialled it: more are not accepted.
  static constexpr std::size_t kMost = 32;
  // This limits the data in one fragment. Sixteen fragments queued in the kernel last tens of
  // milliseconds on the paths that need them.
  static constexpr std::size_t kPayloadBytes = 16 * 1024;
  // Fragments that wait for others before them.
  static constexpr std::size_t kMostHeldBytes = 8 * 1024 * 1024;

  ParallelConnections(Lane& lane, const Secret& secret, Endpoint remote, ParallelUser& user);
  ~ParallelConnections();

  const ParallelName& name() const { return key_.name(); }
  void dial(unsigned count);
  // One that the other side dialled. It is closed where it is not what it says, or one too many.
  void add(const ParallelHello& hello, int socket);

  // Those that can be used.
  unsigned open() const;
  bool can_send() const;
  // Is something that was sent not with the kernel yet?
  bool sending() const;
  // Whole frames, as one fragment. They are copied.
  void send(ByteView messages, ByteView data);
  void finish();

  // The next fragment, once it is there.
  std::optional<Bytes> take();
  // Has the next fragment begun, or any that waits for it?
  bool begun() const;
  void pause();
  void read_on();
  // From now on what comes is thrown away.
  void drain();
  // Has the other side ended all of them?
  bool ended() const;

  void close();

 private:
  struct ParallelConnection;

  std::shared_ptr<ParallelConnection> make();
  void use(ParallelConnection& parallel);
  void start_reading(ParallelConnection& parallel);
  void on_read(ParallelConnection& parallel, ssize_t count);
  Status on_bytes(ParallelConnection& parallel, std::size_t count);
  // May the fragment that has begun be read? Takes space for it.
  bool has_space(ParallelConnection& parallel);
  // Reads on where there was no space.
  void read_stopped();
  void drop(ParallelConnection& parallel);
  void lose(int status);

  Lane& lane_;
  const ParallelKey key_;
  const Endpoint remote_;
  ParallelUser& user_;
  std::vector<std::shared_ptr<ParallelConnection>> parallel_;
  std::uint8_t hellos_ = 0;            // that we made
  std::vector<std::uint8_t> numbers_;  // of those that were made by the other side
  std::uint64_t sent_ = 0;             // fragments
  FragmentOrder order_;
  std::size_t held_ = 0;  // of the pool's space
  bool paused_ = false, draining_ = false;
};

// ParallelCount: how many parallel connections (net/connection/parallel_connections.h) a connection
// needs that is held back by losses of its path. Knows no socket.
class ParallelCount {
 public:
  static constexpr unsigned kFirst = 4;
  static constexpr unsigned kMost = 16;
  // Those that were asked for and are not there by then do not come.
  static constexpr Duration kTimeout = std::chrono::seconds(2);

  // Packets were lost while no queue stood, so the link has space. `open`: parallel connections
  // that there are. Returns how many more are to be opened now: twice as many as before, once those
  // are there.
  unsigned on_held_back(unsigned open, Time now) {
    if (open < wanted_ && now < timeout_) return 0;
    const unsigned wanted = std::clamp(2 * wanted_, kFirst, kMost);
    if (open >= wanted) return 0;
    wanted_ = wanted;
    timeout_ = now + kTimeout;
    return wanted - open;
  }

  bool any() const { return wanted_ > 0; }

 private:
  unsigned wanted_ = 0;
  Time timeout_{};
};

}  // namespace p2p::net
