#include "agent/private_service.h"

#include <map>
#include <nlohmann/json.hpp>

#include "agent/command_target.h"
#include "agent/fetch_json.h"
#include "agent/read_channel.h"
#include "engine/network.h"
#include "engine/private_transfers.h"
#include "net/jobs.h"
#include "node/own_address.h"

namespace p2p::agent {
namespace {

class PrivateSession;

struct PrivateSessions {
  engine::LocalEngine& engine;
  engine::PrivateTransfers transfers{engine};
  // Those that wait for their channel. A token is random, and opens it once.
  std::map<std::string, PrivateSession*> by_token = {};
};

// Hosts of `cp` resolve no seeder's name, and may not reach an advertised address.
std::vector<HostPort> numeric_addresses(const engine::Network& network) {
  std::vector<HostPort> addresses;
  for (const Endpoint& each : node::own_endpoints(network.config().advertised, network.local()))
    add_addresses(addresses, {{each.address.to_string(), each.port}});
  add_addresses(addresses, node::own_addresses({}, network.local()));
  return addresses;
}

class PrivateSession : public Session {
 public:
  PrivateSession(std::shared_ptr<PrivateSessions> all, const PrivateTransferRequest& request,
                 Tell tell)
      : all_(std::move(all)),
        request_{request.link, request.owner, request.up_limit, request.advertised},
        manifest_bytes_(request.manifest_bytes),
        tell_(std::move(tell)) {
    all_->by_token.emplace(token_, this);
    tell_(event_of("target", FetchEvent{token_}));
  }
  ~PrivateSession() override {
    all_->by_token.erase(token_);
    target_->close(false);
  }

  Status on_message(const nlohmann::json& message) override {
    if (message.contains("ping")) {
      tell_(event_of("pong"));
      return {};
    }
    if (!message.contains("interrupt")) return Session::on_message(message);
    if (!transfer_) return interrupted_error("interrupted");
    transfer_->interrupt();
    return {};
  }

  void on_channel(Fd socket) {
    if (!send_greeting(socket, {}) || !target_->connect(std::move(socket)))
      return tell_(io_error(Cause::kOutOfResources, "it cannot share memory with this command")
                       .on(Side::kAgent));
    if (manifest_bytes_ == 0) return fetch();

    net::run_job(all_->engine.loop(), mount_of_command(request_.link.content),
                 net::Loop::Job::kOpen,
                 std::bind_front(&CommandTarget::open_source, target_, request_.link.content,
                                 manifest_bytes_),
                 lifetime_.guard([this](Result<net::ContentIo> content) {
                   content ? seed(*std::move(content)) : tell_(content.error().on(Side::kAgent));
                 }));
  }

 private:
  void fetch() {
    engine::Events events;
    events.on_progress = [this](const engine::FetchProgress& now) {
      tell_(event_of("progress", SocketProgress{now}));
    };
    events.on_complete = [this](const engine::FetchProgress& done) {
      tell_(event_of("ready", SocketProgress{done}));
    };
    events.on_failed = [tell = tell_](const Error& why) { tell(engine::with_side(why)); };
    keep(all_->transfers.fetch(request_, target_, std::move(events)));
  }

  void seed(net::ContentIo content) {
    keep(all_->transfers.seed(request_, std::move(content),
                              [tell = tell_] { tell(event_of("banned")); }));
    if (transfer_)
      tell_(event_of("ready", PrivateSeeding{numeric_addresses(all_->engine.network())}));
  }

  void keep(engine::PrivateTransfers::Opened opened) {
    if (!opened) return tell_(opened.error().on(Side::kAgent));
    transfer_ = *std::move(opened);
  }

  const std::shared_ptr<PrivateSessions> all_;
  const engine::PrivateRequest request_;
  const std::uint64_t manifest_bytes_;
  const Tell tell_;
  const std::string token_ = Secret::random().reveal();
  const std::shared_ptr<CommandTarget> target_ =
      std::make_shared<CommandTarget>(CommandTarget::Use::kPrivate);
  std::unique_ptr<engine::PrivateTransfer> transfer_;
  net::Lifetime lifetime_;
};

}  // namespace

void serve_private_transfers(Control& control, engine::LocalEngine& engine) {
  const std::shared_ptr<PrivateSessions> all(new PrivateSessions{engine});
  control.serve<PrivateTransferRequest>([all](const auto& request, Tell tell) {
    return std::make_unique<PrivateSession>(all, request, std::move(tell));
  });
  control.serve_channel(PrivateTargetRequest::kOp, [all](const nlohmann::json& request, Fd socket) {
    if (const auto found = all->by_token.extract(request.get<PrivateTargetRequest>().token))
      found.mapped()->on_channel(std::move(socket));
  });
}

}  // namespace p2p::agent
