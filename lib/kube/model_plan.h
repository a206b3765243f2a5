// ModelPlan: decides how one model is kept complete and correct on one node.
//
// Call next() with the state of the disk, and do what it returns. After it has returned a job, call
// on_job_ended() once that has ended; until then it returns no other.
#pragma once

#include <chrono>
#include <optional>
#include <string>

#include "base/backoff.h"
#include "base/result.h"

namespace p2p::kube {

// The longest delay between attempts while the model is not ready.
inline constexpr Duration kModelRetryLimit = std::chrono::seconds(10);

enum class Integrity {
  kIntact,
  kUnknown,  // an earlier version of p2p has installed it
  kSuspect,  // a file has changed, here or in the agent's store
};

struct ModelState {
  std::string version;        // the id of its content; empty if it has none
  bool is_withdrawn = false;  // new pods wait
  bool is_of_source = false;  // it was fetched from the source in the values
  Integrity integrity = Integrity::kUnknown;
  bool lacks_pin = false;  // false while the agent is down
};

struct ModelJob {
  // If set, the agent verifies and repairs this version, which is then installed again.
  std::string repair;
  // Fetches the source. A job also does that if the repair fails.
  bool fetches = false;
};

struct ModelStep {
  bool withdraws = false;
  std::optional<ModelJob> job;
  std::string problem;  // empty if the model is ready
};

class ModelPlan {
 public:
  explicit ModelPlan(Duration refresh) : refresh_(refresh) {}

  ModelStep next(const ModelState& state, Time now);
  void on_job_ended(const Status& result, Time now);

 private:
  Duration refresh_;
  std::optional<ModelJob> running_;
  Time fetch_at_ = Time::min(), failed_at_;
  unsigned failures_ = 0;
  std::string last_error_;
};

}  // namespace p2p::kube
