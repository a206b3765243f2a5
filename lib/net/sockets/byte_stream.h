// Plain sockets and pipes on a loop, for protocols other than the peers'.
#pragma once

#include <functional>
#include <memory>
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

// Calls the handler whenever the descriptor is readable, until the result is released. Null if the
// descriptor is empty, or cannot be polled.
std::shared_ptr<void> watch_readable(Loop& loop, Fd fd, std::function<void(int fd)> on_readable);

}  // namespace p2p::net
