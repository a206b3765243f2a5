#include "engine/attempts/next_attempt.h"

#include "engine/request.h"
#include "origin/document.h"

namespace p2p::engine {
namespace {

bool is_cut_off(const Error& failure) {
  return failure.code == ErrorCode::kInterrupted || failure.code == ErrorCode::kUnreachable;
}

// An agent that hangs is not lost: it may still write to the target.
bool is_agent_lost(const Error& failure) {
  return failure.side == Side::kAgent && is_cut_off(failure) && failure.cause != Cause::kTimeout;
}

bool reopens_handle(const Attempt& attempt, const Error& failure) {
  if (attempt.progress == Progress::kNotOpen) return false;
  // The mount of a bucket outlives its credentials. A grant would only be refused again.
  const bool mounts_bucket = attempt.is_url && !attempt.is_demanded_now;
  if (failure.code == ErrorCode::kRefused) return mounts_bucket && attempt.is_reconnecting;
  if (!is_cut_off(failure) && failure.cause != Cause::kOutOfResources) return false;
  if (!attempt.is_demanded_now || attempt.progress == Progress::kComplete) return true;

  // Bytes read from an unfinished blob must be checked by the download that delivered them.
  if (attempt.progress == Progress::kRead) return false;
  const bool was_orderly = attempt.is_reconnecting || failure.code != ErrorCode::kUnreachable;
  return was_orderly && attempt.may_repeat;
}

bool waits_for_agent(const Attempt& attempt, const Error& failure) {
  const Reconnect reconnect = attempt.fallbacks.reconnect;
  if (reconnect == Reconnect::kHandle) return reopens_handle(attempt, failure);
  if (attempt.progress >= Progress::kRead || !attempt.may_repeat) return false;

  const bool survives = reconnect == Reconnect::kDownload || attempt.route == Route::kSkippedStore;
  return survives && is_agent_lost(failure);
}

bool bypasses_agent(const Attempt& attempt, const Error& failure) {
  const Bypass bypass = attempt.fallbacks.bypass;
  if (bypass == Bypass::kNever || attempt.route == Route::kOwnProcess) return false;
  const bool is_lost = is_agent_lost(failure) || is_copy_lost(failure);
  if (attempt.route == Route::kSkippedStore && is_lost) return true;
  if (attempt.progress == Progress::kInUse) return false;

  switch (failure.code) {
    case ErrorCode::kLimit:
      return true;
    case ErrorCode::kDiskFull:
      return attempt.route != Route::kOnlyCopy;
    case ErrorCode::kRefused:
      return bypass == Bypass::kAlways && attempt.has_other_access;
    case ErrorCode::kUnreachable:
      return bypass == Bypass::kAlways && attempt.is_url;
    default:
      return false;
  }
}

}  // namespace

bool is_copy_lost(const Error& failure) {
  const bool is_unreadable = failure.code == ErrorCode::kCorrupt || failure.code == ErrorCode::kIo;
  return is_unreadable && failure.side == Side::kStore;
}

NextAttempt next_attempt(const Attempt& attempt, const Error& failure) {
  using enum NextAttempt;
  const Fallbacks& allowed = attempt.fallbacks;
  if (waits_for_agent(attempt, failure)) return kWaitForAgent;
  if (attempt.progress >= Progress::kRead) return kFail;
  if (allowed.lists_again && failure.cause == Cause::kListingOutdated) return kListAgain;

  if (attempt.route == Route::kStore) {
    const bool is_its_disk_full = attempt.shares_disk && failure.code == ErrorCode::kDiskFull;
    if (allowed.frees_space && (is_store_full(failure) || is_its_disk_full)) return kFreeSpace;
    if (allowed.skips_store && is_store_full(failure)) return kSkipStore;
  } else if (attempt.route != Route::kOwnProcess) {
    if (attempt.may_repeat && is_copy_lost(failure)) return kStartOver;
  }

  if (failure.side == Side::kTarget) return kFail;
  if (bypasses_agent(attempt, failure)) return kBypassAgent;

  const bool may_wait = allowed.waits_for_origin && attempt.progress < Progress::kInUse;
  return may_wait && origin::is_connection_failure(failure) ? kWaitForOrigin : kFail;
}

}  // namespace p2p::engine
