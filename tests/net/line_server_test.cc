#include "net/sockets/line_server.h"

#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include <catch2/catch.hpp>
#include <cstring>
#include <thread>

#include "net/sockets/plain_tcp.h"
#include "net/transport/descriptor_plan.h"
#include "tests/support/temp_folder.h"

using namespace p2p;

namespace {

// Answers each line with "you said: LINE"; "bye" is answered by the end.
class Echo {
 public:
  // A path, or an address and limits.
  template <typename... Where>
  explicit Echo(const Where&... where) {
    net::LineHandlers handlers;
    handlers.on_line = [this](net::LineClientId client, std::string_view line) {
      server_->send(client, "you said: " + std::string(line));
      if (line == "flood")
        for (int i = 0; i < 100; ++i) server_->send(client, std::string(100'000, 'x'));
      if (line == "drip")
        for (int i = 0; i < 100'000; ++i) server_->send(client, "x");
      if (line == "bye") server_->close(client);
    };
    handlers.on_closed = [this](net::LineClientId) { ++closed_; };
    auto made = net::LineServer::listen(loop_, where..., std::move(handlers));
    REQUIRE(made.has_value());
    server_ = *std::move(made);
    thread_ = std::thread([this] { loop_.run(); });
  }
  ~Echo() {
    loop_.post([this] {
      server_.reset();
      loop_.stop();
    });
    thread_.join();
  }
  const Endpoint& local() const { return server_->local(); }
  int closed() const { return closed_; }

 private:
  net::Loop loop_;
  std::unique_ptr<net::LineServer> server_;
  std::atomic<int> closed_ = 0;
  std::thread thread_;
};

class Client {
 public:
  explicit Client(const std::filesystem::path& path)
      : fd_(socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0)) {
    sockaddr_un address{};
    address.sun_family = AF_UNIX;
    std::strcpy(address.sun_path, path.c_str());
    REQUIRE(connect(fd_, reinterpret_cast<sockaddr*>(&address), sizeof address) == 0);
  }
  explicit Client(const Endpoint& where)
      : fd_(net::connect_tcp(where, std::chrono::seconds(10)).release()) {
    REQUIRE(fd_ >= 0);
  }
  ~Client() { close(fd_); }
  void say(const std::string& text) {
    for (std::size_t sent = 0; sent < text.size();) {
      const ssize_t count = send(fd_, text.data() + sent, text.size() - sent, MSG_NOSIGNAL);
      if (count < 0) return;  // cut off
      sent += static_cast<std::size_t>(count);
    }
  }
  // Until the line's end; what there is at the end of the connection.
  std::string line() {
    std::string text;
    char byte;
    while (read(fd_, &byte, 1) == 1 && byte != '\n') text += byte;
    return text;
  }

 private:
  int fd_;
};

}  // namespace

TEST_CASE("lines are answered in their order, however they are cut") {
  const test::TempFolder folder;
  const Echo echo(folder.path() / "s");
  Client client(folder.path() / "s");
  client.say("one\ntwo\nthr");
  CHECK(client.line() == "you said: one");
  CHECK(client.line() == "you said: two");
  client.say("ee\n\n");
  CHECK(client.line() == "you said: three");
  CHECK(client.line() == "you said: ");
}

TEST_CASE("what was said before the end still arrives") {
  const test::TempFolder folder;
  const Echo echo(folder.path() / "s");
  Client client(folder.path() / "s");
  client.say("bye\n");
  CHECK(client.line() == "you said: bye");
  CHECK(client.line().empty());
}

TEST_CASE("a line longer than may be ends its connection, and no other") {
  const test::TempFolder folder;
  const Echo echo(folder.path() / "s");
  Client long_winded(folder.path() / "s"), other(folder.path() / "s");
  long_winded.say(std::string(net::kMaxLineBytes, 'x') + "\n");
  CHECK(long_winded.line() == "you said: " + std::string(net::kMaxLineBytes, 'x'));
  long_winded.say(std::string(net::kMaxLineBytes + 1, 'x'));
  CHECK(long_winded.line().empty());
  other.say("still here\n");
  CHECK(other.line() == "you said: still here");
}

TEST_CASE("who reads nothing is cut off") {
  const test::TempFolder folder;
  const Echo echo(folder.path() / "s");
  Client client(folder.path() / "s"), other(folder.path() / "s");
  client.say("flood\n");
  other.say("hello\n");
  CHECK(other.line() == "you said: hello");
  while (echo.closed() == 0) std::this_thread::yield();
}

TEST_CASE("a client beyond the limit waits for a free place") {
  const test::TempFolder folder;
  const Echo echo(folder.path() / "s");
  std::vector<std::unique_ptr<Client>> clients;
  const std::size_t most = std::min(net::kMaxLineClients, net::own_descriptor_plan().commands);
  for (std::size_t i = 0; i < most; ++i) {
    clients.push_back(std::make_unique<Client>(folder.path() / "s"));
    clients.back()->say("hello\n");
    REQUIRE(clients.back()->line() == "you said: hello");
  }
  Client late(folder.path() / "s");
  late.say("hello\n");
  clients.pop_back();
  CHECK(late.line() == "you said: hello");
}

TEST_CASE("a socket is for its user and group, replaces a dead one, and nothing else") {
  const test::TempFolder folder;
  const std::filesystem::path path = folder.path() / "s";
  net::Loop loop;
  {
    Echo echo(path);
    struct stat status {};
    REQUIRE(stat(path.c_str(), &status) == 0);
    CHECK((status.st_mode & 0777) == 0660);
    const auto second = net::LineServer::listen(loop, path, {});
    REQUIRE_FALSE(second.has_value());
    CHECK(second.error().code == ErrorCode::kExists);
  }
  CHECK_FALSE(std::filesystem::exists(path));
  // What a killed one leaves.
  const int dead = socket(AF_UNIX, SOCK_STREAM, 0);
  sockaddr_un address{};
  address.sun_family = AF_UNIX;
  std::strcpy(address.sun_path, path.c_str());
  REQUIRE(bind(dead, reinterpret_cast<sockaddr*>(&address), sizeof address) == 0);
  close(dead);
  CHECK(net::LineServer::listen(loop, path, {}).has_value());
  FILE* const file = std::fopen(path.c_str(), "w");
  std::fclose(file);
  CHECK_FALSE(net::LineServer::listen(loop, path, {}).has_value());
  CHECK_FALSE(net::LineServer::listen(loop, std::string(200, 'x'), {}).has_value());
}

TEST_CASE("short unread lines count with their bookkeeping") {
  const test::TempFolder folder;
  Echo echo(folder.path() / "socket");
  Client client(folder.path() / "socket");
  client.say("drip\nbye\n");
  std::size_t lines = 0;
  while (!client.line().empty()) ++lines;
  CHECK(lines > 0);
  CHECK(lines < net::kMaxUnreadLineBytes / sizeof(uv_write_t));
}

TEST_CASE("on TCP, silent clients make way for new ones, and others do not") {
  const Echo echo(*Endpoint::parse("127.0.0.1:0"), net::LineLimits{.clients = 2, .line_bytes = 8});
  Client silent(echo.local()), first(echo.local());
  first.say("12345678\n");
  CHECK(first.line() == "you said: 12345678");
  Client second(echo.local());
  second.say("two\n");
  CHECK(second.line() == "you said: two");
  CHECK(silent.line().empty());
  Client third(echo.local());
  third.say("three\n");
  CHECK(third.line().empty());
  first.say("123456789\n");
  CHECK(first.line().empty());
}

TEST_CASE("on TCP, a client that does not finish its first line in time is closed") {
  const Echo echo(*Endpoint::parse("127.0.0.1:0"),
                  net::LineLimits{.first_line_time = std::chrono::milliseconds(50)});
  Client slow(echo.local()), slower(echo.local());
  slow.say("no end");
  CHECK(slow.line().empty());
  CHECK(slower.line().empty());
}
