#include "net/sockets/plain_tcp.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/socket.h>

#include <cerrno>

#include "net/sockets/address.h"
#include "net/sockets/line_client.h"

namespace p2p::net {
namespace {

constexpr int kPlainTcpBacklog = 4096;
constexpr int kProbeAfterSeconds = 60;
constexpr int kProbeIntervalSeconds = 10;
constexpr int kProbeCount = 6;

void set_int_option(const Fd& socket, int level, int option, int value) {
  setsockopt(socket.get(), level, option, &value, sizeof value);
}

// Accepted connections inherit the options of their listener.
Fd new_plain_socket(const sockaddr_storage& address, int flags) {
  Fd fd(socket(address.ss_family, SOCK_STREAM | SOCK_CLOEXEC | flags, IPPROTO_TCP));
  if (!fd) return fd;
  set_int_option(fd, SOL_SOCKET, SO_KEEPALIVE, 1);
  set_int_option(fd, IPPROTO_TCP, TCP_KEEPIDLE, kProbeAfterSeconds);
  set_int_option(fd, IPPROTO_TCP, TCP_KEEPINTVL, kProbeIntervalSeconds);
  set_int_option(fd, IPPROTO_TCP, TCP_KEEPCNT, kProbeCount);
  // A short body behind its header would wait 40 ms for the acknowledgement.
  set_int_option(fd, IPPROTO_TCP, TCP_NODELAY, 1);
  return fd;
}

Fd close_with_errno(Fd socket, int number) {
  socket = Fd();
  errno = number;
  return socket;
}

}  // namespace

TcpListener listen_tcp(const Endpoint& where) {
  sockaddr_storage address = sockaddr_of(where);
  auto* const raw = reinterpret_cast<sockaddr*>(&address);
  Fd fd = new_plain_socket(address, SOCK_NONBLOCK);
  if (!fd) return {};
  set_int_option(fd, SOL_SOCKET, SO_REUSEADDR, 1);
  if (address.ss_family == AF_INET6) set_int_option(fd, IPPROTO_IPV6, IPV6_V6ONLY, 0);
  socklen_t length = sizeof address;
  if (bind(fd.get(), raw, length) != 0 || listen(fd.get(), kPlainTcpBacklog) != 0 ||
      getsockname(fd.get(), raw, &length) != 0)
    return {close_with_errno(std::move(fd), errno), {}};
  return {std::move(fd), endpoint_of(raw)};
}

Fd connect_tcp(const Endpoint& where, Duration timeout) {
  const sockaddr_storage address = sockaddr_of(where);
  Fd fd = new_plain_socket(address, 0);
  if (!fd) return fd;
  set_timeout(fd, SO_SNDTIMEO, timeout);  // it also bounds connect()
  if (connect(fd.get(), reinterpret_cast<const sockaddr*>(&address), sizeof address) != 0)
    return close_with_errno(std::move(fd), errno == EINPROGRESS ? ETIMEDOUT : errno);
  set_timeout(fd, SO_SNDTIMEO, Duration::zero());
  return fd;
}

}  // namespace p2p::net
