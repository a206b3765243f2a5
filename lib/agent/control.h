// Control: the agent's Unix socket. Whoever may open it may make any request, but sees only the
// contents that admit that user (agent/requester.h). A second Control, with a few ops only, serves
// the grant port (agent/grant_service.h).
//
// A connection carries one request, a JSON object on one line whose "op" names a service. The
// response is a series of objects with an "event", of which "done" or "error" is the last. An error
// has "exit_code" (base/exit_code.h), "message" and "cause", which may be empty. A
// change is on disk when "done" or "ready" is sent.
//
// agent/requests.h declares the requests, and the header of each service their events. Strings may
// hold any bytes (base/json.h).
#pragma once

#include <filesystem>
#include <functional>
#include <map>
#include <memory>
#include <string>

#include "agent/service.h"
#include "net/lifetime.h"
#include "net/sockets/line_server.h"

namespace p2p::agent {

inline constexpr Duration kProgressEventInterval = std::chrono::milliseconds(200);

class Control {
 public:
  explicit Control(net::Loop& loop) : loop_(loop) {}

  Status listen(const std::filesystem::path& path);
  Status listen(const Endpoint& where, net::LineLimits limits);
  // After listening on TCP.
  const Endpoint& local() const { return server_->local(); }
  // Serves the plain end of an encrypted connection. Its request gets the keys "client" and
  // "encrypted", which a client cannot set.
  void adopt(Fd socket, std::string from);
  void serve(const std::string& op, Service service) { services_[op] = std::move(service); }
  template <typename Request>
  void serve(auto start) {
    serve(Request::kOp, typed_service<Request>(std::move(start)));
  }
  // The connections of this op are handed over, as blocking sockets.
  using Channel = std::function<void(const nlohmann::json& request, Fd socket)>;
  void serve_channel(const std::string& op, Channel channel) { channels_[op] = std::move(channel); }
  // A request of this op first gets an empty greeting (agent/read_channel.h), and the client then
  // sends one byte with a descriptor. So the agent needs no access to the client's folders.
  using FileService = std::function<Service(const std::shared_ptr<const Fd>& file)>;
  void serve_with_file(const std::string& op, const FileService& service);

 private:
  net::LineHandlers handlers();
  Status on_line(net::LineClientId id, std::string_view line);
  Status start(net::LineClientId id, const Service& service, const nlohmann::json& request);
  void send(net::LineClientId id, Result<nlohmann::json> event);

  net::Loop& loop_;
  std::map<std::string, Service> services_;
  std::map<std::string, Channel> channels_;
  std::map<net::LineClientId, std::unique_ptr<Session>> sessions_;
  std::map<net::LineClientId, std::string> adopted_;
  std::unique_ptr<net::LineServer> server_;
  bool is_local_ = false;   // it listens on a Unix socket
  net::Lifetime lifetime_;  // ends before the sessions
};

}  // namespace p2p::agent
