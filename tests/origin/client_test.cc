#include "origin/client.h"

#include <netinet/in.h>
#include <sys/socket.h>
#include <unistd.h>

#include <catch2/catch.hpp>
#include <chrono>
#include <cstdlib>
#include <thread>

#include "absl/strings/str_cat.h"
#include "origin/headers.h"
#include "tests/origin/scripted_server.h"
#include "tests/origin/whole_response.h"
#include "tests/support/skip.h"

using namespace p2p;
using namespace p2p::origin;
using p2p::test::answer;
using p2p::test::Asked;
using p2p::test::redirect;
using p2p::test::Reply;
using p2p::test::ScriptedServer;
using namespace std::chrono_literals;

namespace {

constexpr std::size_t kEnough = 1 << 20;

std::string text(const Result<test::WholeResponse>& got) {
  INFO((got ? std::string() : got.error().message));
  REQUIRE(got);
  return std::string(text_of(got->body));
}

// The error of a request that must fail.
Error error_of(const Result<test::WholeResponse>& got) {
  REQUIRE_FALSE(got);
  UNSCOPED_INFO(got.error().message);
  return got.error();
}

bool contains(const Error& error, const std::string& part) {
  return error.message.find(part) != std::string::npos;
}

Reply hello(const Asked&) { return {answer("hello")}; }

// Sets a variable of the environment while it lives.
struct Variable {
  Variable(const char* its_name, const std::string& value) : name(its_name) {
    setenv(name, value.c_str(), 1);
  }
  Variable(const Variable&) = delete;
  ~Variable() { unsetenv(name); }
  const char* name;
};

// How long it takes to end what `work` does once it has been stopped.
double seconds_to_stop(const std::function<void(const std::stop_token&)>& work) {
  std::chrono::steady_clock::time_point stopped_at;
  std::jthread worker(work);
  std::this_thread::sleep_for(150ms);
  stopped_at = std::chrono::steady_clock::now();
  worker.request_stop();
  worker.join();
  return std::chrono::duration<double>(std::chrono::steady_clock::now() - stopped_at).count();
}

}  // namespace

TEST_CASE("an answer has its status, headers and body, and a connection is used again") {
  ScriptedServer server([](const Asked& asked) {
    return Reply{
        answer(asked.target(), "X-Two: a \r\nETag: \"1\"\r\nX-Two: b\r\n", "404 Not Here")};
  });
  Client client;
  for (int i = 0; i < 50; ++i) {
    const std::string path = absl::StrCat("/a%20b?i=", i);
    const auto got = test::get_whole(client, {.url = server.url(path)}, kEnough);
    CHECK(text(got) == path);
    CHECK(got->answer.status == 404);
    CHECK(got->answer.header("etag") == "\"1\"");
    CHECK(got->answer.header("x-two") == "a");
    CHECK(got->answer.header("x-none").empty());
    CHECK(got->answer.file_bytes == path.size());
  }
  CHECK(server.connections() == 1);
  const Asked first = server.asked()[0];
  CHECK(first.header("User-Agent").starts_with("p2p/"));
  CHECK_FALSE(first.has("Accept-Encoding"));
  CHECK_FALSE(first.has("Range"));
}

TEST_CASE("a connection that the server closed meanwhile is replaced") {
  ScriptedServer server([](const Asked&) { return Reply{answer("hello"), Reply::kCut}; });
  Client client;
  for (int i = 0; i < 5; ++i)
    CHECK(text(test::get_whole(client, {.url = server.url()}, kEnough)) == "hello");
  CHECK(server.connections() == 5);
}

TEST_CASE("threads ask at once, and each has its own answer") {
  constexpr int kThreads = 8, kEach = 40;
  ScriptedServer server([](const Asked& asked) { return Reply{answer(asked.target())}; });
  Client client;
  std::atomic<int> right = 0;
  {
    std::vector<std::jthread> threads;
    threads.reserve(kThreads);
    for (int t = 0; t < kThreads; ++t)
      threads.emplace_back([&, t] {
        for (int i = 0; i < kEach; ++i) {
          const std::string path = absl::StrCat("/", t, "/", i);
          const auto got = test::get_whole(client, {.url = server.url(path)}, kEnough);
          if (got && text_of(got->body) == path) ++right;
        }
      });
  }
  CHECK(right == kThreads * kEach);
  CHECK(server.connections() <= kThreads);
}

