#include "net/line_client.h"

#include <sys/socket.h>
#include <sys/un.h>
#include <uv.h>

#include <cerrno>
#include <cstring>
#include <string>
#include <utility>

#include "net/line_server.h"

namespace p2p::net {

Fd connect_unix(const std::filesystem::path& path) {
  sockaddr_un address{};
  address.sun_family = AF_UNIX;
  if (path.native().size() >= sizeof address.sun_path) {
    errno = ENAMETOOLONG;
    return {};
  }
  std::memcpy(address.sun_path, path.c_str(), path.native().size());
  Fd fd(socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0));
  if (fd && connect(fd.get(), reinterpret_cast<sockaddr*>(&address), sizeof address) == 0)
    return fd;
  const int failure = errno;
  fd = Fd();
  errno = failure;
  return fd;
}

bool send_all(const Fd& socket, std::string_view bytes) {
  while (!bytes.empty()) {
    const ssize_t count = ::send(socket.get(), bytes.data(), bytes.size(), MSG_NOSIGNAL);
    if (count < 0 && errno == EINTR) continue;
    if (count < 0) return false;
    bytes.remove_prefix(static_cast<std::size_t>(count));
  }
  return true;
}

struct LineClient::State {
  OnLine on_line;
  uv_pipe_t pipe{};
  std::string unread = {};
  bool ended = false;

  uv_stream_t* stream() { return reinterpret_cast<uv_stream_t*>(&pipe); }

  void end() {
    uv_read_stop(stream());
    if (!std::exchange(ended, true)) on_line(std::nullopt);
  }

  void on_read(std::string_view text) {
    while (!ended) {
      const std::size_t line_end = text.find('\n');
      unread.append(text.substr(0, line_end));
      if (unread.size() > kMaxResponseLineBytes) return end();
      if (line_end == std::string_view::npos) return;
      text.remove_prefix(line_end + 1);
      on_line(std::exchange(unread, {}));
    }
  }
};

LineClient::LineClient(Loop& loop, Fd socket, OnLine on_line)
    : state_(new State{std::move(on_line)}) {
  uv_pipe_init(loop.raw(), &state_->pipe, 0);
  state_->pipe.data = state_;
  P2P_CHECK(uv_pipe_open(&state_->pipe, socket.release()) == 0);
  uv_read_start(
      state_->stream(),
      [](uv_handle_t*, std::size_t, uv_buf_t* buffer) {
        static thread_local char bytes[16 * 1024];
        *buffer = uv_buf_init(bytes, sizeof bytes);
      },
      [](uv_stream_t* stream, ssize_t count, const uv_buf_t* buffer) {
        auto& state = *static_cast<State*>(stream->data);
        if (count < 0) return state.end();
        state.on_read(std::string_view(buffer->base, static_cast<std::size_t>(count)));
      });
}

LineClient::~LineClient() {
  state_->ended = true;
  uv_close(reinterpret_cast<uv_handle_t*>(&state_->pipe),
           [](uv_handle_t* handle) { delete static_cast<State*>(handle->data); });
}

// A failed write needs no handling: the reading side sees the connection end.
void LineClient::send(std::string_view line) {
  struct Write {
    uv_write_t request;
    std::string text;
  };
  auto* const write = new Write{{}, std::string(line) + "\n"};
  write->request.data = write;
  const uv_buf_t text = uv_buf_init(write->text.data(), static_cast<unsigned>(write->text.size()));
  const auto on_written = [](uv_write_t* request, int) {
    delete static_cast<Write*>(request->data);
  };
  if (uv_write(&write->request, state_->stream(), &text, 1, on_written) != 0) delete write;
}

}  // namespace p2p::net
