// CircuitBreaker: tells a slow registry or hub from one that is down. It has no I/O and no clock.
//
// If a request gets no response for kPingDelay, a ping goes out beside it. Any response but a slow
// 5xx shows that the server is alive, and the request then waits as a direct one would. Without
// any, the server is silent: pings go on until it responds, and meanwhile requests fail quickly.
//
//   1. begin() makes the Attempt of a request. If its deadline has passed, call on_silence().
//   2. Until the response, take the step of next() when it is due. Any on_...() call, even for
//      another request, may change that step.
//   3. Report the end of each request and ping by on_response(), on_server_error() or on_error().
#pragma once

#include <optional>

#include "base/result.h"
#include "base/time.h"

namespace p2p::images {

inline constexpr Duration kPingDelay = std::chrono::milliseconds(1500);
// A server that accepts no connection in this time is down. TCP has sent its third SYN by then.
inline constexpr Duration kConnectTime = std::chrono::milliseconds(3200);
// A server without any response for this long is silent.
inline constexpr Duration kSilenceTime = std::chrono::milliseconds(3500);
// For the storage that a server redirects to, if the client can be sent there instead.
inline constexpr Duration kStorageTime = std::chrono::milliseconds(1200);
// Replaces the two times above once the fault is known.
inline constexpr Duration kKnownFaultTime = std::chrono::milliseconds(400);
// A server that was down may be back, so it gets this long before each remembered response.
inline constexpr Duration kLastChanceTime = std::chrono::milliseconds(600);
// While a server is silent, requests try it once in this time, so that a pull waits only once.
inline constexpr Duration kTrialInterval = std::chrono::seconds(3);

// How long a request waits for a server that does not respond at all.
enum class Wait {
  kUntilSilent,  // the client has another way to the server
  kUntilDown,    // the mirror has a remembered response
  kFull,         // until the request times out
};

enum class Fault {
  kNone,
  kSilent,  // no response so far, but the server may only be slow
  kDown,
  kOverdue,  // the server responds, but not to this request; see Attempt::due
  kOther,    // the server is up, or the fault is on this host
};

class CircuitBreaker {
 public:
  struct Attempt {
    Time began;
    Time deadline = kNever;  // while nothing shows that the server is alive
    // A front end may respond while its backend hangs. Reset it after kCheckForCopy.
    Time due = kNever;
    Time ping_at = kNever;        // reset it after kPing
    bool limits_connect = false;  // to kConnectTime
    // Set this once the server has redirected the request to its storage.
    std::optional<Time> at_storage_since = std::nullopt;
    std::optional<Duration> storage_time = std::nullopt;  // only if the client can go there itself
  };

  enum class Action {
    kGiveUp,         // call on_silence()
    kGiveUpStorage,  // call on_storage_silence()
    kCheckForCopy,   // call on_overdue(), and give up if the cluster has a copy
    kPing,
  };
  struct Step {
    Action action;
    Time at;  // may be kNever
  };

  // A server that is silent for `down_time` is down.
  explicit CircuitBreaker(Duration down_time) : down_time_(down_time) {}

  Attempt begin(Wait wait, Time due, bool may_redirect, Time now);
  Step next(const Attempt& attempt, Time now) const;

  void on_response(Time began, Time now);
  void on_server_error(Time began, Time now);
  Fault on_error(const Error& error, Time began, Time now);
  Fault on_silence(Time began, Time now);
  void on_storage_silence(Time now);
  void on_overdue() { is_hanging_ = true; }
  void on_recovered() { is_hanging_ = false; }

  bool is_silent() const { return silence_.has_value(); }
  // A request was overdue, so a ping proves no recovery.
  bool is_hanging() const { return is_hanging_; }
  bool has_responded_since(Time began) const { return last_response_ >= began; }

 private:
  struct Silence {
    Time since;
    bool is_confirmed = false;  // a request has failed for good
  };

  Time deadline(Wait wait, Time now);

  const Duration down_time_;
  std::optional<Silence> silence_;
  bool is_hanging_ = false;
  Time last_response_ = Time::min(), trial_began_ = Time::min();
  Time slow_until_ = Time::min(), storage_down_until_ = Time::min();
};

}  // namespace p2p::images
