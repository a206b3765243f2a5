// Control: what the commands on an agent's host ask of it, over its Unix socket. One JSON object a
// line each way; the first line of a connection says what is wanted ("op"), the answers have an
// "event": any number of "progress", then one "done", "ready" or "error". Who may open the socket
// may ask for anything.
//
//   op       takes                                  answers with
//   fetch    link (or url, sha256), patience,       progress (the fields of `fetch --json`), then
//            pin, detach, tell_waiting              ready: id, name, bytes, data, manifest. What is
//                                                   at `data` stays while the connection is open.
//                                                   detach: done at once. tell_waiting: "waiting"
//                                                   too, while nothing comes in
//   seed     path, link, trackers, chunk_bytes,     progress (bytes_hashed), then done: link, notes
//            rehash, name                            (what the person should know)
//   list                                            done: contents
//   link     id                                     done: link
//   pin, unpin, rm    id                            done
//   gc                                              done: bytes removed
//   status                                          done: see status_json()
//   images, images_fetch                          by the mirror of registries: see serve()
//
// Keys that are not known are passed over: whatever is read here stands in agent/requests.h, so
// that a command can tell whether it would be.
//
// What was to be changed is on disk when "done" is said, and so is the pin of a fetch at its
// "ready". An error has "exit_code" (base/exit_code.h) and "message".
#pragma once

#include <map>
#include <memory>
#include <nlohmann/json.hpp>

#include "agent/agent.h"
#include "agent/service.h"
#include "net/line_server.h"

namespace p2p::agent {

class Control {
 public:
  // `exit_code_of`: as the command line has it.
  Control(net::Loop& loop, Agent& agent, std::function<int(ErrorCode)> exit_code_of);
  // Releases all orders.
  ~Control();

  Status listen(const std::filesystem::path& path);

  // Requests of this op are answered by `service`.
  void serve(const std::string& op, Service service) { services_[op] = std::move(service); }

 private:
  struct Client {
    std::shared_ptr<Session> work;  // of a Service
    std::optional<OrderId> order;
    bool busy = false;  // has asked for something
  };

  void on_line(net::LineClientId id, std::string_view line);
  void on_closed(net::LineClientId id);
  void fetch(net::LineClientId id, const nlohmann::json& request);
  void fetch_url(net::LineClientId id, const nlohmann::json& request);
  void begin_fetch(net::LineClientId id, const nlohmann::json& request, FetchOrder order);
  void seed(net::LineClientId id, const nlohmann::json& request);
  void end(net::LineClientId id, const Result<nlohmann::json>& outcome);
  void send(net::LineClientId id, const nlohmann::json& answer);
  Result<nlohmann::json> look(const std::string& op, const nlohmann::json& request);
  void change(net::LineClientId id, const std::string& op, const nlohmann::json& request);
  // For answers that come later: nothing is done where this is gone by then.
  template <typename Handler>
  auto if_alive(Handler handler) {
    return [alive = std::weak_ptr<bool>(alive_), handler = std::move(handler)](auto&& answer) {
      if (!alive.expired()) handler(answer);
    };
  }

  net::Loop& loop_;
  Agent& agent_;
  std::function<int(ErrorCode)> exit_code_of_;
  std::map<net::LineClientId, Client> clients_;
  std::map<std::string, Service> services_;
  std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
  std::unique_ptr<net::LineServer> server_;
};

// Of a fetch, as `fetch --json` prints it.
nlohmann::json progress_json(const net::FetchProgress& progress);
nlohmann::json wait_json(const net::FetchWait& wait);
// Of the agent, and of its contents.
nlohmann::json status_json(const Agent& agent);
nlohmann::json contents_json(const Agent& agent);

}  // namespace p2p::agent
