#include "tests/origin/scripted_server.h"

#include <netinet/in.h>
#include <sys/socket.h>
#include <unistd.h>

#include <catch2/catch.hpp>
#include <csignal>
#include <cstdlib>

#include "absl/strings/ascii.h"
#include "absl/strings/str_cat.h"

namespace p2p::test {
namespace {

// Bytes of a connection, in the clear or by TLS.
class Stream {
 public:
  Stream(int socket, SSL_CTX* context) : socket_(socket) {
    if (context == nullptr) return;
    tls_ = SSL_new(context);
    SSL_set_fd(tls_, socket);
    is_open_ = SSL_accept(tls_) == 1;
  }
  Stream(const Stream&) = delete;
  ~Stream() { SSL_free(tls_); }

  bool is_open() const { return is_open_; }

  bool read_to(std::string& text) {
    char buffer[4096];
    const auto count = tls_ != nullptr ? SSL_read(tls_, buffer, sizeof buffer)
                                       : static_cast<int>(recv(socket_, buffer, sizeof buffer, 0));
    if (count > 0) text.append(buffer, static_cast<std::size_t>(count));
    return count > 0;
  }

  bool write(std::string_view bytes) {
    while (!bytes.empty()) {
      const auto count = tls_ != nullptr
                             ? SSL_write(tls_, bytes.data(), static_cast<int>(bytes.size()))
                             : static_cast<int>(send(socket_, bytes.data(), bytes.size(), 0));
      if (count <= 0) return false;
      bytes.remove_prefix(static_cast<std::size_t>(count));
    }
    return true;
  }

 private:
  int socket_;
  SSL* tls_ = nullptr;
  bool is_open_ = true;
};

// A test's clients take no proxy from where it is run.
void forget_proxies() {
  for (const char* name : {"http_proxy", "https_proxy", "HTTPS_PROXY", "all_proxy", "ALL_PROXY",
                           "no_proxy", "NO_PROXY"})
    unsetenv(name);
}

}  // namespace

std::string Asked::target() const {
  const std::size_t first = head.find(' ') + 1;
  return head.substr(first, head.find(' ', first) - first);
}

bool Asked::has(std::string_view name) const {
  return absl::AsciiStrToLower(head).find(absl::StrCat(
             "\n", absl::AsciiStrToLower(std::string(name)), ":")) != std::string::npos;
}

std::string Asked::header(std::string_view name) const {
  const std::string start = absl::StrCat("\n", absl::AsciiStrToLower(std::string(name)), ": ");
  const std::size_t at = absl::AsciiStrToLower(head).find(start);
  if (at == std::string::npos) return "";
  const std::size_t value = at + start.size();
  return head.substr(value, head.find('\r', value) - value);
}

std::uint64_t Asked::first_byte() const {
  const std::string range = header("range");
  return range.empty() ? 0 : std::stoull(range.substr(range.find('=') + 1));
}

std::string answer(std::string_view body, std::string_view headers, std::string_view status) {
  std::string text =
      absl::StrCat("HTTP/1.1 ", std::string(status), "\r\nContent-Length: ", body.size(), "\r\n",
                   std::string(headers), "\r\n");
  return text.append(body);
}

Reply redirect(std::string_view to) {
  return {answer("gone", absl::StrCat("Location: ", std::string(to), "\r\n"), "302 Found")};
}

ScriptedServer::ScriptedServer(Handler handler, SSL_CTX* tls)
    : handler_(std::move(handler)), tls_(tls), listener_(socket(AF_INET, SOCK_STREAM, 0)) {
  static const bool is_ready = (forget_proxies(), std::signal(SIGPIPE, SIG_IGN), true);
  REQUIRE(is_ready);
  sockaddr_in address{.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}};
  socklen_t size = sizeof address;
  REQUIRE(bind(listener_, reinterpret_cast<sockaddr*>(&address), size) == 0);
  REQUIRE(getsockname(listener_, reinterpret_cast<sockaddr*>(&address), &size) == 0);
  REQUIRE(listen(listener_, 64) == 0);
  port_ = ntohs(address.sin_port);
  accepting_ = std::thread([this] { accept_all(); });
}

ScriptedServer::~ScriptedServer() {
  shutdown(listener_, SHUT_RDWR);
  accepting_.join();
  close(listener_);
  for (const int socket : sockets_) shutdown(socket, SHUT_RDWR);
  for (std::thread& thread : threads_) thread.join();
  for (const int socket : sockets_) close(socket);
}

std::string ScriptedServer::url(std::string_view path) const {
  return absl::StrCat(tls_ != nullptr ? "https" : "http", "://127.0.0.1:", port_,
                      std::string(path));
}

std::vector<Asked> ScriptedServer::asked() const {
  const std::lock_guard lock(mutex_);
  return asked_;
}

void ScriptedServer::accept_all() {
  while (true) {
    const int socket = accept(listener_, nullptr, nullptr);
    if (socket < 0) return;
    sockets_.push_back(socket);
    const int number = connections_++;
    threads_.emplace_back([this, socket, number] {
      serve(socket, number);
      shutdown(socket, SHUT_RDWR);
    });
  }
}

void ScriptedServer::serve(int socket, int number) {
  Stream stream(socket, tls_);
  std::string read;
  while (stream.is_open()) {
    std::size_t end;
    while ((end = read.find("\r\n\r\n")) == std::string::npos)
      if (!stream.read_to(read)) return;
    Asked asked{number, read.substr(0, end + 2)};
    read.erase(0, end + 4);
    const std::size_t length = std::stoull("0" + asked.header("content-length"));
    while (read.size() < length)
      if (!stream.read_to(read)) return;
    asked.body = read.substr(0, length);
    read.erase(0, length);
    {
      const std::lock_guard lock(mutex_);
      asked_.push_back(asked);
    }
    const Reply reply = handler_(asked);
    if (!stream.write(reply.bytes)) return;
    while (!reply.endless.empty())
      if (!stream.write(reply.endless)) return;
    if (reply.then == Reply::kCut) return;
    while (reply.then == Reply::kHang)
      if (!stream.read_to(read)) return;
  }
}

}  // namespace p2p::test
