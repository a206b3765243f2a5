#include <sys/wait.h>
#include <unistd.h>

#include <catch2/catch.hpp>
#include <cstdlib>

#include "base/optional_library.h"
#include "origin/client.h"
#include "origin/trust_store.h"
#include "tests/origin/certificate.h"
#include "tests/origin/scripted_server.h"
#include "tests/origin/whole_response.h"

using namespace p2p;
using namespace p2p::origin;
using p2p::test::answer;
using p2p::test::Asked;
using p2p::test::Certificate;
using p2p::test::redirect;
using p2p::test::Reply;
using p2p::test::ScriptedServer;

namespace {

constexpr std::size_t kEnough = 1 << 20;

ErrorCode code_of(const Result<test::WholeResponse>& got) {
  REQUIRE_FALSE(got);
  UNSCOPED_INFO(got.error().message);
  return got.error().code;
}

}  // namespace

TEST_CASE("TLS: a server is read from only if its certificate is trusted") {
  const Certificate certificate;
  ScriptedServer server([](const Asked&) { return Reply{answer("hello")}; }, certificate.context());
  Client trusting({.ca_file = certificate.file()});
  for (int i = 0; i < 3; ++i) {
    const auto got = test::get_whole(trusting, {.url = server.url()}, kEnough);
    INFO((got ? "" : got.error().message));
    REQUIRE(got);
    CHECK(text_of(got->body) == "hello");
  }
  CHECK(server.connections() == 1);

  Client by_system;
  CHECK(code_of(test::get_whole(by_system, {.url = server.url()}, kEnough)) == ErrorCode::kRefused);
  const Certificate another;
  Client wrong({.ca_file = another.file()});
  CHECK(code_of(test::get_whole(wrong, {.url = server.url()}, kEnough)) == ErrorCode::kRefused);
  Client missing({.ca_file = certificate.file().string() + ".none"});
  CHECK(code_of(test::get_whole(missing, {.url = server.url()}, kEnough)) == ErrorCode::kUsage);
  REQUIRE(setenv("SSL_CERT_FILE", std::string(certificate.file()).c_str(), 1) == 0);
  Client by_environment;
  unsetenv("SSL_CERT_FILE");
  CHECK(test::get_whole(by_environment, {.url = server.url()}, kEnough));
  // The certificate is for an address, not for a name.
  std::string by_name = server.url();
  by_name.replace(by_name.find("127.0.0.1"), 9, "localhost");
  CHECK(code_of(test::get_whole(trusting, {.url = by_name}, kEnough)) == ErrorCode::kRefused);
  CHECK(server.asked().size() == 4);
}

TEST_CASE("TLS: clients share parsed certificates only while their file is unchanged") {
  const Certificate first, second;
  const auto hello = [](const Asked&) { return Reply{answer("hello")}; };
  ScriptedServer one(hello, first.context()), other(hello, second.context());
  const auto trusts = [&](const ScriptedServer& server) {
    Client client({.ca_file = first.file()});
    return test::get_whole(client, {.url = server.url()}, kEnough).has_value();
  };
  for (int i = 0; i < 2; ++i) CHECK((trusts(one) && !trusts(other)));
  std::filesystem::rename(second.file(), first.file());
  for (int i = 0; i < 2; ++i) CHECK((!trusts(one) && trusts(other)));
}

TEST_CASE("TLS: a parsed store is shared once it has verified a server, up to a limit") {
  const SystemOpenSsl fake{[](void*) { return 1; }, [](void*) {}, nullptr, nullptr};
  static int context = 0;
  for (std::size_t i = 0; i <= kMaxTrustStores; ++i) {
    TrustStore store(fake);
    CHECK_FALSE(store.begin(std::to_string(i)));
    store.on_connection(&context);
    CHECK_FALSE(TrustStore(fake).begin(std::to_string(i)));
    store.on_verified();
    CHECK(TrustStore(fake).begin("0") == (i < kMaxTrustStores));
  }
}

TEST_CASE("TLS: redirects lead to it, and never away from it") {
  const Certificate certificate;
  std::string target;
  ScriptedServer open([&](const Asked&) { return redirect(target); });
  ScriptedServer closed(
      [&](const Asked& asked) {
        return asked.target() == "/away" ? redirect(open.url("/x")) : Reply{answer("hello")};
      },
      certificate.context());
  Client client({.ca_file = certificate.file()});
  const Headers secret = {{"Authorization", "secret"}};

  target = closed.url("/file");
  const auto got = test::get_whole(client, {.url = open.url(), .headers = secret}, kEnough);
  REQUIRE(got);
  CHECK(text_of(got->body) == "hello");
  CHECK_FALSE(closed.asked().back().has("Authorization"));

  CHECK(code_of(test::get_whole(client, {.url = closed.url("/away"), .headers = secret},
                                kEnough)) == ErrorCode::kRefused);
  CHECK(open.asked().size() == 1);
  target = closed.url("/away");
  CHECK(code_of(test::get_whole(client, {.url = open.url()}, kEnough)) == ErrorCode::kRefused);
  CHECK(open.asked().size() == 2);
}

TEST_CASE("TLS: a server without it breaks the connection, and is no danger") {
  ScriptedServer open([](const Asked&) { return Reply{answer("hello")}; });
  Client client({.connect_time = std::chrono::milliseconds(300)});
  std::string url = open.url();
  url.insert(4, "s");
  CHECK(code_of(test::get_whole(client, {.url = url}, kEnough)) == ErrorCode::kUnreachable);
}

TEST_CASE("TLS: libcurl's OpenSSL stays usable for threads that outlive main()") {
  const pid_t child = fork();
  REQUIRE(child >= 0);
  if (child == 0) {
    // Handlers run in reverse order, so this one follows any that OpenSSL registers.
    std::atexit([] {
      int (*init)(std::uint64_t, const void*) = nullptr;
      init = OptionalLibrary({"libcurl.so.4"}).find<decltype(init)>("OPENSSL_init_crypto");
      _exit(init != nullptr && init(0, nullptr) == 1 ? 0 : 1);
    });
    (void)test::get_whole(Client(), {.url = "no URL"}, kEnough);  // loads libcurl
    std::exit(2);
  }
  int status = -1;
  REQUIRE(waitpid(child, &status, 0) == child);
  CHECK(status == 0);
}
