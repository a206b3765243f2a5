#include "net/byte_stream.h"

#include <sys/socket.h>
#include <uv.h>

#include <memory>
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

struct Acceptor::State {
  Fd listener;
  std::function<void(Fd)> on_accepted;
  uv_poll_t poll{};
};

Acceptor::Acceptor(Loop& loop, Fd listener, std::function<void(Fd)> on_accepted)
    : state_(new State{std::move(listener), std::move(on_accepted)}) {
  P2P_CHECK(uv_poll_init(loop.raw(), &state_->poll, state_->listener.get()) == 0);
  state_->poll.data = state_;
  uv_poll_start(&state_->poll, UV_READABLE, [](uv_poll_t* poll, int, int) {
    const auto& state = *static_cast<State*>(poll->data);
    if (Fd socket{accept4(state.listener.get(), nullptr, nullptr, SOCK_CLOEXEC)})
      state.on_accepted(std::move(socket));
  });
}

Acceptor::~Acceptor() { close_and_delete(state_->poll, state_); }

}  // namespace p2p::net
