// WorkQueue: decides when each of the controller's jobs runs. As in Kubernetes' own controllers,
// each job has its own backoff, and retries share a rate limit.
#pragma once

#include <functional>
#include <map>
#include <string>
#include <vector>

#include "base/backoff.h"

namespace p2p::kube {

inline constexpr Backoff kJobBackoff(std::chrono::seconds(1), std::chrono::seconds(30));
inline constexpr std::size_t kMaxJobsPerPass = 16;
// Each priority has these limits to itself. Retries get only half of the running jobs, so that
// objects behind a slow webhook leave room for the others.
inline constexpr int kMaxRunningJobs = 64, kRetryBurst = 16;
inline constexpr Duration kRetrySpacing = std::chrono::milliseconds(200);
// An edit that is still wanted after this many successes is reported.
inline constexpr unsigned kMaxFutileEdits = 5;

// The most urgent first. A poll is wanted for ever, and an edit until a watch shows its effect.
enum class Priority { kTaint, kPoll, kLabel, kVersionPoll };
using JobKey = std::pair<Priority, std::string>;

struct JobResult {
  std::string problem = {};
  Duration pause{};  // the least time until the job runs again
  bool has_failed = false;
};

using Jobs = std::map<JobKey, std::function<JobResult()>>;

class WorkQueue {
 public:
  // Returns the jobs to start now. Call on_ended() for each.
  std::vector<JobKey> next(const Jobs& wanted, Time now);
  void on_ended(const JobKey& key, JobResult result, Time now);
  // A job that has succeeded with a problem is listed until its pause is over, even if unwanted.
  std::vector<std::string> problems(const Jobs& wanted) const;

 private:
  struct Entry {
    Time due;  // kNever while it runs
    unsigned attempts = 0, successes = 0;
    JobResult last = {};
  };
  struct Budget {
    int running = 0;
    Time spent_until;  // by retries
  };

  std::map<JobKey, Entry> entries_;
  std::map<Priority, Budget> budgets_;
};

}  // namespace p2p::kube
