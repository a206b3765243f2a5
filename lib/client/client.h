// Client: a command's end of the agent's socket protocol (agent/control.h).
#pragma once

#include <filesystem>
#include <functional>
#include <memory>
#include <nlohmann/json.hpp>
#include <optional>

#include "agent/responses.h"
#include "base/endpoint.h"
#include "base/result.h"
#include "content/link.h"
#include "net/sockets/line_client.h"

namespace p2p::client {

// Calls `body`, which reads an agent's response and returns a Status or Result. A JSON exception
// becomes its error, since an agent of another version may respond differently.
template <typename Body>
auto read_answers(Body&& body) -> decltype(body()) {
  try {
    return body();
  } catch (const nlohmann::json::exception& problem) {
    return malformed_error(
        std::string(
            "invalid response from the agent; check that it runs the same version of p2p: ") +
        problem.what());
  }
}

// The whole event, or one of its keys.
template <typename Response>
Result<Response> decode_response(const Result<nlohmann::json>& event, const char* key = nullptr) {
  if (!event) return event.error();
  return read_answers(
      [&] { return decode_json<Response>(key != nullptr ? event->at(key) : *event); });
}

// Gets each event of a response. An "error" event, a lost connection (kUnreachable) and a JSON
// exception thrown by this handler (kMalformed) arrive as an Error. Nothing follows an Error or the
// event "done". The handler may destroy the connection.
using OnEvent = std::function<void(const Result<nlohmann::json>&)>;

// One request in progress. Destroying it cancels the request.
class Connection {
 public:
  Connection(net::Loop& loop, Fd socket, OnEvent on_event);
  ~Connection();
  // A further message of the same request, for a Session.
  void send(const nlohmann::json& message);

 private:
  std::shared_ptr<bool> ended_ = std::make_shared<bool>(false);
  net::LineClient lines_;
};

Error agent_hangs();
Error agent_gone();
// For an error that the agent reports although the command was not interrupted. kInterrupted then
// means that the agent is stopping, and its exit code would say that a person has cancelled.
Error as_lost_agent(const Error& reported);

inline constexpr std::string_view kGrantPortScheme = "tcp://";

// Cheap to copy; holds no connection.
class Client {
 public:
  // Asks the agent at `socket` for its status, and exchanges suspect files
  // (storage/records/suspects.h) with it. Blocks. kUnreachable if none answers there, and
  // Cause::kUnsupported for one before version 0.9.0.
  static Result<Client> at(const std::filesystem::path& socket);

  // The same for an agent's grant port (agent/grant_service.h). Retries for `timeout`, or for ever
  // if that is 0, while the agent is down or stopping. Later connections are encrypted.
  static Result<Client> at_grant_port(const HostPort& where, const Link& grant, Duration timeout);

  // Asks once more at the same address, where another version may run by now. Blocks.
  Result<Client> reconnected() const;

  // The path; for a grant port its URL.
  const std::filesystem::path& socket() const { return socket_; }
  // A remote agent is not trusted, and its store is out of reach.
  bool is_remote() const { return remote_.has_value(); }
  // A blocking socket; or none, with errno set.
  Fd connect() const;
  const agent::AgentStatus& status() const { return *status_; }  // as of at()
  // With the StatusDetails, and exactly the keys of the agent's version.
  Result<nlohmann::json> full_status() const;
  // kUsage if the agent would ignore a key of the request, as a grant port or an older one does.
  Status understands(const nlohmann::json& request) const;

  // The caller checks understands() for the keys that matter. For `file`, see
  // Control::serve_with_file().
  Result<std::unique_ptr<Connection>> start(net::Loop& loop, const nlohmann::json& request,
                                            OnEvent on_event, const Fd& file = {}) const;
  // Checks understands(), and blocks until the event "done", which it returns. `on_event` gets the
  // events before that. kInterrupted after SIGINT or SIGTERM.
  using OnInterim = std::function<void(const nlohmann::json&, Connection&)>;
  Result<nlohmann::json> ask(const nlohmann::json& request, const OnInterim& on_event = {}) const;
  // The same, for the whole response, or for one of its keys.
  template <typename Response>
  Result<Response> ask_for(const nlohmann::json& request, const char* key = nullptr) const {
    return decode_response<Response>(ask(request), key);
  }

 private:
  static Result<Client> try_grant_port(const HostPort& where);
  Status read_status();
  Error too_old() const;
  Status exchange_suspects() const;

  std::filesystem::path socket_;
  std::optional<Endpoint> remote_;
  std::optional<Link> grant_;  // for a grant port, once its status is known
  std::shared_ptr<const agent::AgentStatus> status_;
};

}  // namespace p2p::client
