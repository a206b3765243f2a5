// LoginQueue: decides when `p2p cp` starts the shell of each participant. It has no I/O and no
// clock.
//
// Ten logins at once suit any sshd, and are always allowed. Each successful login allows one more,
// since most hosts have an sshd of their own. But several names may lead to one server, so a login
// that is dropped after that widening is retried with only ten at once. If it then succeeds, the
// load was the cause, and the queue stays narrow.
//
// Logins may wait for each other, as at a token that signs one at a time. So a login is not silent
// while those before it succeed.
//
// Call next() until it returns nothing, on each tick and after on_ready(). For each participant
// that it returns, call on_activity() whenever bytes move, and then on_ready() or on_failed().
#pragma once

#include <cstddef>
#include <map>
#include <optional>
#include <set>
#include <utility>

#include "base/time.h"

namespace p2p::copy {

// By default, sshd drops connections above this many handshakes.
inline constexpr std::size_t kHandshakesAtOnce = 10;
inline constexpr std::size_t kMaxHandshakesAtOnce = 128;  // silent ones included
// A shell that has been silent for this long lets another one start, unless the number is fixed.
inline constexpr Duration kHandshakeSlotTime = std::chrono::seconds(1);
// A retry waits so long for each extra login. One that takes longer may be stuck.
inline constexpr Duration kExtraLoginWait = std::chrono::seconds(3);
// Behind a jump host, which others use too, a dropped login is tried so often. The pause doubles.
inline constexpr int kLoginAttempts = 3;
inline constexpr Duration kLoginRetryPause = std::chrono::seconds(1);

struct LoginRules {
  std::optional<std::size_t> fixed_width = std::nullopt;
  int attempts = 1;
};

// How a shell has ended before p2p was ready in it.
enum class LoginFailure {
  kDropped,   // for an unknown reason, which may be the server's load
  kTimedOut,  // it is tried once more
  kFinal,     // such as a refused key: a retry might get the address banned
};

class LoginQueue {
 public:
  LoginQueue(std::size_t participants, LoginRules rules)
      : participants_(participants), rules_(rules) {}

  std::optional<std::size_t> next(Time now);
  void on_activity(std::size_t number, Time now);
  void on_ready(std::size_t number) { starting_.erase(number); }
  // Returns whether next() will return this participant again.
  bool on_failed(std::size_t number, LoginFailure failure, Time now);

  // When a login that began no later than this unfinished one has last succeeded, or Time().
  Time last_advance(std::size_t number) const;
  // The participants below this number have been started at least once.
  std::size_t started() const { return started_; }

 private:
  struct Start {
    Time began, heard;
    bool is_extra;  // beyond kHandshakesAtOnce
    bool has_logged_in = false;
    Time advanced = {};
  };
  enum class Width { kUnused, kWidened, kNarrowedForGood };

  std::optional<std::size_t> take_retry(Time now);

  const std::size_t participants_;
  const LoginRules rules_;
  std::size_t started_ = 0;
  std::map<std::size_t, Start> starting_;
  std::set<std::pair<Time, std::size_t>> retries_;
  std::map<std::size_t, int> failures_;
  std::set<std::size_t> timed_out_;
  std::size_t width_ = kHandshakesAtOnce;
  Width state_ = Width::kUnused;
  std::set<std::size_t> suspects_;  // dropped after the widening; their retries decide the width
};

}  // namespace p2p::copy
