// LineServer: short text lines over a Unix socket or TCP. It knows nothing of what they say.
#pragma once

#include <cstdint>
#include <filesystem>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "base/endpoint.h"
#include "base/result.h"
#include "net/loop.h"
#include "os/rooted.h"

namespace p2p::net {

// Of one line, without its end; a client that sends a longer one is cut off.
inline constexpr std::size_t kMaxLineBytes = 2 * 1024 * 1024;
// At once, or fewer where the system gives fewer descriptors (net/transport/descriptor_plan.h).
// Further clients of a Unix socket wait in its backlog.
inline constexpr std::size_t kMaxLineClients = 288;
// Lines that a client has not read yet: one that reads nothing is cut off.
inline constexpr std::size_t kMaxUnreadLineBytes = 4 * 1024 * 1024;
// One response to a client that has read all earlier ones, such as the list of a full store.
inline constexpr std::size_t kMaxResponseLineBytes = 64 * 1024 * 1024;

// For TCP, in place of the first two limits. There a new client of a full server replaces the
// oldest one that has not sent a line yet.
struct LineLimits {
  std::size_t clients = kMaxLineClients;
  std::size_t line_bytes = kMaxLineBytes;
  Duration first_line_time{0};  // from the connection to the end of that line; 0: no limit
};

using LineClientId = std::uint64_t;  // never reused

struct LineHandlers {
  // Without its end; valid during the call.
  std::function<void(LineClientId, std::string_view line)> on_line;
  // The other side is gone, or was cut off or closed: nothing of it follows.
  std::function<void(LineClientId)> on_closed;
};

// Must be destroyed on the loop's thread, before the loop; not within a handler.
class LineServer {
 public:
  // Listens at `path`, for the user and the group (mode 0660). A socket that nobody listens at any
  // more is replaced. Errors: kExists where somebody listens there, kIo.
  static Result<std::unique_ptr<LineServer>> listen(Loop& loop, const std::filesystem::path& path,
                                                    LineHandlers handlers);
  // Listens on TCP. Errors: kIo.
  static Result<std::unique_ptr<LineServer>> listen(Loop& loop, const Endpoint& where,
                                                    LineLimits limits, LineHandlers handlers);
  ~LineServer();

  // More than eight ninths of the places are taken.
  bool is_nearly_full() const;
  // For TCP: the address, with the real port.
  const Endpoint& local() const;

  // Sends it and an end of line. Nothing, where the client is gone.
  void send(LineClientId client, std::string_view line);
  // Whether lines wait here because the client has not read earlier ones.
  bool has_unsent(LineClientId client) const;
  // After what was sent.
  void close(LineClientId client);
  // Hands the connection over as a blocking socket; on_closed is called for it. The client must not
  // have sent anything after its last line.
  Fd take(LineClientId client);
  // Returns the IP address of a TCP client, and an empty string for any other client.
  std::string address_of(LineClientId client) const;
  // For the options of the socket, which stays with the server.
  int descriptor(LineClientId client) const;
  // Serves this connected socket too. Returns nothing if the server is full.
  std::optional<LineClientId> adopt(Fd socket);

 private:
  struct State;
  explicit LineServer(State* state) : state_(state) {}
  static Result<std::unique_ptr<LineServer>> serve(State* state, int fd);
  State* state_;  // freed when all its handles are closed
};

}  // namespace p2p::net
