#include "net/sockets/encrypted_stream.h"

#include <poll.h>
#include <sys/socket.h>
#include <unistd.h>

#include <thread>

#include "net/loop.h"
#include "net/sockets/line_client.h"

namespace p2p::net {
namespace {

constexpr std::size_t kStreamFrameBytes = std::size_t{64} * 1024;

struct StreamRelay {
  std::shared_ptr<const Fd> outer;
  Fd inner;
  Session session;

  void encrypt() {
    for (Bytes buffer(kFrameOverheadBytes + kStreamFrameBytes);
         session.sealer.bytes() < kMaxKeyBytes;) {
      const ssize_t count =
          TEMP_FAILURE_RETRY(recv(inner.get(), &buffer[kFrameHeaderBytes], kStreamFrameBytes, 0));
      if (count <= 0) break;
      const MutableBytes frame(buffer.data(),
                               kFrameOverheadBytes + static_cast<std::size_t>(count));
      session.sealer.seal(FrameKind::kMessage, frame);
      if (!send_all(*outer, text_of(frame))) break;
    }
    shutdown(inner.get(), SHUT_RD);
    shutdown(outer->get(), SHUT_RDWR);
  }

  // It leaves the other direction open, which may have a last response to deliver.
  void decrypt() {
    Bytes buffer(kFrameOverheadBytes + kStreamFrameBytes);
    while (receive_all(*outer, {buffer.data(), kFrameHeaderBytes})) {
      const auto header = parse_frame_header(buffer);
      if (!header || header->body_bytes > kStreamFrameBytes) break;
      const MutableBytes frame(buffer.data(), kFrameOverheadBytes + header->body_bytes);
      if (!receive_all(*outer, frame.subspan(kFrameHeaderBytes))) break;
      const auto body = session.opener.open(frame);
      if (!body || !send_all(inner, text_of(*body))) break;
    }
    shutdown(inner.get(), SHUT_WR);
  }
};

}  // namespace

Result<Session> shake_hands(const Fd& socket, Handshake::Role role, PskList psks, Duration timeout,
                            bool trades_invite) {
  const Time deadline = Loop::now() + timeout;
  Handshake handshake(
      role,
      {.static_keys = KeyPair::random(), .psks = std::move(psks), .trades_invites = trades_invite});
  Bytes buffer(kMaxHandshakeMessageBytes);
  while (send_all(socket, text_of(handshake.take_output()))) {
    if (handshake.complete()) return handshake.take_session();
    pollfd readable{socket.get(), POLLIN, 0};
    const auto left = static_cast<int>(1000 * to_seconds(deadline - Loop::now()));
    if (left <= 0 || TEMP_FAILURE_RETRY(poll(&readable, 1, left)) <= 0) break;
    // The first frame may follow, and has to stay in the socket.
    const ssize_t count = recv(socket.get(), buffer.data(), buffer.size(), MSG_PEEK);
    if (count <= 0) break;
    const auto used = handshake.on_bytes({buffer.data(), static_cast<std::size_t>(count)});
    receive_all(socket, {buffer.data(), used ? *used : static_cast<std::size_t>(count)});
    if (used) continue;
    send_all(socket, text_of(handshake.take_output()));
    if (handshake.refusal() == HandshakeRefusal::kBusy) break;
    return used.error();
  }
  return unreachable_error(Cause::kConnectionLost, "the handshake did not complete");
}

Fd relay_encrypted(std::shared_ptr<const Fd> socket, Session session) {
  int ends[2];
  if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) != 0) return {};
  Fd plain(ends[0]);
  const auto relay = std::make_shared<StreamRelay>(
      StreamRelay{std::move(socket), Fd(ends[1]), std::move(session)});
  try {
    std::thread([relay] { relay->encrypt(); }).detach();
    std::thread([relay] { relay->decrypt(); }).detach();
  } catch (const std::system_error&) {
    return {};
  }
  return plain;
}

}  // namespace p2p::net
