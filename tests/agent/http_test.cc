#include "agent/http.h"

#include <catch2/catch.hpp>
#include <deque>

#include "net/log.h"
#include "tests/engine/hosts.h"
#include "tests/http/client.h"
#include "tests/support/temp_folder.h"

using namespace p2p;
using namespace p2p::agent;

namespace {

// An agent that looks for a content nobody has, and answers HTTP.
class Seeking {
 public:
  Seeking() : agent_(loop_, engine::test::agent_config(folder_ / "store")) {
    net::set_log_level(net::LogLevel::kError);
    REQUIRE(agent_.start().has_value());
    agent_.open({.source = link_, .detach = true}, {});
    auto started = Http::start(loop_, agent_, *Endpoint::parse("127.0.0.1:0"), {});
    REQUIRE(started.has_value());
    http_ = *std::move(started);
  }
  ~Seeking() {
    agent_.stop(Duration::zero(), [this] { loop_.stop(); });
    loop_.run();
  }
  Http& http() { return *http_; }
  void ask(test::HttpClient& client) const {
    client.send("GET /content/" + link_.content.hex() + " HTTP/1.1\r\nHost: localhost\r\n\r\n");
  }
  void run_until(const std::function<bool()>& done) { engine::test::run_until(loop_, done); }

 private:
  test::TempFolder folder_;
  const Link link_{ContentId{{1, 2, 3}}, {}, {}, Secret::random(), {}};
  net::Loop loop_;
  engine::LocalEngine agent_;
  std::unique_ptr<Http> http_;
};

}  // namespace

TEST_CASE("requests for what nobody has are kept only as long as their clients wait") {
  Seeking host;
  std::deque<test::HttpClient> clients;
  for (int i = 0; i < 20; ++i) host.ask(clients.emplace_back(host.http().local()));
  host.run_until([&] { return host.http().waiting() == 20; });
  clients.clear();
  // Each that comes sends away those that have gone.
  host.run_until([&] {
    if (host.http().waiting() <= 2) return true;
    clients.clear();
    host.ask(clients.emplace_back(host.http().local()));
    return false;
  });
}