TEST_CASE("a HEAD has no body, and says how long the file is") {
  ScriptedServer server([](const Asked& asked) {
    return Reply{asked.method() == "HEAD" ? "HTTP/1.1 200 OK\r\nContent-Length: 12345\r\n\r\n"
                                          : answer("a body")};
  });
  Client client;
  const auto got = test::get_whole(client, {.url = server.url(), .head = true}, kEnough);
  CHECK(text(got).empty());
  CHECK(got->answer.file_bytes == 12345);
  CHECK(text(test::get_whole(client, {.url = server.url()}, kEnough)) == "a body");
  CHECK(server.connections() == 1);
}

TEST_CASE("a range is asked for, and an answer says where it begins") {
  bool knows_ranges = true;
  ScriptedServer server([&](const Asked&) {
    if (!knows_ranges) return Reply{answer("hello world")};
    return Reply{answer("world", "Content-Range: bytes 6-10/11\r\n", "206 Partial Content")};
  });
  Client client;
  auto got = test::get_whole(client, {.url = server.url(), .first_byte = 6}, kEnough);
  CHECK(text(got) == "world");
  CHECK(server.asked()[0].header("Range") == "bytes=6-");
  CHECK(got->answer.first_byte == 6);
  CHECK(got->answer.file_bytes == 11);
  knows_ranges = false;
  got = test::get_whole(client, {.url = server.url(), .first_byte = 6}, kEnough);
  CHECK(text(got) == "hello world");
  CHECK(got->answer.first_byte == 0);
  CHECK(got->answer.file_bytes == 11);
}

TEST_CASE("credentials stay with the host that they were given for") {
  // The first host sends to the other one, and that back to the first.
  std::string back;
  ScriptedServer other([&](const Asked&) { return redirect(back); });
  ScriptedServer first([&](const Asked& asked) {
    if (asked.target() == "/start") return redirect("next?a=b");
    if (asked.target() == "/next?a=b") return redirect(other.url("/there"));
    return Reply{answer("end")};
  });
  back = first.url("/end");
  const Headers headers = {{"Cookie", "c=1"},
                           {"PRIVATE-TOKEN", "secret"},
                           {"Accept", "a/b"},
                           {"If-Match", "\"e\""},
                           {"X-Empty", ""}};
  std::string url = first.url("/start");
  std::string authorization;
  Headers sent = headers;
  SECTION("in a header") { sent.emplace_back("authorization", authorization = "Bearer secret"); }
  SECTION("in the URL") {
    url.insert(url.find("127"), "user:p%40ss@");
    authorization = "Basic dXNlcjpwQHNz";
  }
  Client client;
  const auto got = test::get_whole(client, {.url = url, .headers = sent}, kEnough);
  CHECK(text(got) == "end");
  REQUIRE(first.asked().size() == 3);
  for (const Asked& asked : first.asked()) {
    CAPTURE(asked.head);
    CHECK(asked.header("Authorization") == authorization);
    CHECK(asked.header("Cookie") == "c=1");
    CHECK(asked.header("Private-Token") == "secret");
    CHECK(asked.header("Accept") == "a/b");
    CHECK(asked.has("X-Empty"));
  }
  REQUIRE(other.asked().size() == 1);
  const Asked there = other.asked()[0];
  CAPTURE(there.head);
  CHECK_FALSE(there.has("Authorization"));
  CHECK_FALSE(there.has("Cookie"));
  CHECK_FALSE(there.has("Private-Token"));
  CHECK_FALSE(there.has("X-Empty"));
  CHECK(there.header("Accept") == "a/b");
  CHECK(there.header("If-Match") == "\"e\"");
}

TEST_CASE("redirects end: after some, and where they lead out of HTTP") {
  std::string target = "/again";
  ScriptedServer server([&](const Asked&) { return redirect(target); });
  Client client;
  Error error = error_of(test::get_whole(client, {.url = server.url("/x?secret")}, kEnough));
  CHECK(error.code == ErrorCode::kLimit);
  CHECK(server.asked().size() == kMaxRedirects + 1);
  for (const char* elsewhere : {"file:///etc/passwd", "ftp://127.0.0.1/x", "http://", "gopher:x"}) {
    target = elsewhere;
    error = error_of(test::get_whole(client, {.url = server.url()}, kEnough));
    CHECK(error.code == ErrorCode::kMalformed);
  }
}

