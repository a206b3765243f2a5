#include "copy/tunnel.h"

#include <sys/socket.h>

#include <algorithm>
#include <cerrno>

#include "base/bytes.h"
#include "net/sockets/plain_tcp.h"

namespace p2p::copy {
namespace {

constexpr Duration kLoopbackTimeout = std::chrono::seconds(1);

}  // namespace

Result<Endpoint> Tunnel::listen() {
  if (acceptor_) return entrance_;
  net::TcpListener listener = net::listen_tcp({*IpAddress::parse("127.0.0.1"), 0});
  if (!listener.socket) return system_error("listen on", "127.0.0.1", errno);
  acceptor_ = net::watch_readable(loop_, std::move(listener.socket), [this](int listening) {
    Fd socket(accept4(listening, nullptr, nullptr, SOCK_CLOEXEC));
    if (!socket) return;
    send_({Frame::Type::kOpen, ++next_stream_});
    add(next_stream_, std::move(socket));
  });
  P2P_CHECK(acceptor_);
  return entrance_ = listener.local;
}

void Tunnel::add(std::uint64_t number, Fd socket) {
  const auto on_bytes = [this, number](std::optional<std::string_view> bytes) {
    if (!bytes) {
      streams_.erase(number);
      return send_({Frame::Type::kClose, number});
    }
    Stream& stream = streams_.at(number);
    stream.unacknowledged += bytes->size();
    if (stream.unacknowledged >= kTunnelWindowBytes) stream.socket->set_reading(false);
    send_({Frame::Type::kData, number, std::string(*bytes)});
  };
  streams_[number] = {std::make_unique<net::ByteStream>(loop_, std::move(socket), on_bytes)};
}

void Tunnel::on_frame(const Frame& frame) {
  const std::uint64_t number = frame.stream;
  if (frame.type == Frame::Type::kOpen) {
    Fd socket = seeder_.port == 0 ? Fd() : net::connect_tcp(seeder_, kLoopbackTimeout);
    return socket ? add(number, std::move(socket)) : send_({Frame::Type::kClose, number});
  }
  const auto found = streams_.find(number);
  if (found == streams_.end()) return;
  Stream& stream = found->second;
  if (frame.type == Frame::Type::kData) {
    stream.socket->write(frame.payload, [this, number, size = frame.payload.size()] {
      std::uint8_t count[sizeof(std::uint32_t)];
      put_u32(count, static_cast<std::uint32_t>(size));
      send_({Frame::Type::kAck, number, std::string(text_of(count))});
    });
  } else if (frame.type == Frame::Type::kAck && frame.payload.size() == sizeof(std::uint32_t)) {
    stream.unacknowledged -=
        std::min<std::size_t>(stream.unacknowledged, get_u32(bytes_of(frame.payload).data()));
    if (stream.unacknowledged < kTunnelWindowBytes) stream.socket->set_reading(true);
  } else {
    streams_.erase(found);
  }
}

}  // namespace p2p::copy
