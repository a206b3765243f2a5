// Decides what follows a failed attempt at a request. It has no I/O and no clock: the AttemptDriver
// removes a fallback once its time or its count is used up.
#pragma once

#include "base/result.h"

namespace p2p::engine {

enum class Route {
  kStore,         // through the agent's store
  kOnlyCopy,      // through the agent into the target, as the user has asked
  kSkippedStore,  // the same, since the store is full
  kOwnProcess,
};

// How far a request has come, in any of its attempts.
enum class Progress {
  kNotOpen,
  kOpen,   // but the caller waits for its completion
  kInUse,  // the caller has got on_open
  kRead,   // the caller has begun to read
  kComplete,
};

// When the command's own process may take over from the agent.
enum class Bypass {
  kNever,
  kAtLimits,  // the agent lacks space or memory
  kAlways,    // also if it cannot get at the source
};

// The work that survives the loss of the engine. A download that has skipped the store always does.
enum class Reconnect {
  kNothing,
  kDownload,
  kHandle,  // once it is open, with its reads; for a request without a target
};

// The fallbacks that a command and its agent permit.
struct Fallbacks {
  bool lists_again = true;  // if the engine says so; see AttemptNotes::retry_key
  Reconnect reconnect = Reconnect::kNothing;
  Bypass bypass = Bypass::kNever;
  bool frees_space = false;  // the caller has pins to give up
  bool skips_store = false;
  bool waits_for_origin = false;
};

struct Attempt {
  Route route = Route::kStore;
  Progress progress = Progress::kNotOpen;
  Fallbacks fallbacks;

  bool is_url = false;
  bool is_demanded_now = true;    // see Demand::kNow
  bool shares_disk = false;       // the target is on the store's disk
  bool has_other_access = false;  // this process has a key, proxy or login that the agent lacks
  bool is_reconnecting = false;   // since the loss of the engine
  bool may_repeat = true;         // neither the timeout nor kMaxRepeats is used up
};

// In the order in which they are considered.
enum class NextAttempt {
  kWaitForAgent,
  kListAgain,
  kFreeSpace,
  kSkipStore,
  kStartOver,  // the copy of another command, from which the agent has served this one, is gone
  kBypassAgent,
  kWaitForOrigin,  // and begin again with the first route
  kFail,
};

NextAttempt next_attempt(const Attempt& attempt, const Error& failure);

// Whether the data that the agent has served has vanished or changed.
bool is_copy_lost(const Error& failure);

}  // namespace p2p::engine
