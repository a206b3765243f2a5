#include "release/wait_rules.h"

#include <catch2/catch.hpp>

#include "tests/release/rollout_fixtures.h"

namespace p2p {

TEST_CASE("a wait gets the bake time of every stage, unless it has a timeout") {
  const Time start = Time() + std::chrono::hours(1);
  Release staged;
  WaitOptions options;
  CHECK(options.deadline(start, staged) == start + kDefaultRolloutTimeout);
  staged.canary.emplace().bake_seconds = 60;
  staged.canary->waves.resize(2);
  CHECK(options.deadline(start, staged) ==
        start + kDefaultRolloutTimeout + std::chrono::minutes(3));
  options.timeout_seconds = 5;
  CHECK(options.deadline(start, staged) == start + std::chrono::seconds(5));
  options.timeout_seconds = 0;
  CHECK(options.deadline(start, staged) == kNever);
}

TEST_CASE("each outcome of a wait has its own exit code") {
  const auto code_of = [](RolloutProgress::Outcome outcome) {
    RolloutProgress progress;
    progress.outcome = outcome;
    return ending_of(progress, {}).code;
  };
  CHECK(code_of(RolloutProgress::Outcome::kRolledOut) == 0);
  CHECK(code_of(RolloutProgress::Outcome::kFailed) == 10);
  CHECK(code_of(RolloutProgress::Outcome::kRunning) == 11);
  CHECK(code_of(RolloutProgress::Outcome::kSuperseded) == 12);
}

TEST_CASE("a wait fails for a failed host that is up, unless that is tolerated") {
  RolloutProgress progress;
  progress.outcome = RolloutProgress::Outcome::kRolledOut;
  progress.current = 18;
  progress.failed = {fixtures::report_on(progress.release, 1, FollowerState::kFailed),
                     fixtures::report_on(progress.release, 2, FollowerState::kFailed)};
  const auto code_with = [&](const char* text) {
    return ending_of(progress, Tolerance::parse(text).value()).code;
  };
  for (const char* strict : {"0", "0%", "1", "9.9%"}) CHECK(code_with(strict) == 13);
  for (const char* tolerant : {"2", "10%", "100%"}) CHECK(code_with(tolerant) == 0);
  CHECK_THAT(closing_text("app", progress), Catch::Matchers::Contains("--max-failed 2"));
  for (const char* invalid : {"", "%", "-1", "-1%", "101%", "nan%", "1.5", "some"})
    CHECK_FALSE(Tolerance::parse(invalid));

  progress.awaits_retry = true;
  CHECK_FALSE(has_ended(progress, {}));
  CHECK(has_ended(progress, {.hosts = 2}));

  for (const HostReport& host : progress.failed) progress.silent.insert(host.host);
  CHECK(code_with("0") == 0);
}

TEST_CASE("hosts that wait for the canaries are not late") {
  RolloutProgress progress;
  progress.pending = {fixtures::report_on(progress.release, 1, FollowerState::kWaiting),
                      fixtures::report_on(progress.release, 2, FollowerState::kFetching)};
  CHECK(late_hosts(progress).size() == 2);
  progress.bake_seconds = 60;
  REQUIRE(late_hosts(progress).size() == 1);
  CHECK(late_hosts(progress).front().name == "web-2");
  progress.outcome = RolloutProgress::Outcome::kSuperseded;
  CHECK(late_hosts(progress).empty());
}

TEST_CASE("a failed wait ends with the advice that fits best") {
  RolloutProgress progress;
  progress.outcome = RolloutProgress::Outcome::kFailed;
  progress.release.number = 3;
  progress.failed = {fixtures::report_on(progress.release, 1, FollowerState::kFailed)};
  const auto says = [&](const char* part) {
    return closing_text("app", progress).find(part) != std::string::npos;
  };
  CHECK(closing_text("app", progress) == "release 3 of app has failed: no reports could be read");
  progress.last_good = 2;
  CHECK(says("`p2p publish app --rollback 2`"));
  progress.release.restores = 1;
  progress.failed.front().runs = 2;
  CHECK(says("1 host could not switch back, and web-1 still runs release 2"));
  CHECK_FALSE(says("outage"));
  progress.failed.front().runs = 3;
  CHECK(says("look for an outage"));
  CHECK_FALSE(says("--rollback"));
  progress.failed.front().is_newcomer = true;
  CHECK(says("not healthy before it either"));
  progress.failed.front().has_just_joined = true;
  CHECK(says("look for an outage"));
  progress.failed.front().is_forked = true;
  CHECK(says("--start-over"));
  CHECK_FALSE(says("It stays promoted"));
  progress.current = 1;
  CHECK(says("It stays promoted"));
  progress.down = {fixtures::report_on(progress.release, 2, FollowerState::kCurrent)};
  CHECK(says("1 more stopped or down, such as web-2"));
}

}  // namespace p2p
