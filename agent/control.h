// Control: the agent's Unix socket. Whoever may open it may request anything. A second Control,
// with a few ops only, serves the grant port (agent/grant_service.h).
//
// A connection carries one request, a JSON object on one line whose "op" names a service. The
// response is a series of objects with an "event", of which "done" or "error" is the last. An error
// has "exit_code" (base/exit_code.h), "message" and, since 0.3.0, "cause", which may be empty. A
// change is on disk when "done" or "ready" is sent.
//
//   op                 events
//   fetch              supply: token          with "older"; the command opens the channel "supply"
//                      open: token, id, swarm     with "tell_open"; it may open the channel "read"
//                      progress, and waiting with "tell_waiting", as in `fetch --json`
//                      ready: id, name, bytes, data, manifest     `data` is empty for a partial
//                      entry The connection is the handle. A detached fetch ends with "done"
//                      instead.
//                      pong, for each further line {"ping": true}
//                      With "compare", the supply channel carries two greetings instead: the
//                      agent's ObjectList, and the bitfield of the objects that the target has.
//   read, supply       none: the connection becomes a read channel (agent/read_channel.h)
//   seed               progress: bytes_hashed, or refused; done: link, notes, in_store
//                      With "transient": "seeding" in place of "done"; the connection is the handle
//                      uploads: fetchers, sent_bytes, and gone, complete; with "tell_uploads"
//   status             done. If "brief" is the agent's own_requests_tag(), the response repeats it,
//                      and leaves out the requests and the totals of all contents.
//   list, find, link, pin, unpin, rm, gc, verify      done
//
// Other parts add ops of their own. Unknown keys are ignored, so agent/requests.h lists the known
// ones, and a command checks them first.
#pragma once

#include <filesystem>
#include <functional>
#include <map>
#include <memory>
#include <string>

#include "agent/service.h"
#include "net/lifetime.h"
#include "net/line_server.h"

namespace p2p::agent {

inline constexpr Duration kProgressEventInterval = std::chrono::milliseconds(200);

class Control {
 public:
  explicit Control(net::Loop& loop) : loop_(loop) {}
  // Ends all sessions.
  ~Control();

  Status listen(const std::filesystem::path& path);
  Status listen(const Endpoint& where, net::LineLimits limits);
  // After listening on TCP.
  const Endpoint& local() const { return server_->local(); }
  // Serves the plain end of an encrypted connection. Its request gets the keys "client" and
  // "encrypted", which a client cannot set.
  void adopt(Fd socket, std::string from);
  void serve(const std::string& op, Service service) { services_[op] = std::move(service); }
  // The connections of this op are handed over, as blocking sockets.
  using Channel = std::function<void(const nlohmann::json& request, Fd socket)>;
  void serve_channel(const std::string& op, Channel channel) { channels_[op] = std::move(channel); }

 private:
  net::LineHandlers handlers();
  Status on_line(net::LineClientId id, std::string_view line);
  void send(net::LineClientId id, Result<nlohmann::json> event);

  net::Loop& loop_;
  std::map<std::string, Service> services_;
  std::map<std::string, Channel> channels_;
  std::map<net::LineClientId, std::unique_ptr<Session>> sessions_;
  std::map<net::LineClientId, std::string> adopted_;
  std::unique_ptr<net::LineServer> server_;
  net::Lifetime lifetime_;
};

}  // namespace p2p::agent