TEST_CASE("an answer that only looks like a redirect is an answer") {
  ScriptedServer server([](const Asked& asked) {
    if (asked.target() == "/304") return Reply{"HTTP/1.1 304 Not Modified\r\nLocation: /x\r\n\r\n"};
    return Reply{answer("nowhere", "", "302 Found")};
  });
  Client client;
  CHECK(text(test::get_whole(client, {.url = server.url()}, kEnough)) == "nowhere");
  const auto got = test::get_whole(client, {.url = server.url("/304")}, kEnough);
  CHECK(text(got).empty());
  CHECK(got->answer.status == 304);
}

TEST_CASE("no message has credentials, or what follows '?'") {
  std::string url = "http://user:hunter2@127.0.0.1:1/x?sign=hunter2#hunter2";
  ScriptedServer server([&](const Asked&) { return redirect(url); });
  Client client;
  SECTION("nobody there") {}
  SECTION("after a redirect") { url = server.url("/y?hunter2"); }
  SECTION("no URL") { url = "user:hunter2@[host/x?hunter2"; }
  SECTION("another scheme") { url = "s3://user:hunter2@host/x?hunter2"; }
  const Error error = error_of(test::get_whole(
      client, {.url = url, .headers = {{"Authorization", "Bearer hunter2"}}}, kEnough));
  CHECK_FALSE(contains(error, "hunter2"));
  CHECK_FALSE(contains(error, "user"));
}

TEST_CASE("what cannot be asked for is refused before anything is sent") {
  Client client;
  for (const char* url : {"", "x", "host/path", "ftp://127.0.0.1/", "file:///etc/passwd", "http://",
                          "http://127.0.0.1:99999/", "http://127.0.0.1/a\r\nb: c"}) {
    CAPTURE(url);
    CHECK(error_of(test::get_whole(client, {.url = url}, kEnough)).code == ErrorCode::kUsage);
  }
  ScriptedServer server(hello);
  const Headers wrong = {{"A", "b\r\nC: d"}, {"A\nB", "c"}, {"", "x"}, {"A: b", "c"}, {"A", "\n"}};
  for (const auto& header : wrong) {
    CAPTURE(header.first, header.second);
    CHECK(error_of(test::get_whole(client, {.url = server.url(), .headers = {header}}, kEnough))
              .code == ErrorCode::kUsage);
  }
  CHECK(server.asked().empty());
}

TEST_CASE("without libcurl an error says what to install, and nothing else breaks") {
  Client client({.libraries = {"libcurl-that-is-not-there.so.4"}});
  const Error error = error_of(test::get_whole(client, {.url = "http://127.0.0.1:1/"}, kEnough));
  CHECK(error.code == ErrorCode::kUsage);
  CHECK(contains(error, "install the package libcurl4"));
}

TEST_CASE("the variant of libcurl with GnuTLS does as well") {
  ScriptedServer server(hello);
  Client client({.libraries = {"libcurl-gnutls.so.4"}});
  const auto got = test::get_whole(client, {.url = server.url()}, kEnough);
  if (!got && got.error().code == ErrorCode::kUsage)
    return p2p::test::skip("this machine has no libcurl-gnutls.so.4 (package libcurl3-gnutls)");
  CHECK(text(got) == "hello");
}

TEST_CASE("lengths that lie: a body that is shorter is an error, what is too much is left out") {
  std::string reply;
  ScriptedServer server([&](const Asked&) { return Reply{reply, Reply::kCut}; });
  Client client;
  SECTION("shorter") {
    reply = "HTTP/1.1 200 OK\r\nContent-Length: 10\r\n\r\nhello";
    CHECK(error_of(test::get_whole(client, {.url = server.url()}, kEnough)).code ==
          ErrorCode::kUnreachable);
  }
  SECTION("shorter, in chunks") {
    reply = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nhello\r\n";
    CHECK(error_of(test::get_whole(client, {.url = server.url()}, kEnough)).code ==
          ErrorCode::kUnreachable);
  }
  SECTION("longer") {
    reply = "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nhello world";
    CHECK(text(test::get_whole(client, {.url = server.url()}, kEnough)) == "hello");
    CHECK(text(test::get_whole(client, {.url = server.url()}, kEnough)) == "hello");
  }
  SECTION("two lengths") {
    reply = "HTTP/1.1 200 OK\r\nContent-Length: 5\r\nContent-Length: 6\r\n\r\nhello!";
    CHECK_FALSE(test::get_whole(client, {.url = server.url()}, kEnough));
  }
  SECTION("none: the end is where the connection ends") {
    reply = "HTTP/1.0 200 OK\r\n\r\nhello";
    const auto got = test::get_whole(client, {.url = server.url()}, kEnough);
    CHECK(text(got) == "hello");
    CHECK_FALSE(got->answer.file_bytes);
  }
}

