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
  // The source may only restore the version in `repair`, and must not replace it.
  bool keeps_version = false;
};

struct ModelStep {
  bool withdraws = false;
  std::optional<ModelJob> job;
  std::string problem;  // empty if the model is ready
};

class ModelPlan {
 public:
  // Unless it `follows_source`, a ready model stays, and `refresh` only spaces the retries.
  explicit ModelPlan(Duration refresh, bool follows_source = true)
      : refresh_(refresh), follows_source_(follows_source) {}

  ModelStep next(const ModelState& state, Time now);
  void on_job_ended(const Status& result, Time now);

 private:
  Duration refresh_;
  bool follows_source_;
  std::optional<ModelJob> running_;
  Time fetch_at_ = Time::min(), failed_at_;
  unsigned failures_ = 0;
  std::string last_error_;
};

}  // namespace p2p::kube
