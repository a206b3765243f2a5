// HttpConnections: how many connections an evhttp has, and for how long each may do what. evhttp
// itself bounds neither: it waits anew after every byte, and does not look at a client that it
// sends to.
#pragma once

#include <cstddef>
#include <memory>

#include "absl/container/flat_hash_map.h"
#include "http/server.h"

struct bufferevent;
struct event;
struct event_base;
struct evconnlistener;
struct evhttp;
struct evhttp_connection;

namespace p2p::http {

// Times are held to within this.
inline constexpr Duration kHttpSweepInterval = std::chrono::milliseconds(200);

// Input of one connection that evhttp has not parsed: pipelined requests, or the size line of a
// chunked body. evhttp limits neither. The connection is closed above this and the longest body.
inline constexpr std::size_t kMaxHttpInputBytes = std::size_t{256} * 1024;

// On the thread of the base alone. To be destroyed after the evhttp, before the base.
class HttpConnections {
 public:
  HttpConnections(event_base* base, evhttp* http, const HttpLimits& limits);
  ~HttpConnections();
  HttpConnections(const HttpConnections&) = delete;

  void set_listener(evconnlistener* listener) { listener_ = listener; }
  // Whether the limit is reached and clients wait in the listen backlog.
  bool has_queue() const;

  // From when its request is whole until it is answered.
  void begin_request(evhttp_connection* connection);
  void end_request(evhttp_connection* connection);
  // At once: nothing more is sent. Not within a callback of the connection.
  void cut(evhttp_connection* connection);

 private:
  struct Watched;

  bufferevent* make();
  void make_room(Duration least_idle);
  void resume_accepting();
  Watched* find(evhttp_connection* connection);
  static bool is_over(const Watched& watched);
  bool is_late(const Watched& watched, Time now) const;
  void cut(Watched& watched);
  void forget_those_over();
  void sweep();

  event_base* base_;
  const HttpLimits& limits_;
  event* sweep_event_;
  evconnlistener* listener_ = nullptr;
  bool is_full_ = false;  // the listener is disabled
  absl::flat_hash_map<bufferevent*, std::unique_ptr<Watched>> watched_;
};

}  // namespace p2p::http
