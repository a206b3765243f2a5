#include "net/sockets/line_client.h"

#include <sys/socket.h>
#include <sys/un.h>

#include <cerrno>
#include <cstring>
#include <utility>

#include "net/sockets/line_server.h"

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

bool receive_all(const Fd& socket, MutableBytes out, const std::function<bool()>& may_wait) {
  const auto may_retry = [&](int error) {
    return error == EINTR || (error == EAGAIN && may_wait && may_wait());
  };

  while (!out.empty()) {
    const ssize_t count = recv(socket.get(), out.data(), out.size(), MSG_WAITALL);
    if (count < 0 && may_retry(errno)) continue;
    if (count <= 0) return false;
    out = out.subspan(static_cast<std::size_t>(count));
  }
  return true;
}

void set_timeout(const Fd& socket, int option, Duration timeout) {
  const auto micros = std::chrono::duration_cast<std::chrono::microseconds>(timeout).count();
  const timeval limit{micros / 1'000'000, micros % 1'000'000};
  setsockopt(socket.get(), SOL_SOCKET, option, &limit, sizeof limit);
}

LineClient::LineClient(Loop& loop, Fd socket, OnLine on_line)
    : stream_(loop, std::move(socket),
              [this, on_line = std::move(on_line),
               is_gone = is_gone_](std::optional<std::string_view> bytes) {
                while (bytes && !*is_gone) {
                  const std::size_t line_end = bytes->find('\n');
                  unread_.append(bytes->substr(0, line_end));
                  if (unread_.size() > kMaxResponseLineBytes) break;
                  if (line_end == std::string_view::npos) return;
                  bytes->remove_prefix(line_end + 1);
                  on_line(std::exchange(unread_, {}));
                }
                if (*is_gone) return;
                stream_.set_reading(false);
                on_line(std::nullopt);
              }) {}

}  // namespace p2p::net
