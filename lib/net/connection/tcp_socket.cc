#include "net/connection/tcp_socket.h"

#include <linux/sockios.h>
#include <netinet/tcp.h>
#include <sys/ioctl.h>
#include <sys/socket.h>

#include <cerrno>

#include "net/connection/connection_limits.h"
#include "net/loop.h"
#include "net/sockets/address.h"
#include "os/rooted.h"

namespace p2p::net {
namespace {

constexpr unsigned kKeepAliveSeconds = 60;

std::size_t queued_bytes(uv_tcp_t& socket, unsigned long request) {
  int bytes = 0;
  ioctl(descriptor_of(socket), request, &bytes);
  return static_cast<std::size_t>(bytes);
}

tcp_info info_of(uv_tcp_t& socket) {
  tcp_info info{};
  socklen_t length = sizeof info;
  getsockopt(descriptor_of(socket), IPPROTO_TCP, TCP_INFO, &info, &length);
  return info;
}

}  // namespace

void set_up_tcp(uv_tcp_t& socket) {
  uv_tcp_nodelay(&socket, 1);
  uv_tcp_keepalive(&socket, 1, kKeepAliveSeconds);
}

void limit_unsent(uv_tcp_t& socket, std::size_t bytes) {
  const int most = static_cast<int>(bytes);
  setsockopt(descriptor_of(socket), IPPROTO_TCP, TCP_NOTSENT_LOWAT, &most, sizeof most);
}

std::size_t unsent_bytes(uv_tcp_t& socket) {
  return socket.write_queue_size + queued_bytes(socket, SIOCOUTQNSD);
}

std::size_t unacknowledged_bytes(uv_tcp_t& socket) { return queued_bytes(socket, SIOCOUTQ); }

Duration round_trip_of(uv_tcp_t& socket) {
  return std::chrono::microseconds(info_of(socket).tcpi_rtt);
}

bool is_path_dead(uv_tcp_t& socket) {
  const tcp_info info = info_of(socket);
  const std::chrono::milliseconds silence(
      std::min(info.tcpi_last_ack_recv, info.tcpi_last_data_recv));
  return info.tcpi_retransmits >= kDeadPathRetransmissions && silence >= kMinDeadPathSilence;
}

// bind() accepts exactly the addresses that the kernel delivers to this host.
bool has_lost_address(uv_tcp_t& socket) {
  sockaddr_storage own{};
  auto* const name = reinterpret_cast<sockaddr*>(&own);
  socklen_t length = sizeof own;
  if (getsockname(descriptor_of(socket), name, &length) != 0) return false;

  own = sockaddr_of({endpoint_of(name).address, 0});
  const Fd probe(::socket(own.ss_family, SOCK_DGRAM | SOCK_CLOEXEC, 0));
  return probe && bind(probe.get(), name, sizeof own) != 0 && errno == EADDRNOTAVAIL;
}

void set_read_threshold(uv_tcp_t& socket, std::size_t bytes) {
  const int least = static_cast<int>(bytes);
  setsockopt(descriptor_of(socket), SOL_SOCKET, SO_RCVLOWAT, &least, sizeof least);
}

Error socket_error(const char* what, const Endpoint& remote, int status) {
  const bool is_unreachable = status == UV_ECONNREFUSED || status == UV_EHOSTUNREACH ||
                              status == UV_ENETUNREACH || status == UV_ETIMEDOUT;
  return make_error(is_unreachable ? ErrorCode::kUnreachable : ErrorCode::kIo,
                    cause_of_errno(-status), what, " ", remote.to_string(), ": ", uv_text(status));
}

}  // namespace p2p::net
