// A client of a grant does not trust its agent. Each test plays an agent that may lie.
#include <catch2/catch.hpp>
#include <thread>

#include "agent/control.h"
#include "agent/fetch_json.h"
#include "agent/grant_service.h"
#include "agent/read_channel.h"
#include "client/agent_engine.h"
#include "crypto/digest.h"
#include "net/sockets/encrypted_stream.h"
#include "storage/scan/scan.h"
#include "tests/support/file_tree.h"
#include "tests/support/run_until.h"
#include "tests/support/temp_state.h"

namespace p2p::client {
namespace {

class TextSource : public ByteSource {
 public:
  explicit TextSource(std::string text) : text_(std::move(text)) {}
  void read(Read, std::uint64_t offset, std::size_t bytes, Done done) override {
    done(bytes_of(text_).subspan(offset, bytes));
  }
  void cancel(Read) override {}

 private:
  const std::string text_;
};

// Responds to every fetch with this manifest and this data.
class FakeGrantPort {
 public:
  FakeGrantPort(const Link& grant, Bytes manifest, const std::string& data) {
    control_.serve("status", [](const nlohmann::json&, const agent::Tell& tell) -> agent::Started {
      agent::Requests requests = agent::own_requests();
      requests["encrypt"];
      tell(nlohmann::json{{"understands", requests}});
      return nullptr;
    });
    control_.serve_channel("encrypt", [this, grant](const nlohmann::json&, Fd socket) {
      agent::send_greeting(socket, {});
      if (auto session = net::shake_hands(socket, Handshake::Role::kResponder, {*grant.secret},
                                          std::chrono::minutes(1)))
        control_.adopt(net::relay_encrypted(std::make_shared<const Fd>(std::move(socket)),
                                            *std::move(session)),
                       "pod");
    });
    control_.serve("fetch",
                   [id = grant.content, bytes = data.size()](
                       const nlohmann::json&, const agent::Tell& tell) -> agent::Started {
                     tell(agent::event_of("open", agent::FetchEvent{"token", id, SwarmId()}));
                     tell(agent::event_of("ready", agent::FetchReady{id, "model", bytes}));
                     return nullptr;
                   });
    control_.serve_channel(
        "read", [this, manifest = std::move(manifest), data](const nlohmann::json&, Fd socket) {
          reads_.emplace_back(std::move(socket), std::make_shared<TextSource>(data),
                              [manifest] { return manifest; });
        });

    REQUIRE(control_.listen(*Endpoint::parse("127.0.0.1:0"), agent::kGrantPortLimits).has_value());
    thread_ = std::jthread([this] { loop_.run(); });
  }
  ~FakeGrantPort() {
    loop_.post([this] { loop_.stop(); });
  }

  HostPort address() const { return {"127.0.0.1", control_.local().port}; }

 private:
  net::Loop loop_;
  agent::Control control_{loop_};
  std::list<agent::ReadServer> reads_;
  std::jthread thread_;
};

}  // namespace

TEST_CASE("the client of a grant verifies the agent's manifest and data") {
  const test::TempState state;
  const test::TempFolder folder;
  const auto manifest_of = [&](const std::string& text) {
    test::write_tree(folder.path() / text / "model", {{"weights", text}});
    return encode_manifest(*scan_path(folder.path() / text / "model", {}).value().manifest);
  };
  const Link grant{.content = content_id_of(manifest_of("right")), .secret = Secret::random()};
  const auto [listed, sent] = GENERATE(table<std::string, std::string>(
      {{"right", "right"}, {"right", "wrong"}, {"wrong", "wrong"}}));
  const FakeGrantPort port(grant, manifest_of(listed), sent);

  net::Loop loop;
  AgentEngine engine(loop, Client::at_grant_port(port.address(), grant, Duration(1)).value());
  const std::filesystem::path target = folder.path() / "got";
  engine::Request request{.source = engine::LinkSource{grant}, .target = engine::Target()};
  request.target->output = target;
  std::optional<Status> outcome;
  engine::Events events;
  events.on_complete = [&](const engine::FetchProgress&) { outcome = Status(); };
  events.on_failed = [&](const Error& why) { outcome = why; };
  const auto handle = engine.attempt(std::move(request), {}, std::move(events));
  test::run_loop_until(loop, [&] { return outcome.has_value(); });

  if (sent == "right") {
    CHECK(test::read_tree(target) == test::FileTree{{"weights", "right"}});
  } else {
    REQUIRE_FALSE(outcome->has_value());
    CHECK(outcome->error().code == ErrorCode::kCorrupt);
    CHECK_FALSE(std::filesystem::exists(target));
  }
}

}  // namespace p2p::client
