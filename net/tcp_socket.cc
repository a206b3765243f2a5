#include "net/tcp_socket.h"

#include <linux/sockios.h>
#include <netinet/tcp.h>
#include <sys/ioctl.h>
#include <sys/socket.h>

namespace p2p::net {
namespace {

constexpr unsigned kKeepAliveSeconds = 60;

}  // namespace

void set_up_tcp(uv_tcp_t& socket) {
  uv_tcp_nodelay(&socket, 1);
  uv_tcp_keepalive(&socket, 1, kKeepAliveSeconds);
}

void limit_unsent(uv_tcp_t& socket, std::size_t bytes) {
  uv_os_fd_t fd;
  if (uv_fileno(reinterpret_cast<uv_handle_t*>(&socket), &fd) != 0) return;
  const int most = static_cast<int>(bytes);
  setsockopt(fd, IPPROTO_TCP, TCP_NOTSENT_LOWAT, &most, sizeof most);
}

std::size_t unsent_bytes(uv_tcp_t& socket) {
  uv_os_fd_t fd;
  int in_kernel = 0;
  if (uv_fileno(reinterpret_cast<uv_handle_t*>(&socket), &fd) == 0)
    ioctl(fd, SIOCOUTQNSD, &in_kernel);
  return socket.write_queue_size + static_cast<std::size_t>(in_kernel);
}

void set_read_threshold(uv_tcp_t& socket, std::size_t bytes) {
  uv_os_fd_t fd;
  if (uv_fileno(reinterpret_cast<uv_handle_t*>(&socket), &fd) != 0) return;
  const int least = static_cast<int>(bytes);
  setsockopt(fd, SOL_SOCKET, SO_RCVLOWAT, &least, sizeof least);
}

}  // namespace p2p::net
