#include "images/circuit_breaker.h"

#include <algorithm>

namespace p2p::images {
namespace {

// A slow server or an unreachable storage is remembered for this long.
constexpr Duration kFaultMemory = std::chrono::minutes(1);
// A failure that comes sooner, such as a refused connection, costs too little to be remembered.
constexpr Duration kQuickFailure = std::chrono::seconds(1);
// A request that is overdue this shortly before its deadline waits for that, to record the silence.
constexpr Duration kDeadlineLead = std::chrono::milliseconds(250);

}  // namespace

CircuitBreaker::Attempt CircuitBreaker::begin(Wait wait, Time due, bool may_redirect, Time now) {
  Attempt attempt{now, deadline(wait, now), std::max(due, now + kLastChanceTime)};
  if (attempt.deadline != kNever) {
    attempt.ping_at = now + kPingDelay;
    attempt.limits_connect = !silence_ && now >= slow_until_;
  }
  if (may_redirect)
    attempt.storage_time = now < storage_down_until_ ? kKnownFaultTime : kStorageTime;
  return attempt;
}

Time CircuitBreaker::deadline(Wait wait, Time now) {
  if (wait == Wait::kFull) return kNever;
  if (!silence_) return now + (wait == Wait::kUntilSilent ? kSilenceTime : down_time_);

  if (now > trial_began_ + kTrialInterval || wait == Wait::kUntilDown) trial_began_ = now;
  if (wait == Wait::kUntilSilent) return trial_began_ + kKnownFaultTime;
  const Time down_at = silence_->is_confirmed ? now : silence_->since + down_time_;
  return std::max(now + kLastChanceTime, down_at);
}

CircuitBreaker::Step CircuitBreaker::next(const Attempt& attempt, Time now) const {
  if (const auto since = attempt.at_storage_since)
    return {Action::kGiveUpStorage, attempt.storage_time ? *since + *attempt.storage_time : kNever};

  const Time alive_until = has_responded_since(attempt.began) ? kNever : slow_until_;
  const Time give_up_at = std::max({attempt.deadline, alive_until, now});
  const Time due = std::max(attempt.due, now);
  const bool may_hang = due < alive_until || (is_hanging_ && due < give_up_at - kDeadlineLead);
  const Step steps[] = {{Action::kGiveUp, give_up_at},
                        {Action::kCheckForCopy, may_hang && !silence_ ? due : kNever},
                        {Action::kPing, std::max({attempt.ping_at, alive_until, now})}};
  return *std::ranges::min_element(steps, {}, &Step::at);
}

void CircuitBreaker::on_response(Time began, Time now) {
  if (!has_responded_since(began) && now - began > kSilenceTime) slow_until_ = now + kFaultMemory;
  last_response_ = now;
  silence_.reset();
}

void CircuitBreaker::on_server_error(Time began, Time now) {
  if (now - began < kQuickFailure) return on_response(began, now);
  if (has_responded_since(began)) return;

  // A gateway's timeout is its backend's silence, which a later request has to confirm.
  slow_until_ = Time::min();
  if (!silence_) silence_ = Silence{began};
  silence_->is_confirmed |= began > silence_->since + kQuickFailure;
}

Fault CircuitBreaker::on_error(const Error& error, Time began, Time now) {
  // A certificate that is not trusted, or a broken proxy, says nothing about the server.
  if (error.code != ErrorCode::kUnreachable || has_responded_since(began)) return Fault::kOther;
  const bool is_own = error.cause == Cause::kProxy;

  slow_until_ = Time::min();
  if (now - began < kQuickFailure)
    silence_.reset();
  else
    silence_ = Silence{silence_ ? silence_->since : began, !is_own};
  return is_own ? Fault::kOther : Fault::kDown;
}

Fault CircuitBreaker::on_silence(Time began, Time now) {
  if (!silence_) {
    silence_ = Silence{began};
    trial_began_ = now - kKnownFaultTime;  // this request was the trial
  }
  const bool is_down = silence_->is_confirmed || now - silence_->since >= down_time_;
  return is_down ? Fault::kDown : Fault::kSilent;
}

void CircuitBreaker::on_storage_silence(Time now) { storage_down_until_ = now + kFaultMemory; }

}  // namespace p2p::images
