#include "copy/login_queue.h"

#include <algorithm>

namespace p2p::copy {

std::optional<std::size_t> LoginQueue::next(Time now) {
  if (starting_.size() >= rules_.fixed_width.value_or(kMaxHandshakesAtOnce)) return std::nullopt;

  std::size_t logins = 0, recent_logins = 0, installations = 0;
  for (const auto& [number, start] : starting_) {
    const bool is_recent = now - start.heard < kHandshakeSlotTime;
    logins += !start.has_logged_in;
    (start.has_logged_in ? installations : recent_logins) += is_recent;
  }

  const bool has_slot = rules_.fixed_width || recent_logins + installations < kHandshakesAtOnce;
  const bool may_widen =
      !rules_.fixed_width && state_ != Width::kNarrowedForGood && suspects_.empty();
  // More uploads of the binary would only share this host's link.
  const bool has_extra_slot =
      may_widen && logins + installations < width_ && installations < kHandshakesAtOnce;
  if (!has_slot && !has_extra_slot) return std::nullopt;

  std::optional<std::size_t> number = take_retry(now);
  if (!number && started_ < participants_) number = started_++;
  if (!number) return std::nullopt;

  if (!has_slot) state_ = Width::kWidened;
  starting_[*number] = {now, now, !has_slot};
  return number;
}

// A retry proves nothing while extra logins may still load the server.
std::optional<std::size_t> LoginQueue::take_retry(Time now) {
  if (retries_.empty() || retries_.begin()->first > now) return std::nullopt;
  const bool is_wide = std::ranges::any_of(starting_, [now](const auto& each) {
    const Start& start = each.second;
    return start.is_extra && !start.has_logged_in && now - start.heard < kExtraLoginWait;
  });
  if (is_wide && !suspects_.empty()) return std::nullopt;
  return retries_.extract(retries_.begin()).value().second;
}

void LoginQueue::on_activity(std::size_t number, Time now) {
  const auto found = starting_.find(number);
  if (found == starting_.end()) return;
  found->second.heard = now;
  if (std::exchange(found->second.has_logged_in, true)) return;

  for (auto& [other, start] : starting_)
    if (!start.has_logged_in && start.began >= found->second.began) start.advanced = now;
  width_ = std::min(width_ + 1, kMaxHandshakesAtOnce);
  if (suspects_.erase(number) > 0) state_ = Width::kNarrowedForGood;
}

Time LoginQueue::last_advance(std::size_t number) const {
  const auto found = starting_.find(number);
  return found == starting_.end() ? Time() : found->second.advanced;
}

bool LoginQueue::on_failed(std::size_t number, LoginFailure failure, Time now) {
  const auto start = starting_.extract(number);
  const bool was_suspect = suspects_.erase(number) > 0;
  if (!start || start.mapped().has_logged_in || failure == LoginFailure::kFinal) return false;

  if (failure == LoginFailure::kTimedOut) {
    const bool is_first = timed_out_.insert(number).second;
    if (is_first) retries_.emplace(now, number);
    return is_first;
  }

  const int failures = ++failures_[number];
  const bool is_suspect = state_ != Width::kUnused && !was_suspect;
  if (!is_suspect && failures >= rules_.attempts) return false;

  if (is_suspect) suspects_.insert(number);
  retries_.emplace(now + kLoginRetryPause * (1 << (failures - 1)), number);
  return true;
}

}  // namespace p2p::copy
