#include "kube/work_queue.h"

#include <set>
#include <tuple>

namespace p2p::kube {

std::vector<JobKey> WorkQueue::next(const Jobs& wanted, Time now) {
  std::erase_if(entries_, [&](const auto& each) {
    const auto& [key, entry] = each;
    return !wanted.contains(key) && entry.due != kNever &&
           (entry.last.problem.empty() || now >= entry.due);
  });
  // The newest first attempt goes first, since a backlog may be stuck behind a webhook. Retries
  // follow, by the length of their backoff, and then in turn.
  std::set<std::tuple<Priority, Duration, Duration, std::string>> due;
  for (const auto& [key, job] : wanted) {
    const Entry& entry = entries_.try_emplace(key, Entry{now}).first->second;
    if (now < entry.due) continue;
    if (entry.attempts == 0)
      due.emplace(key.first, Duration::zero(), now - entry.due, key.second);
    else
      due.emplace(key.first, kJobBackoff.after(entry.attempts), entry.due - now, key.second);
  }
  std::vector<JobKey> started;
  for (const auto& [priority, backoff, age, name] : due) {
    Budget& budget = budgets_[priority];
    if (started.size() == kMaxJobsPerPass || budget.running == kMaxRunningJobs) continue;
    if (backoff > Duration::zero()) {
      const Time spent = std::max(budget.spent_until, now) + kRetrySpacing;
      if (budget.running >= kMaxRunningJobs / 2 || spent > now + kRetryBurst * kRetrySpacing)
        continue;
      budget.spent_until = spent;
    }
    ++budget.running;
    entries_.at(started.emplace_back(priority, name)).due = kNever;
  }
  return started;
}

void WorkQueue::on_ended(const JobKey& key, JobResult result, Time now) {
  Entry& entry = entries_.at(key);
  Budget& budget = budgets_[key.first];
  --budget.running;
  // A retry that succeeds is free, so that a backlog clears quickly after an outage.
  if (entry.last.has_failed && !result.has_failed) budget.spent_until -= kRetrySpacing;
  // An edit backs off after a success too: a mutating webhook may have dropped it.
  const bool is_poll = key.first == Priority::kPoll || key.first == Priority::kVersionPoll;
  entry.attempts = is_poll && !result.has_failed ? 0 : entry.attempts + 1;
  if (!is_poll && !result.has_failed) ++entry.successes;
  entry.due = now + std::max(result.pause, kJobBackoff.after(entry.attempts));
  entry.last = std::move(result);
}

std::vector<std::string> WorkQueue::problems(const Jobs& wanted) const {
  std::vector<std::string> found;
  bool has_polled = true;
  for (const auto& [key, entry] : entries_) {
    has_polled &= key.first != Priority::kPoll || entry.last.pause > Duration::zero();
    if (entry.successes >= kMaxFutileEdits && !entry.last.has_failed && wanted.contains(key))
      found.push_back("another controller or a webhook keeps undoing the edit of " + key.second);
    else if (!entry.last.problem.empty() && (!entry.last.has_failed || wanted.contains(key)))
      found.push_back(entry.last.problem);
  }
  if (found.empty() && !has_polled) found.emplace_back("starting");
  return found;
}

}  // namespace p2p::kube
