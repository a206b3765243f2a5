// Service: answers one op of the agent's socket protocol; see Control::serve().
#pragma once

#include <functional>
#include <memory>
#include <nlohmann/json_fwd.hpp>

#include "base/result.h"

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
    return Error{ErrorCode::kUsage, "only one request per connection is allowed"};
  }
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
  Started(Error why) : status(std::move(why)) {}
  std::unique_ptr<Session> session;
  Status status;
};

// A JSON exception is reported to the client as a malformed request.
using Service = std::function<Started(const nlohmann::json& request, Tell tell)>;

}  // namespace p2p::agent
