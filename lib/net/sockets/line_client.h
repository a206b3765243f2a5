// LineClient: the other end of a LineServer, on a loop.
#pragma once

#include <filesystem>
#include <functional>
#include <optional>
#include <string_view>

#include "base/bytes.h"
#include "base/time.h"
#include "net/sockets/byte_stream.h"
#include "os/rooted.h"

namespace p2p::net {

// A blocking socket that is connected to `path`; or none, with errno set.
Fd connect_unix(const std::filesystem::path& path);
// Blocks until all is sent. False, with errno set, if the other side is gone.
bool send_all(const Fd& socket, std::string_view bytes);
// Blocks until `out` is full. `may_wait` is asked whenever the socket's receive timeout expires.
bool receive_all(const Fd& socket, MutableBytes out,
                 const std::function<bool()>& may_wait = nullptr);
// `option` is SO_RCVTIMEO or SO_SNDTIMEO.
void set_timeout(const Fd& socket, int option, Duration timeout);

class LineClient {
 public:
  // Gets each line without its end, then nothing once the server is gone. May destroy the client.
  using OnLine = std::function<void(std::optional<std::string_view> line)>;

  LineClient(Loop& loop, Fd socket, OnLine on_line);
  LineClient(const LineClient&) = delete;
  ~LineClient() { *is_gone_ = true; }

  void send(std::string_view line) { stream_.write(std::string(line) + "\n"); }

 private:
  const std::shared_ptr<bool> is_gone_ = std::make_shared<bool>(false);
  std::string unread_;
  ByteStream stream_;
};

}  // namespace p2p::net
