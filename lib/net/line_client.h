// LineClient: the other end of a LineServer, on a loop.
#pragma once

#include <filesystem>
#include <functional>
#include <optional>
#include <string_view>

#include "net/loop.h"
#include "os/rooted.h"

namespace p2p::net {

// A blocking socket that is connected to `path`; or none, with errno set.
Fd connect_unix(const std::filesystem::path& path);
// Blocks until all is sent. False, with errno set, if the other side is gone.
bool send_all(const Fd& socket, std::string_view bytes);

class LineClient {
 public:
  // Gets each line without its end, then nothing once the server is gone. May destroy the client.
  using OnLine = std::function<void(std::optional<std::string_view> line)>;

  LineClient(Loop& loop, Fd socket, OnLine on_line);
  LineClient(const LineClient&) = delete;
  ~LineClient();

  void send(std::string_view line);

 private:
  struct State;
  State* state_;  // freed by its close callback
};

}  // namespace p2p::net