TEST_CASE("what has no end is ended") {
  Reply reply;
  ScriptedServer server([&](const Asked&) { return reply; });
  Client client;
  ErrorCode wanted = ErrorCode::kLimit;
  SECTION("headers") { reply = {"HTTP/1.1 200 OK\r\n", Reply::kCut, "X-Name: value\r\n"}; }
  SECTION("one header") { reply = {"HTTP/1.1 200 OK\r\nX: ", Reply::kCut, "value value "}; }
  SECTION("answers that say to wait on") {
    reply = {"", Reply::kCut, "HTTP/1.1 100 Continue\r\n\r\n"};
  }
  SECTION("a body") { reply = {"HTTP/1.1 200 OK\r\n\r\n", Reply::kCut, std::string(9999, 'x')}; }
  SECTION("trailers") {
    reply = {"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n", Reply::kCut, "X: y\r\n"};
  }
  SECTION("no HTTP at all") {
    reply = {"", Reply::kCut, "SSH-2.0-OpenSSH_9.2 "};
    wanted = ErrorCode::kMalformed;
  }
  CHECK(error_of(test::get_whole(client, {.url = server.url()}, kEnough)).code == wanted);
  reply = {answer("hello")};
  CHECK(text(test::get_whole(client, {.url = server.url()}, kEnough)) == "hello");
}

TEST_CASE("a redirect with an endless body is followed") {
  ScriptedServer server([](const Asked& asked) {
    if (asked.target() == "/end") return Reply{answer("end")};
    return Reply{"HTTP/1.1 307 X\r\nLocation: /end\r\n\r\n", Reply::kCut, std::string(9999, 'x')};
  });
  Client client;
  CHECK(text(test::get_whole(client, {.url = server.url()}, kEnough)) == "end");
}

TEST_CASE("the receiver's own error ends a request, and is what it returns") {
  ScriptedServer server(hello);
  Client client;
  const Error own{ErrorCode::kDiskFull, "the disk is full"};
  int bodies = 0;
  const Receiver by_answer{.on_answer = [&](const Answer&) -> Status { return own; },
                           .on_body = [&](ByteView) -> Status { return ++bodies, Status(); }};
  const Receiver by_body{.on_body = [&](ByteView) -> Status { return own; }};
  for (const Receiver& receiver : {by_answer, by_body}) {
    const auto got = client.perform({.url = server.url()}, receiver);
    REQUIRE_FALSE(got);
    CHECK(got.error().code == own.code);
    CHECK(got.error().message == own.message);
  }
  CHECK(bodies == 0);
}

TEST_CASE("a request is stopped at once, whatever it is doing") {
  Client client;
  const auto check = [&](const std::string& url) {
    const double seconds = seconds_to_stop([&](const std::stop_token& stop) {
      const auto got = client.perform({.url = url}, {}, stop);
      CHECK((!got && got.error().code == ErrorCode::kInterrupted));
    });
    CHECK(seconds < 0.5);
  };
  SECTION("waiting for an answer") {
    ScriptedServer server([](const Asked&) { return Reply{"", Reply::kHang}; });
    check(server.url());
  }
  SECTION("waiting for more of a body") {
    ScriptedServer server([](const Asked&) {
      return Reply{"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nhello", Reply::kHang};
    });
    check(server.url());
  }
  SECTION("reading as fast as it can") {
    ScriptedServer server([](const Asked&) {
      return Reply{"HTTP/1.1 200 OK\r\n\r\n", Reply::kCut, std::string(1 << 16, 'x')};
    });
    check(server.url());
  }
  SECTION("connecting") {
    // Nobody accepts, and there is space for one connection: those after it are not answered.
    const int listener = socket(AF_INET, SOCK_STREAM, 0);
    sockaddr_in address{.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}};
    socklen_t size = sizeof address;
    auto* const name = reinterpret_cast<sockaddr*>(&address);
    REQUIRE(bind(listener, name, size) == 0);
    REQUIRE(getsockname(listener, name, &size) == 0);
    REQUIRE(listen(listener, 0) == 0);
    const int waiting = socket(AF_INET, SOCK_STREAM, 0);
    REQUIRE(connect(waiting, name, size) == 0);
    const std::string url = absl::StrCat("http://127.0.0.1:", ntohs(address.sin_port), "/");
    check(url);
    Client hasty({.connect_time = 100ms});
    CHECK(error_of(test::get_whole(hasty, {.url = url}, kEnough)).code == ErrorCode::kUnreachable);
    close(waiting);
    close(listener);
  }
  SECTION("not yet begun") {
    ScriptedServer server(hello);
    std::stop_source source;
    source.request_stop();
    const auto got = client.perform({.url = server.url()}, {}, source.get_token());
    CHECK((!got && got.error().code == ErrorCode::kInterrupted));
  }
}

