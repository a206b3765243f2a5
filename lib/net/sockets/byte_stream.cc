#include "net/sockets/byte_stream.h"

#include <uv.h>

#include <utility>

namespace p2p::net {

struct ByteStream::State {
  OnBytes on_bytes;
  uv_pipe_t pipe{};
  bool has_ended = false, is_closed = false;

  uv_stream_t* stream() { return reinterpret_cast<uv_stream_t*>(&pipe); }
};

ByteStream::ByteStream(Loop& loop, Fd socket, OnBytes on_bytes)
    : state_(new State{std::move(on_bytes)}) {
  uv_pipe_init(loop.raw(), &state_->pipe, 0);
  state_->pipe.data = state_;
  P2P_CHECK(uv_pipe_open(&state_->pipe, socket.release()) == 0);
  set_reading(state_->on_bytes != nullptr);
}

ByteStream::~ByteStream() {
  state_->is_closed = true;
  close_and_delete(state_->pipe, state_);
}

void ByteStream::set_reading(bool is_reading) {
  if (!is_reading || state_->has_ended) return void(uv_read_stop(state_->stream()));
  uv_read_start(
      state_->stream(),
      [](uv_handle_t*, std::size_t, uv_buf_t* buffer) {
        static thread_local char bytes[64 * 1024];
        *buffer = uv_buf_init(bytes, sizeof bytes);
      },
      [](uv_stream_t* stream, ssize_t count, const uv_buf_t* buffer) {
        auto& state = *static_cast<State*>(stream->data);
        if (count > 0) state.on_bytes(std::string_view(buffer->base, std::size_t(count)));
        if (count >= 0) return;
        uv_read_stop(stream);
        state.has_ended = true;
        state.on_bytes(std::nullopt);
      });
}

void ByteStream::write(std::string bytes, std::function<void()> on_written) {
  struct Write {
    uv_write_t request;
    std::string bytes;
    std::function<void()> on_written;
  };
  auto* const write = new Write{{}, std::move(bytes), std::move(on_written)};
  write->request.data = write;
  const uv_buf_t buffer = uv_buffer(bytes_of(write->bytes));
  const auto on_done = [](uv_write_t* request, int status) {
    const std::unique_ptr<Write> done(static_cast<Write*>(request->data));
    if (status == 0 && done->on_written && !static_cast<State*>(request->handle->data)->is_closed)
      done->on_written();
  };
  if (uv_write(&write->request, state_->stream(), &buffer, 1, on_done) != 0) delete write;
}

std::shared_ptr<void> watch_readable(Loop& loop, Fd fd, std::function<void(int)> on_readable) {
  struct Watch {
    Fd fd;
    std::function<void(int)> on_readable;
    uv_poll_t poll{};
  };
  auto watch = std::make_unique<Watch>(Watch{std::move(fd), std::move(on_readable)});
  if (!watch->fd || uv_poll_init(loop.raw(), &watch->poll, watch->fd.get()) != 0) return nullptr;
  watch->poll.data = watch.get();
  uv_poll_start(&watch->poll, UV_READABLE, [](uv_poll_t* poll, int, int) {
    const auto& ready = *static_cast<Watch*>(poll->data);
    ready.on_readable(ready.fd.get());
  });
  return {watch.release(), [](Watch* ended) { close_and_delete(ended->poll, ended); }};
}

}  // namespace p2p::net
