#include "copy/host/route.h"

#include <utility>

#include "agent/socket_path.h"
#include "engine/network.h"
#include "net/jobs.h"
#include "net/log.h"
#include "net/sockets/encrypted_stream.h"
#include "net/sockets/plain_tcp.h"
#include "node/node.h"
#include "os/resources.h"
#include "os/state_file.h"

namespace p2p::copy {
namespace {

std::optional<Endpoint> first_reached(const Link& link) {
  for (const HostPort& seeder : link.seeders)
    if (reaches_seeder(seeder, *link.secret))
      return Endpoint{*IpAddress::parse(seeder.host), seeder.port};
  return std::nullopt;
}

}  // namespace

bool reaches_seeder(const HostPort& seeder, const Secret& secret) {
  const auto address = IpAddress::parse(seeder.host);
  const Fd socket = address ? net::connect_tcp({*address, seeder.port}, kReachTimeout) : Fd();
  return socket && net::shake_hands(socket, Handshake::Role::kInitiator, {secret}, kReachTimeout);
}

// The tunnels of hosts must lead to the agent, which may be in a container with its own network. So
// the first seed is reported only once this process has reached it.
class CopyRoute::AgentSeed : public engine::SeedHandle {
 public:
  AgentSeed(CopyRoute& route, engine::SeedRequest request, engine::SeedEvents events)
      : route_(route),
        on_seeded_(std::exchange(events.on_seeded, std::bind_front(&AgentSeed::check, this))),
        inner_(route.agent_->seed(std::move(request), std::move(events))) {}

  engine::Uploads uploads() const override { return inner_->uploads(); }

 private:
  void check(const Result<engine::Seeded>& seeded) {
    if (!seeded || route_.has_reached_agent_) return report(seeded);
    net::run_job(
        route_.loop_, std::bind_front(first_reached, seeded->link),
        lifetime_.guard([this, seeded](const std::optional<Endpoint>& seeder) {
          if (!seeder)
            return report(unreachable_error("this login cannot reach its port").on(Side::kAgent));
          route_.has_reached_agent_ = true;
          route_.handlers_.on_seeder(*seeder);
          report(seeded);
        }));
  }

  void report(const Result<engine::Seeded>& seeded) {
    if (seeded || route_.leave_agent_after(seeded.error())) std::function{on_seeded_}(seeded);
  }

  CopyRoute& route_;
  const std::function<void(const Result<engine::Seeded>&)> on_seeded_;
  const std::unique_ptr<engine::SeedHandle> inner_;
  net::Lifetime lifetime_;
};

// Blocks.
CopyRoute::Search CopyRoute::search(const std::string& socket) {
  if (socket.starts_with(client::kGrantPortScheme)) return {std::nullopt};
  const auto path = socket.empty() ? agent::find_socket() : std::filesystem::path(socket);
  if (const auto forbidden = agent::forbidden_socket(socket);
      forbidden && (!path || !socket.empty()))
    return refused_error("this login may not use it; ", agent::group_advice(*forbidden));
  if (!path || !may_exist(*path)) return {std::nullopt};

  P2P_ASSIGN(client::Client client, client::Client::at(*path));
  P2P_ASSIGN(auto details, client::decode_response<agent::StatusDetails>(client.full_status()));
  return {FoundAgent{std::move(client), std::move(details)}};
}

void CopyRoute::find_agent(const std::string& socket, std::function<void()> done) {
  on_searched_ = std::move(done);
  search_timer_.arm(net::Loop::now() + kAgentSearchTimeout);
  const auto report = inbox_.sender<Search>(std::bind_front(&CopyRoute::on_searched, this));
  search_thread_.post([report, socket] { report(search(socket)); }, [] {});
}

void CopyRoute::on_searched(const Search& found) {
  if (!on_searched_) return;
  search_timer_.arm(kNever);
  if (found)
    found_ = *found;
  else
    handlers_.on_left_agent(client::as_agent_failure(found.error()));

  if (found_) agent_limits_ = found_->details.rate_limits;
  std::exchange(on_searched_, nullptr)();
}

Status CopyRoute::start(engine::NetworkConfig network, std::uint16_t port) {
  network_ = std::move(network);
  port_ = port;
  if (!found_) return start_own(port);
  agent_.emplace(loop_, found_->client, network_.limits.up);
  return {};
}

Status CopyRoute::start_own(std::uint16_t port) {
  network_.listen = Endpoint{node::default_listen_endpoint().address, port};
  network_.expects_changes = true;
  network_.threads = pool_sizes().workers;
  auto local = std::make_unique<engine::LocalEngine>(loop_, engine::EngineConfig{network_});
  if (Status started = local->start(); !started) {
    if (port == 0) return started;
    net::log_warn(started.error().message + "; using another port, which hosts may not reach");
    return start_own(0);
  }

  own_ = std::move(local);
  if (network_.answers_announces)
    handlers_.on_seeder({*IpAddress::parse("127.0.0.1"), own_->network().local().port});
  return {};
}

bool CopyRoute::leave_agent_after(const Error& why) {
  if (why.side != Side::kAgent || own_) return true;

  // An agent is only once in a swarm, so a target on the source's host must do without it.
  if (why.cause == Cause::kInUse) {
    net::BandwidthLimits& limits = network_.limits;
    limits = net::strictest(limits, agent_limits_);
    // The agent uses up the host's upload limits. Peers would take a still slower host for dead.
    if (limits.up != 0 || limits.peer_up != 0) limits.up = net::kLeastBytesPerSecond;
  } else {
    agent_limits_ = {};
    handlers_.on_left_agent(why);
  }
  const Status started = start_own(port_);
  if (!started) handlers_.on_failed(started.error());
  return started.has_value();
}

Endpoint CopyRoute::listening(const IpAddress& address) const {
  if (own_) return {address, own_->network().local().port};

  std::optional<Endpoint> best;
  for (const HostPort& each : found_->details.addresses) {
    const Endpoint endpoint{IpAddress::parse(each.host).value_or(address), each.port};
    if (!best || endpoint.address == address) best = endpoint;
  }
  return best.value_or(Endpoint{address, 0});
}

void CopyRoute::advertise(const Endpoint& address) {
  if (agent_) agent_->advertise({address.address.to_string(), address.port});
}

std::unique_ptr<engine::Handle> CopyRoute::attempt(engine::Request request,
                                                   engine::AttemptNotes notes,
                                                   engine::Events events) {
  if (own_) return own_->attempt(std::move(request), std::move(notes), std::move(events));
  events.on_failed = [this, next = events.on_failed](const Error& why) {
    if (leave_agent_after(why)) next(why);
  };
  return agent_->attempt(std::move(request), std::move(notes), std::move(events));
}

std::unique_ptr<engine::SeedHandle> CopyRoute::seed(engine::SeedRequest request,
                                                    engine::SeedEvents events) {
  if (own_) return own_->seed(std::move(request), std::move(events));
  return std::make_unique<AgentSeed>(*this, std::move(request), std::move(events));
}

}  // namespace p2p::copy
