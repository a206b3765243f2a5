#include "agent/control.h"

#include <nlohmann/json.hpp>

#include "agent/read_channel.h"
#include "agent/requests.h"
#include "base/exit_code.h"
#include "base/json.h"
#include "base/redact.h"
#include "net/jobs.h"
#include "net/sockets/line_client.h"

namespace p2p::agent {
namespace {

Status read_request(const std::function<Status()>& body) {
  try {
    return body();
  } catch (const nlohmann::json::exception& problem) {
    return malformed_error("invalid request for this version of p2p: ", problem.what());
  }
}

}  // namespace

net::LineHandlers Control::handlers() {
  net::LineHandlers handlers;
  handlers.on_line = [this](net::LineClientId id, std::string_view line) {
    if (const Status taken = on_line(id, line); !taken) send(id, taken.error());
  };
  // Posted, since the session itself may have closed the connection.
  handlers.on_closed = [this](net::LineClientId id) {
    loop_.post(lifetime_.guard([this, id] {
      sessions_.erase(id);
      adopted_.erase(id);
    }));
  };
  return handlers;
}

Status Control::listen(const std::filesystem::path& path) {
  P2P_ASSIGN(server_, net::LineServer::listen(loop_, path, handlers()));
  is_local_ = true;
  return {};
}

Status Control::listen(const Endpoint& where, net::LineLimits limits) {
  P2P_ASSIGN(server_, net::LineServer::listen(loop_, where, limits, handlers()));
  return {};
}

void Control::adopt(Fd socket, std::string from) {
  if (const auto id = server_->adopt(std::move(socket))) adopted_[*id] = std::move(from);
}

Status Control::on_line(net::LineClientId id, std::string_view line) {
  if (is_nested_too_deeply(line))
    return Error{ErrorCode::kMalformed, "the request is nested too deeply"};
  return read_request([&]() -> Status {
    nlohmann::json request = parse_exact(line);
    clamp_fractions(request);
    if (const auto open = sessions_.find(id); open != sessions_.end())
      return open->second->on_message(request);
    const std::string op = request.at("op");
    P2P_TRY(check_command_version(request));
    // On the grant port, the grant alone decides.
    P2P_ASSIGN(const engine::Requester user,
               is_local_ ? requester_at(server_->descriptor(id)) : engine::Requester());
    set_requester(request, user);
    request.erase("encrypted");
    if (adopted_.contains(id))
      request.update({{"encrypted", true}, {"client", adopted_.at(id)}});
    else if (const std::string address = server_->address_of(id); !address.empty())
      request["client"] = address;
    if (const auto channel = channels_.find(op); channel != channels_.end()) {
      if (Fd socket = server_->take(id)) channel->second(request, std::move(socket));
      return {};
    }
    const auto service = services_.find(op);
    if (service == services_.end())
      return Error{ErrorCode::kUsage, "the agent does not support the request '" + op + "'",
                   Cause::kUnsupported};
    // The last places are for short requests, and for the channels of the commands that run.
    if (server_->is_nearly_full() && request.value("tell_queued", false)) {
      send(id, event_of("queued"));
      server_->close(id);
      return {};
    }
    return start(id, service->second, request);
  });
}

Status Control::start(net::LineClientId id, const Service& service, const nlohmann::json& request) {
  auto [session, status] = service(
      request,
      lifetime_.guard([this, id](Result<nlohmann::json> event) { send(id, std::move(event)); }));
  if (auto* const paced = dynamic_cast<PacedSession*>(session.get()))
    paced->is_client_behind = [this, id] { return server_->has_unsent(id); };
  sessions_[id] = session ? std::move(session) : std::make_unique<Session>();
  return status;
}

void Control::serve_with_file(const std::string& op, const FileService& service) {
  serve_channel(op, [this, service](const nlohmann::json& request, Fd taken) {
    const auto socket = std::make_shared<Fd>(std::move(taken));
    const auto on_file = [this, service, request, socket](Fd file) {
      const auto id = file ? server_->adopt(std::move(*socket)) : std::nullopt;
      if (!id) return;
      const Status started = read_request([&] {
        return start(*id, service(std::make_shared<const Fd>(std::move(file))), request);
      });
      if (!started) send(*id, started.error());
    };
    net::run_job(
        loop_, [socket] { return receive_file(*socket); }, lifetime_.guard(on_file));
  });
}

void Control::send(net::LineClientId id, Result<nlohmann::json> event) {
  const bool is_error = !event;
  nlohmann::json line =
      event ? *std::move(event)
            : nlohmann::json{{"event", "error"},
                             {"exit_code", static_cast<int>(exit_code_of(event.error().code))},
                             {"cause", cause_name(event.error().cause)},
                             {"side", side_name(event.error().side)},
                             {"message", redact_secrets(event.error().message)}};
  line.emplace("event", "done");
  server_->send(id, dump_exact(line));
  if (is_error || line.at("event") == "done") server_->close(id);
}

}  // namespace p2p::agent
