// ByteStream and Acceptor: plain sockets and pipes on a loop, for protocols other than the peers'.
#pragma once

#include <functional>
#include <optional>
#include <string>
#include <string_view>

#include "net/loop.h"
#include "os/rooted.h"

namespace p2p::net {

// Any callback may destroy the stream, and none runs afterwards. Queued writes are dropped then.
class ByteStream {
 public:
  // Gets the bytes as they arrive, then nothing at the end or after an error.
  using OnBytes = std::function<void(std::optional<std::string_view> bytes)>;

  // Without a handler, the stream only writes.
  ByteStream(Loop& loop, Fd socket, OnBytes on_bytes);
  ByteStream(const ByteStream&) = delete;
  ~ByteStream();

  // A failed write needs no handling: the reading side sees the stream end.
  void write(std::string bytes, std::function<void()> on_written = nullptr);
  void set_reading(bool is_reading);

 private:
  struct State;
  State* state_;  // freed by its close callback
};

class Acceptor {
 public:
  // `listener` must be non-blocking, as that of listen_tcp().
  Acceptor(Loop& loop, Fd listener, std::function<void(Fd)> on_accepted);
  Acceptor(const Acceptor&) = delete;
  ~Acceptor();

 private:
  struct State;
  State* state_;  // freed by its close callback
};

}  // namespace p2p::net
