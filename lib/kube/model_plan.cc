#include "kube/model_plan.h"

namespace p2p::kube {

ModelStep ModelPlan::next(const ModelState& state, Time now) {
  const bool has_version = !state.version.empty();
  ModelStep step;
  step.withdraws = has_version && !state.is_withdrawn && state.integrity == Integrity::kSuspect;
  const bool is_withdrawn = state.is_withdrawn || step.withdraws;
  // While the origin is down, the last version of this source will do.
  if (!has_version)
    step.problem = "the model has not arrived yet";
  else if (is_withdrawn)
    step.problem =
        "the model or the agent's copy is corrupt or was changed; new pods wait for the repair";
  else if (!state.is_of_source)
    step.problem = "the new source has not arrived yet; new pods get the previous version";

  ModelJob job;
  if (has_version && (is_withdrawn || state.integrity != Integrity::kIntact || state.lacks_pin))
    job.repair = state.version;
  const bool is_refresh_due = follows_source_ && now >= fetch_at_;
  // A repair goes first, so that it does not wait for a download.
  job.fetches = job.repair.empty() && (!step.problem.empty() || is_refresh_due);
  job.keeps_version = !follows_source_ && step.problem.empty();
  const Backoff retry(std::chrono::seconds(1), step.problem.empty() ? refresh_ : kModelRetryLimit);
  const bool may_start =
      !running_ && (failures_ == 0 || now >= failed_at_ + retry.after(failures_));
  if (may_start && (job.fetches || !job.repair.empty())) step.job = running_ = job;

  if (!step.problem.empty() && failures_ > 0) step.problem += ": " + last_error_;
  return step;
}

void ModelPlan::on_job_ended(const Status& result, Time now) {
  if (result) {
    failures_ = 0;
    if (running_ && running_->fetches) fetch_at_ = now + refresh_;
  } else {
    ++failures_;
    failed_at_ = now;
    last_error_ = result.error().message;
  }
  running_.reset();
}

}  // namespace p2p::kube
