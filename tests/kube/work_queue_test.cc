#include "kube/work_queue.h"

#include <catch2/catch.hpp>
#include <optional>

using namespace p2p;
using namespace p2p::kube;
using namespace std::chrono_literals;

namespace {

struct QueueRig {
  WorkQueue queue;
  Jobs wanted;
  Time now;

  JobKey add(Priority priority, int count = 1) {
    JobKey key;
    for (; count > 0; --count) wanted[key = {priority, std::to_string(wanted.size())}] = nullptr;
    return key;
  }

  std::vector<JobKey> pass() { return queue.next(wanted, now += 100ms); }

  // Returns how many jobs have started. Without a result they hang.
  int run(Duration time, const std::optional<JobResult>& result) {
    int count = 0;
    for (const Time end = now + time; now < end;)
      for (const JobKey& key : pass()) {
        ++count;
        if (result) queue.on_ended(key, *result, now);
      }
    return count;
  }
};

JobResult refused_job(Duration retry_after = {}) { return {"refused", retry_after, true}; }

}  // namespace

TEST_CASE("an edit that is refused or has no effect backs off, and delays no other") {
  QueueRig rig;
  rig.add(Priority::kLabel);
  const JobResult result = GENERATE(refused_job(), JobResult());
  CHECK(rig.run(31s, result) == 5);
  CHECK(rig.run(290s, result) == 10);
  const JobKey other = rig.add(Priority::kLabel);
  CHECK(rig.pass() == std::vector{other});
}

TEST_CASE("an edit that keeps succeeding without effect is reported") {
  QueueRig rig;
  rig.add(GENERATE(Priority::kTaint, Priority::kLabel));
  CHECK(rig.run(10s, JobResult()) + 1U == kMaxFutileEdits);
  CHECK(rig.queue.problems(rig.wanted).empty());
  CHECK(rig.run(10s, JobResult()) == 1);
  CHECK(rig.queue.problems(rig.wanted).size() == 1);
  CHECK(rig.queue.problems({}).empty());
}

TEST_CASE("a job waits for its Retry-After, also if a broken watch hides it meanwhile") {
  QueueRig rig;
  const JobKey key = rig.add(Priority::kTaint);
  CHECK(rig.run(50s, refused_job(100s)) == 1);
  CHECK(rig.queue.problems(rig.wanted) == std::vector<std::string>{"refused"});
  CHECK(rig.queue.next({}, rig.now).empty());
  CHECK(rig.queue.problems({}).empty());
  CHECK(rig.run(50s, {}) == 0);
  CHECK(rig.pass() == std::vector{key});
}

TEST_CASE("a taint goes before waiting labels, and does not wait for hanging ones") {
  QueueRig rig;
  rig.add(Priority::kLabel, 500);
  const std::vector<JobKey> labels = rig.pass();
  CHECK(labels.size() == kMaxJobsPerPass);
  const JobKey first = rig.add(Priority::kTaint);
  CHECK(rig.pass().at(0) == first);
  CHECK(rig.run(2s, {}) + 2 * kMaxJobsPerPass - 1 == kMaxRunningJobs);
  const JobKey second = rig.add(Priority::kTaint), newest = rig.add(Priority::kLabel);
  CHECK(rig.pass() == std::vector{second});
  rig.queue.on_ended(labels.front(), refused_job(), rig.now);
  CHECK(rig.pass() == std::vector{newest});
}

TEST_CASE("refused retries share a rate limit, and leave room for first attempts") {
  QueueRig rig;
  rig.add(Priority::kLabel, 300);
  CHECK(rig.run(20s, refused_job()) <= 300 + kRetryBurst + 20s / kRetrySpacing);
  CHECK(rig.run(20s, refused_job()) == 20s / kRetrySpacing);
  SECTION("if they hang") {
    CHECK(rig.run(20s, {}) == kMaxRunningJobs / 2);
    const JobKey other = rig.add(Priority::kLabel);
    CHECK(rig.pass() == std::vector{other});
  }
  SECTION("until they succeed") { CHECK(rig.run(10s, JobResult{"", 1h}) == 300); }
}

TEST_CASE("a poll keeps its interval, and nothing is fine before its first result") {
  QueueRig rig;
  const JobKey key = rig.add(Priority::kPoll);
  CHECK(rig.run(1s, {}) == 1);
  CHECK(rig.queue.problems(rig.wanted).size() == 1);
  rig.queue.on_ended(key, {"", 3s}, rig.now);
  CHECK(rig.queue.problems(rig.wanted).empty());
  CHECK(rig.run(30s, JobResult{"edited", 3s}) == 10);
}

TEST_CASE("a warning outlasts its job by its pause") {
  QueueRig rig;
  rig.add(Priority::kTaint);
  rig.run(1s, JobResult{"late", 30s});
  rig.wanted.clear();
  rig.run(29s, {});
  CHECK(rig.queue.problems({}) == std::vector<std::string>{"late"});
  rig.pass();
  CHECK(rig.queue.problems({}).empty());
}
