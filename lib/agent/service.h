// Service: answers one op of the agent's socket protocol; see Control::serve().
#pragma once

#include <functional>
#include <memory>

#include "agent/requester.h"
#include "base/json_fields.h"

namespace p2p::agent {

// Sends one event to the client. An Error, or an object whose "event" is "done" or missing, ends
// the response. Call it on the loop's thread; it does nothing once the client is gone.
using Tell = std::function<void(Result<nlohmann::json> event)>;

// The state of one request. It is destroyed after the client is gone, never within a Tell.
class Session {
 public:
  virtual ~Session() = default;
  // A further line from the client. An error, or a JSON exception, ends the response.
  virtual Status on_message(const nlohmann::json& /*message*/) {
    return usage_error("only one request per connection is allowed");
  }
};

// A session with a long response. It must wait for a slow client, which would otherwise be cut off.
struct PacedSession : Session {
  std::function<bool()> is_client_behind = [] { return false; };
};

// A session that only keeps `work` alive.
inline std::unique_ptr<Session> session_of(std::shared_ptr<void> work) {
  struct Owner : Session {
    std::shared_ptr<void> work;
  };
  auto owner = std::make_unique<Owner>();
  owner->work = std::move(work);
  return owner;
}

// The session of a request, which may be null, or the error that ends the request.
struct Started {
  template <typename Kind>
  Started(std::unique_ptr<Kind> own) : session(std::move(own)) {}
  Started(std::nullptr_t) {}
  Started(Status ended) : status(std::move(ended)) {}
  Started(Error why) : status(std::move(why)) {}
  std::unique_ptr<Session> session;
  Status status;
};

// A JSON exception is reported to the client as a malformed request.
using Service = std::function<Started(const nlohmann::json& request, Tell tell)>;

// A Service whose `start(request, tell)` takes the struct of agent/requests.h. Its member `user`,
// if it has one, says who has sent it.
template <typename Request>
Service typed_service(auto start) {
  return [start](const nlohmann::json& json, Tell tell) -> Started {
    P2P_ASSIGN(auto request, decode_json<Request>(json));
    if constexpr (requires { request.user; }) request.user = requester_of(json);
    return start(request, std::move(tell));
  };
}

inline nlohmann::json event_of(const char* name, nlohmann::json body = nlohmann::json::object()) {
  body["event"] = name;
  return body;
}

inline std::string name_of_event(const nlohmann::json& event) {
  return event.value("event", "done");
}

}  // namespace p2p::agent
