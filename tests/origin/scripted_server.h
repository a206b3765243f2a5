// An HTTP server on loopback that answers each request with the bytes that a test gives it, however
// wrong they are.
#pragma once

#include <openssl/ssl.h>

#include <atomic>
#include <cstdint>
#include <functional>
#include <mutex>
#include <string>
#include <string_view>
#include <thread>
#include <vector>

namespace p2p::test {

struct Asked {
  int connection = 0;  // counted from 0
  std::string head;    // the request's line and headers
  std::string body = {};

  std::string target() const;
  std::string method() const { return head.substr(0, head.find(' ')); }
  // Empty where there is none.
  std::string header(std::string_view name) const;
  bool has(std::string_view name) const;
  // Of "Range: bytes=N-"; 0 where there is none.
  std::uint64_t first_byte() const;
};

struct Reply {
  std::string bytes;
  enum { kKeep, kCut, kHang } then = kKeep;  // kHang: until the client goes
  std::string endless = {};                  // sent again and again after `bytes`
};

// An answer with this body and its length. `headers`: lines, each with its end.
std::string answer(std::string_view body, std::string_view headers = "",
                   std::string_view status = "200 OK");
Reply redirect(std::string_view to);

class ScriptedServer {
 public:
  // Called on a thread for each connection. With `tls` it speaks that.
  using Handler = std::function<Reply(const Asked&)>;
  explicit ScriptedServer(Handler handler, SSL_CTX* tls = nullptr);
  ~ScriptedServer();
  ScriptedServer(const ScriptedServer&) = delete;

  int port() const { return port_; }
  // Of this path, which begins with '/'.
  std::string url(std::string_view path = "/") const;
  int connections() const { return connections_; }
  std::vector<Asked> asked() const;

 private:
  void accept_all();
  void serve(int socket, int number);

  const Handler handler_;
  SSL_CTX* const tls_;
  int listener_;
  int port_ = 0;
  std::atomic<int> connections_ = 0;
  mutable std::mutex mutex_;
  std::vector<Asked> asked_;
  std::vector<int> sockets_;
  std::vector<std::thread> threads_;
  std::thread accepting_;
};

}  // namespace p2p::test
