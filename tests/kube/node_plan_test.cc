#include "kube/node_plan.h"

#include <catch2/catch.hpp>

#include "kube/model_plan.h"

using namespace p2p;
using namespace p2p::kube;
using namespace std::chrono_literals;
using Names = std::set<std::string>;

TEST_CASE("a drain starts when the node leaves, and only our own is undone") {
  CHECK(plan_drain(true, false, false) == DrainStep::kStart);
  CHECK(plan_drain(true, false, true) == DrainStep::kStart);
  CHECK(plan_drain(true, true, false) == DrainStep::kNone);
  CHECK(plan_drain(false, true, true) == DrainStep::kUndo);
  CHECK(plan_drain(false, true, false) == DrainStep::kNone);
}

TEST_CASE("containerd is restarted at most once") {
  RestartPlan plan;
  CHECK(plan.next(false, true) == RestartPlan::Step::kNone);
  CHECK(plan.next(true, false) == RestartPlan::Step::kAskOperator);
  CHECK(plan.next(true, true) == RestartPlan::Step::kRestart);
  CHECK(plan.next(true, true) == RestartPlan::Step::kAskOperator);
}

TEST_CASE("a model goes when it has neither a pod nor a place in the values, or after a day") {
  const ModelInventory all{{{"running", {"1", true}}, {"listed", {"2"}}, {"removed", {"3"}}},
                           {"1", "2", "3", "4"}};
  Collector collector;
  CHECK(collector.expired_models(all, std::nullopt, Time()).empty());
  CHECK(collector.expired_models(all, Names{"listed"}, Time(1s)) == Names{"removed"});
  CHECK(collector.expired_models(all, Names{"listed"}, Time(kKeepWithoutPod)) ==
        Names{"listed", "removed"});
  CHECK(Collector::unlinked_versions(all) == Names{"4"});
}

TEST_CASE("a version goes only if it stays unused") {
  Collector collector;
  CHECK(collector.expired_versions({"a", "b"}, Time()).empty());
  CHECK(collector.expired_versions({"a"}, Time(1s)).empty());
  CHECK(collector.expired_versions({"a", "b"}, Time(kKeepUnmounted)) == Names{"a"});
}

TEST_CASE("a model is fetched, refreshed, and ready while its origin is down") {
  ModelPlan plan(600s);
  const ModelState ready{"v", false, true, Integrity::kIntact};
  const Error down{ErrorCode::kUnreachable, "origin down"};
  CHECK(plan.next({}, Time()).job.value().fetches);
  CHECK_FALSE(plan.next({}, Time()).job);
  Time now;
  for (int failures = 0; failures < 20; ++failures) {
    plan.on_job_ended(down, now);
    const ModelStep step = plan.next({}, now);
    CHECK((!step.job && step.problem.ends_with("origin down")));
    CHECK(plan.next({}, now += kModelRetryLimit).job);
  }
  plan.on_job_ended({}, now);
  CHECK_FALSE(plan.next(ready, now + 599s).job);
  CHECK(plan.next(ready, now += 600s).job.value().fetches);
  plan.on_job_ended(down, now);
  CHECK(plan.next(ready, now).problem.empty());
}

TEST_CASE("a ready model that does not follow its source is never replaced") {
  ModelState state{"v", false, true, Integrity::kIntact};
  CHECK_FALSE(ModelPlan(600s, false).next(state, Time(6000s)).job);
  state.lacks_pin = true;
  CHECK(ModelPlan(600s, false).next(state, Time()).job.value().keeps_version);
  CHECK_FALSE(ModelPlan(600s).next(state, Time()).job.value().keeps_version);

  const ModelState of_other_source{"v", false, false, Integrity::kIntact};
  const ModelJob job = ModelPlan(600s, false).next(of_other_source, Time()).job.value();
  CHECK((job.fetches && !job.keeps_version));
}

TEST_CASE("a suspect version is withdrawn at once, also during a download") {
  ModelPlan plan(600s);
  ModelState state{"v", false, false, Integrity::kIntact};
  CHECK(plan.next(state, Time()).job.value().fetches);
  state.integrity = Integrity::kSuspect;
  const ModelStep step = plan.next(state, Time());
  CHECK((step.withdraws && !step.job && !step.problem.empty()));
  plan.on_job_ended({}, Time());
  // It stays withdrawn until a job has verified it, even if the evidence has gone.
  const ModelStep later = plan.next({"v", true, true, Integrity::kIntact}, Time());
  CHECK((later.job.value().repair == "v" && !later.withdraws && !later.problem.empty()));
}

TEST_CASE("a version without a stamp or a pin is verified while pods use it") {
  for (const ModelState& state : {ModelState{"v", false, true, Integrity::kUnknown},
                                  ModelState{"v", false, true, Integrity::kIntact, true}}) {
    const ModelStep step = ModelPlan(600s).next(state, Time());
    CHECK((step.job.value().repair == "v" && !step.withdraws && step.problem.empty()));
  }
}
