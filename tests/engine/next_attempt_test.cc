#include "engine/attempts/next_attempt.h"

#include <catch2/catch.hpp>
#include <utility>

#include "engine/request.h"

using namespace p2p;
using namespace p2p::engine;

namespace {

// Takes the digits of a number with mixed bases.
struct AttemptDigits {
  unsigned rest;

  template <typename Value>
  Value up_to(Value last) {
    const unsigned base = static_cast<unsigned>(last) + 1;
    return static_cast<Value>(std::exchange(rest, rest / base) % base);
  }
};

// Nothing after the last one.
std::optional<Attempt> numbered_attempt(unsigned number) {
  AttemptDigits digits{number};
  Attempt attempt{
      digits.up_to(Route::kOwnProcess),
      digits.up_to(Progress::kComplete),
      {digits.up_to(true), digits.up_to(Reconnect::kHandle), digits.up_to(Bypass::kAlways)}};
  for (bool* flag : {&attempt.fallbacks.frees_space, &attempt.fallbacks.skips_store,
                     &attempt.fallbacks.waits_for_origin, &attempt.is_url, &attempt.is_demanded_now,
                     &attempt.shares_disk, &attempt.has_other_access, &attempt.is_reconnecting,
                     &attempt.may_repeat})
    *flag = digits.up_to(true);
  return digits.rest == 0 ? std::optional(attempt) : std::nullopt;
}

std::vector<Error> failures_of_attempts() {
  std::vector<Error> kinds = {
      limit_error(Cause::kOutOfResources, ""), unreachable_error(Cause::kTimeout, ""),
      unreachable_error(Cause::kServerBusy, ""), corrupt_error(Cause::kSourceChanged, ""),
      corrupt_error(Cause::kListingOutdated, "")};
  for (int code = 0; code <= static_cast<int>(ErrorCode::kIo); ++code)
    kinds.push_back({static_cast<ErrorCode>(code)});

  std::vector<Error> failures;
  for (const Error& kind : kinds)
    for (const Side side :
         {Side::kUnknown, Side::kSource, Side::kStore, Side::kTarget, Side::kAgent})
      failures.push_back(kind.on(side));
  return failures;
}

// A step moves to a later route, or uses a fallback whose count or time runs out. Only a mount or
// a seeder waits without a limit.
bool comes_to_an_end(const Attempt& attempt, NextAttempt next) {
  const Fallbacks& allowed = attempt.fallbacks;
  const bool only_holds = !attempt.is_demanded_now || attempt.progress == Progress::kComplete;
  switch (next) {
    case NextAttempt::kWaitForAgent:
      return attempt.may_repeat || (only_holds && allowed.reconnect == Reconnect::kHandle);
    case NextAttempt::kListAgain:
      return allowed.lists_again;
    case NextAttempt::kFreeSpace:
      return allowed.frees_space;
    case NextAttempt::kSkipStore:
      return attempt.route == Route::kStore;
    case NextAttempt::kStartOver:
      return attempt.may_repeat;
    case NextAttempt::kBypassAgent:
      return attempt.route != Route::kOwnProcess;
    case NextAttempt::kWaitForOrigin:
      return allowed.waits_for_origin;
    case NextAttempt::kFail:
      return true;
  }
  return false;
}

// Null if the step keeps all rules.
const char* broken_attempt_rule(const Attempt& attempt, const Error& failure, NextAttempt next) {
  using enum NextAttempt;
  if (!comes_to_an_end(attempt, next)) return "it ends";

  const bool replays = next == kWaitForAgent && attempt.fallbacks.reconnect == Reconnect::kHandle;
  if (attempt.progress >= Progress::kRead && next != kFail && !replays)
    return "it repeats no output";
  const bool starts_anew =
      next == kWaitForOrigin || (next == kBypassAgent && attempt.route != Route::kSkippedStore);
  if (attempt.progress == Progress::kInUse && starts_anew) return "an open handle keeps its engine";

  if (next == kSkipStore && !attempt.fallbacks.skips_store) return "--pin needs the store";
  if (next == kBypassAgent && attempt.fallbacks.bypass == Bypass::kNever)
    return "--agent needs the agent";
  if (next == kBypassAgent && failure.side == Side::kTarget)
    return "no other engine has a better target";

  const bool is_disk_full = failure.code == ErrorCode::kDiskFull;
  const bool is_full =
      failure.side == Side::kStore && (is_disk_full || failure.code == ErrorCode::kLimit);
  if (next == kSkipStore && !is_full) return "only a full store is skipped";
  if (next == kFreeSpace && !is_full && !(is_disk_full && attempt.shares_disk))
    return "only a full store unpins anything";
  return nullptr;
}

}  // namespace

TEST_CASE("every next attempt keeps the rules, and each outcome is reached") {
  const std::vector<Error> failures = failures_of_attempts();
  unsigned reached = 0;
  for (unsigned number = 0; const auto attempt = numbered_attempt(number); ++number)
    for (const Error& failure : failures) {
      const NextAttempt next = next_attempt(*attempt, failure);
      reached |= 1U << static_cast<unsigned>(next);
      if (const char* const rule = broken_attempt_rule(*attempt, failure, next))
        FAIL("attempt " << number << ", failure " << &failure - failures.data() << ": " << rule);
    }
  CHECK(reached == (2U << static_cast<unsigned>(NextAttempt::kFail)) - 1);
}

TEST_CASE("a limit on memory or headers is no full store") {
  Attempt attempt{.fallbacks = {.frees_space = true, .skips_store = true}, .shares_disk = true};
  const Error limit = with_side(limit_error(GENERATE(Cause::kOutOfResources, Cause::kUnknown), ""));
  CHECK(next_attempt(attempt, limit) == NextAttempt::kFail);

  attempt.fallbacks.bypass = Bypass::kAtLimits;
  CHECK(next_attempt(attempt, limit) == NextAttempt::kBypassAgent);
}
