#include "net/sockets/udp_socket.h"

#include <netinet/in.h>
#include <sys/socket.h>

#include <array>
#include <cerrno>
#include <cstring>
#include <optional>
#include <utility>

#include "base/check.h"
#include "net/sockets/address.h"
#include "net/sockets/byte_stream.h"

namespace p2p::net {
namespace {

// A flood must leave the loop time for its other work.
constexpr int kMaxReadsInTurn = 32;

// The destination of a received datagram, as IP_PKTINFO or IPV6_PKTINFO gives it. sendmsg() takes
// the same message as the source; see ip(7) and RFC 3542.
struct PacketInfo {
  alignas(cmsghdr) std::array<std::uint8_t, CMSG_SPACE(sizeof(in6_pktinfo))> control{};
  std::size_t length = 0;
};

// The route back may lead through another interface.
template <typename Info>
void clear_interface(cmsghdr& header, auto Info::*index) {
  Info info{};
  std::memcpy(&info, CMSG_DATA(&header), sizeof info);
  info.*index = 0;
  std::memcpy(CMSG_DATA(&header), &info, sizeof info);
}

void set_option(int fd, int level, int name, int value) {
  setsockopt(fd, level, name, &value, sizeof value);
}

}  // namespace

struct UdpSocket::State {
  struct Request {
    Endpoint from;
    PacketInfo info;
  };

  // False: there was none.
  bool receive();

  OnDatagram on_datagram;
  int fd = -1;  // also once the socket is destroyed
  UdpCounts counts = {};
  std::optional<Request> request = {};  // during the callback
};

UdpSocket::UdpSocket(Loop& loop, OnDatagram on_datagram)
    : loop_(loop), state_(std::make_shared<State>(State{std::move(on_datagram)})) {}

UdpSocket::~UdpSocket() { state_->fd = -1; }

Status UdpSocket::bind(const Endpoint& where) {
  sockaddr_storage address = sockaddr_of(where);
  socklen_t length = sizeof address;
  Fd fd(socket(address.ss_family, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0));
  const int raw = fd.get();
  if (fd) {
    if (where.address.is_v4()) {
      set_option(raw, IPPROTO_IP, IP_PKTINFO, 1);
    } else {
      set_option(raw, IPPROTO_IPV6, IPV6_V6ONLY, 0);
      set_option(raw, IPPROTO_IPV6, IPV6_RECVPKTINFO, 1);
    }
    for (const int buffer : {SO_RCVBUF, SO_SNDBUF})
      set_option(raw, SOL_SOCKET, buffer, kUdpBufferBytes);
  }
  auto* const name = reinterpret_cast<sockaddr*>(&address);
  if (!fd || ::bind(raw, name, length) != 0 || getsockname(raw, name, &length) != 0) {
    const int failure = errno;
    return io_error(cause_of_errno(failure), "cannot listen for UDP on ", where.to_string(), ": ",
                    uv_text(-failure));
  }

  watch_ = watch_readable(loop_, std::move(fd), [state = state_](int) {
    for (int i = 0; i < kMaxReadsInTurn && state->fd >= 0 && state->receive(); ++i) continue;
  });
  P2P_CHECK(watch_ != nullptr);
  state_->fd = raw;
  local_ = endpoint_of(name);
  return {};
}

bool UdpSocket::State::receive() {
  std::array<std::uint8_t, kMaxDatagramBytes> buffer;
  sockaddr_storage from{};
  PacketInfo info;
  iovec part{buffer.data(), buffer.size()};
  msghdr message{&from, sizeof from, &part, 1, info.control.data(), info.control.size(), 0};
  const ssize_t size = recvmsg(fd, &message, 0);
  if (size < 0) return false;
  if ((message.msg_flags & MSG_TRUNC) != 0) return true;

  if (cmsghdr* const header = CMSG_FIRSTHDR(&message)) {
    info.length = message.msg_controllen;
    header->cmsg_level == IPPROTO_IP ? clear_interface(*header, &in_pktinfo::ipi_ifindex)
                                     : clear_interface(*header, &in6_pktinfo::ipi6_ifindex);
  }
  ++counts.received;
  request = {endpoint_of(reinterpret_cast<const sockaddr*>(&from)), info};
  on_datagram(request->from, MutableBytes(buffer).first(static_cast<std::size_t>(size)));
  request.reset();
  return true;
}

bool UdpSocket::send(const Endpoint& to, ByteView datagram) {
  P2P_CHECK(datagram.size() <= kMaxDatagramBytes && local_.port != 0);
  sockaddr_storage address = sockaddr_of(to);
  iovec part{const_cast<std::uint8_t*>(datagram.data()), datagram.size()};
  msghdr message{&address, sizeof address, &part, 1, nullptr, 0, 0};
  if (auto& request = state_->request; request && request->from == to) {
    message.msg_control = request->info.control.data();
    message.msg_controllen = request->info.length;
  }

  const bool is_sent = sendmsg(state_->fd, &message, 0) >= 0;
  state_->counts.sent += is_sent;
  return is_sent;
}

const UdpCounts& UdpSocket::counts() const { return state_->counts; }

}  // namespace p2p::net