TEST_CASE("a server without a word is left, a receiver that takes its time is waited for") {
  Client client({.stall_time = 200ms});
  ScriptedServer server([](const Asked& asked) {
    if (asked.target() == "/slow") return Reply{answer(std::string(100'000, 'x'))};
    return Reply{"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nhello", Reply::kHang};
  });
  const Error error = error_of(test::get_whole(client, {.url = server.url()}, kEnough));
  CHECK(error.code == ErrorCode::kUnreachable);
  CHECK(contains(error, "0.2 seconds"));
  std::uint64_t bytes = 0;
  int naps = 0;
  const Receiver slow{.on_answer = [](const Answer&) -> Status {
                        std::this_thread::sleep_for(300ms);
                        return {};
                      },
                      .on_body = [&](ByteView body) -> Status {
                        if (naps++ < 2) std::this_thread::sleep_for(300ms);
                        bytes += body.size();
                        return {};
                      }};
  CHECK(client.perform({.url = server.url("/slow")}, slow));
  CHECK(bytes == 100'000);
}

TEST_CASE("proxies come from the environment, and their passwords are in no message") {
  ScriptedServer proxy([](const Asked& asked) {
    if (asked.method() == "CONNECT") return Reply{answer("", "", "403 No"), Reply::kCut};
    return Reply{answer("by proxy")};
  });
  ScriptedServer origin(hello);
  const std::string address = absl::StrCat("http://user:hunter2@127.0.0.1:", proxy.port());
  const Variable for_http("http_proxy", address), for_https("https_proxy", address);
  const Request request{.url = "http://a.test/x", .headers = {{"Authorization", "secret"}}};
  Client client;
  CHECK(text(test::get_whole(client, request, kEnough)) == "by proxy");
  REQUIRE(proxy.asked().size() == 1);
  CHECK(proxy.asked()[0].target() == "http://a.test/x");
  CHECK(proxy.asked()[0].header("Proxy-Authorization") == "Basic dXNlcjpodW50ZXIy");

  SECTION("no_proxy") {
    const Variable none("no_proxy", "127.0.0.1");
    CHECK(text(test::get_whole(client, {.url = origin.url()}, kEnough)) == "hello");
    CHECK(proxy.asked().size() == 1);
  }
  SECTION("a tunnel: the origin's credentials are not for the proxy") {
    Request closed = request;
    closed.url = "https://a.test/x";
    const Error error = error_of(test::get_whole(client, closed, kEnough));
    CHECK(error.code == ErrorCode::kUnreachable);
    CHECK(contains(error, "403"));
    CHECK_FALSE(contains(error, "hunter2"));
    REQUIRE(proxy.asked().size() == 2);
    CHECK(proxy.asked()[1].target() == "a.test:443");
    CHECK_FALSE(proxy.asked()[1].has("Authorization"));
  }
  SECTION("one that makes no sense") {
    const Variable wrong("http_proxy", "nonsense://user:hunter2@127.0.0.1:1");
    const Error error = error_of(test::get_whole(client, request, kEnough));
    CHECK_FALSE(contains(error, "hunter2"));
    CHECK(contains(error, "proxy"));
    CHECK(error.cause == Cause::kProxy);
  }
}

TEST_CASE("a refused connection has that cause, whatever words its URL has") {
  const std::string url = ScriptedServer(hello).url() + "/kube-proxy/Resolving";
  CHECK(error_of(test::get_whole(Client(), {.url = url}, kEnough)).cause ==
        Cause::kConnectionRefused);
}
