// AttemptDriver: a handle that repeats its request, by one route after another, for as long as
// next_attempt() has a fallback.
//
// The events are those of engine/engine.h. on_complete comes once. on_open comes again only if a
// request that does not read has got another content, as after a new listing. A caller that has no
// on_open keeps more fallbacks, since it cannot have begun its output.
#pragma once

#include "engine/attempts/next_attempt.h"
#include "engine/proxy_handle.h"

namespace p2p::engine {

class ReplayedReads;

// A download starts again this often after the loss of its agent or of another command's copy.
inline constexpr unsigned kMaxRepeats = 32;

// Called for each attempt. The engine must live until the next call, or as long as the handle. Null
// means that there is none yet, and the call is repeated.
using FindEngine = std::function<Result<Engine*>()>;

struct Routes {
  FindEngine agent = nullptr;                          // null without an agent
  FindEngine own = nullptr;                            // may be null if the agent is never bypassed
  Fallbacks fallbacks = {};                            // but for `lists_again`
  bool shares_disk = false, has_other_access = false;  // as in Attempt
  std::string proxy_advice = {};  // logged if the agent is bypassed since it cannot connect

  // Each of these may be null.
  // Succeeds once a download's lost agent is back.
  std::function<Status()> reconnect = nullptr;
  // For Fallbacks::frees_space: gives up one pin, or reports that none is left.
  std::function<void(const Error&, std::function<void(bool has_freed)>)> free_space = nullptr;
  // Rewords the final error.
  std::function<Error(Error, Route)> explain = nullptr;
};

class AttemptDriver final : public ProxyHandle {
 public:
  AttemptDriver(net::Loop& loop, Routes routes, Request request, Events events);
  ~AttemptDriver() override;

  Route route() const { return route_; }
  bool has_retried() const { return attempts_ > 1; }

  // With Reconnect::kHandle, reads wait for a lost engine for at most the request's timeout.
  std::shared_ptr<ByteSource> bytes() override;
  void interrupt() override;

 private:
  struct Loss {
    Error why;
    Time since;
    Time paused_until = Time::min();
  };

  bool is_durable() const { return routes_.fallbacks.reconnect == Reconnect::kHandle; }
  const UrlSource* pending_url() const;
  Route first_route() const;
  Time deadline_from(Time start) const;
  bool may_list_again() const;
  Attempt situation() const;
  Request next_request() const;
  AttemptNotes next_notes() const;

  void open();
  void on_open();
  void on_complete(FetchProgress done);
  void on_connected();
  void on_failed(const Error& why);
  void on_timer();

  void wait_for_agent(const Error& why);
  void wait_for_credentials(const Error& why);
  void free_space(const Error& why);
  void bypass_agent(const Error& why);
  void wait_for_origin(const Error& why);
  void change_route(Route route);
  void close() override;

  Routes routes_;
  const Time began_ = net::Loop::now();
  const std::uint64_t retry_key_;
  const std::shared_ptr<ReplayedReads> reads_;  // used only if it is durable

  Route route_ = first_route();
  std::optional<Route> opened_route_;
  Duration timeout_ = request_.timeout;  // on this route
  Progress progress_ = Progress::kNotOpen;
  std::optional<Loss> loss_;  // while it reconnects
  unsigned attempts_ = 0, relistings_ = 0, repeats_ = 0, origin_waits_ = 0;
  bool is_interrupted_ = false;

  std::unique_ptr<Handle> inner_;  // null between attempts
  net::Timer timer_{loop_, [this] { on_timer(); }};
  net::Lifetime freeing_;
};

}  // namespace p2p::engine
