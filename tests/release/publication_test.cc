#include "release/publication.h"

#include <catch2/catch.hpp>

#include "release/rollout_observer.h"
#include "tests/release/rollout_fixtures.h"

using namespace p2p;
using namespace p2p::fixtures;
using namespace std::chrono_literals;

namespace {

constexpr std::int64_t kUnixMs = 1'700'000'000'000;

ListChange publishing(std::uint8_t number) {
  ListChange change;
  change.kind = ListChange::Kind::kPublish;
  change.release.content = content(number);
  return change;
}

struct Job {
  explicit Job(const ListChange& change, std::int64_t key_age_ms = kUnixMs)
      : core({"app", static_cast<std::uint64_t>(kUnixMs - key_age_ms) * 1000, {}, kUnixMs}, change,
             Random(1), {}) {}

  // Runs until the next write or the end. The owner started `uptime` before this job.
  std::optional<WriteRecord> next_write(Duration uptime = 1h) {
    while (!result) {
      while (auto action = core.poll_action()) {
        if (auto* write = std::get_if<WriteRecord>(&*action)) return *write;
        if (auto* end = std::get_if<PublicationEnd>(&*action)) result = end->result;
        if (auto* notice = std::get_if<PublicationNotice>(&*action)) notices += notice->text;
        if (std::holds_alternative<PollOwners>(*action))
          core.on_poll_end({reaches_all, uptime + (now - Time())}, now);
      }
      if (!result) core.on_timeout(now = core.next_timeout());
    }
    return std::nullopt;
  }

  Publication core;
  Time now{};
  bool reaches_all = true;
  std::string notices;
  std::optional<Result<Published>> result;
};

// An owner has had the reports for `age`.
RolloutProgress poll(RolloutObserver& observer, const std::vector<HostReport>& reports, Time now,
                     Duration age = {}, std::int64_t unix_time = 0) {
  for (const HostReport& report : reports)
    observer.on_report(report, now, tracker::Lease{static_cast<std::uint32_t>(age / 1ms)});
  return observer.on_poll_end({true, 1h}, now, unix_time);
}

}  // namespace

TEST_CASE("a publisher waits for the hosts of a restarted owner, unless its key is new") {
  const auto wait_of = [](std::int64_t key_age_ms, Duration uptime) {
    Job job(publishing(1), key_age_ms);
    REQUIRE(job.next_write(uptime));
    return job.now - Time();
  };
  CHECK(wait_of(kUnixMs, 1s) == kReconnectTime - 1s);
  CHECK(wait_of(kUnixMs, 1h) == kSharedStoreDelay);
  CHECK(wait_of(100, 0s) < 1s);
}

TEST_CASE("a publisher that loses a race adds its release again, a limited number of times") {
  ReleaseList list = list_of("p");
  list.confirmed_ms = kUnixMs - 1000;
  Job job(publishing(200));
  job.core.on_record({0, 7}, list);
  const int losses = GENERATE(1, kMaxCommitAttempts);
  for (int loss = 0; loss < losses; ++loss) {
    const auto write = job.next_write();
    REQUIRE(write);
    CHECK(write->number == 8u + loss);
    list = list_of(std::string(2 + loss, 'p'));
    job.core.on_record({0, write->number}, list);
  }
  if (losses == kMaxCommitAttempts) {
    CHECK_FALSE(job.next_write());
    CHECK(job.result->error().code == ErrorCode::kExists);
    return;
  }
  CHECK(job.next_write());
  CHECK_FALSE(job.next_write());
  const ReleaseList& merged = job.result->value().releases;
  CHECK(merged.releases.size() == 3);
  CHECK(merged.find_content(content(2)) != nullptr);
  CHECK(merged.find_content(content(200)) != nullptr);
}

TEST_CASE("a lost history that turns up during a publish comes before its release") {
  ReleaseList lost = list_of("pp");
  lost.confirmed_ms = kUnixMs - 60'000;
  Job job(publishing(200));
  REQUIRE(job.next_write());
  job.core.on_record({0, 7}, lost);
  const auto write = job.next_write();
  REQUIRE(write);
  CHECK(write->releases.releases.size() == 3);
  CHECK(write->releases.newest()->content == content(200));
}

TEST_CASE("canaries are drawn from all hosts if most are failing") {
  ListChange change = publishing(200);
  change.release.canary = CanaryStage{100, "", kBakeSeconds};
  change.wave_permilles = {500};
  Job job(change);
  const ReleaseList list = list_of("p");
  job.core.on_record({0, 7}, list);
  const std::uint32_t failing = GENERATE(1, 5);
  for (std::uint32_t number = 1; number <= 6; ++number) {
    HostReport host = report_on(*list.newest(), number, FollowerState::kCurrent);
    if (number <= failing) host.state = FollowerState::kFailed;
    job.core.on_report(host, {}, tracker::Lease());
  }
  const CanaryStage plan = *job.next_write()->releases.newest()->canary;
  CHECK(plan.hosts == (failing == 1 ? 5 : 6));
  CHECK(plan.stages() == 2);
}

TEST_CASE("a wait halts for a silent majority that restarted owners have forgotten") {
  Job job(publishing(200));
  const ReleaseList before = list_of("p");
  job.core.on_record({0, 7}, before);
  for (std::uint32_t number = 1; number <= 3; ++number)
    job.core.on_report(report_on(*before.newest(), number, FollowerState::kCurrent), {},
                       tracker::Lease{0, number == 1});
  const ReleaseList list = job.next_write()->releases;
  RolloutObserver observer(list, *list.newest(), {});
  const RolloutProgress progress =
      poll(observer, {report_on(*list.newest(), 1, FollowerState::kCurrent)}, {}, {},
           kUnixMs / 1000 + 7200);
  CHECK_THAT(progress.halted, Catch::Contains("2 hosts that these trackers have not heard of"));
}

TEST_CASE("record numbers keep rising with time after a wrong clock has put them ahead") {
  constexpr std::uint64_t kAhead = kUnixMs / 1000 + 1'000'000;
  ReleaseList list = list_of("p");
  Job job(publishing(200));
  job.reaches_all = false;
  SECTION("the last record has the right time") {
    list.confirmed_ms = kUnixMs - 60'000;
    job.core.on_record({0, kAhead}, list);
    CHECK(job.next_write()->number == kAhead + 61);
  }
  SECTION("it is from the future, and no host shows that it is the last") {
    list.confirmed_ms = kAhead * 1000;
    job.core.on_record({0, kAhead}, list);
    CHECK_FALSE(job.next_write());
    CHECK(job.result->error().code == ErrorCode::kUnreachable);
  }
}

TEST_CASE("a wait fails on a silent canary, but not on the silence of its owners") {
  const ReleaseList list = list_of("pc", 1);
  RolloutObserver observer(list, *list.newest(), {});
  const HostReport canary = report_on(*list.newest(), 1, FollowerState::kCurrent, 2);
  const Time back = Time() + 10min;
  Time now = back;
  RolloutProgress progress;
  for (; progress.outcome == RolloutProgress::Outcome::kRunning; now += 1s)
    progress = poll(observer, {canary}, now, now - Time());
  CHECK(now - back == kHostSilence + 2s);
  CHECK(progress.unsigned_event == ReleaseEvent::kFailed);
  CHECK(progress.failed.at(0).why == "it has stopped responding");
}

TEST_CASE("a silent canary fails the release only if the waiting hosts can be heard") {
  const ReleaseList list = list_of("pc");
  RolloutObserver observer(list, *list.newest(), {});
  const HostReport canary = report_on(*list.newest(), 1, FollowerState::kCurrent, 2);
  HostReport other = report_on(*list.newest(), 2, FollowerState::kWaiting);
  const bool is_heard = GENERATE(false, true);
  RolloutProgress progress;
  for (Time now{}; now < Time() + 2 * kHostSilence; now += 1s, other.sequence.second += is_heard)
    progress = poll(observer, {canary, other}, now);
  CHECK((progress.outcome == RolloutProgress::Outcome::kFailed) == is_heard);
}

TEST_CASE("a wait does not succeed while hosts that have switched are silent or fail checks") {
  const ReleaseList list = list_of("pp");
  RolloutObserver observer(list, *list.newest(), {});
  HostReport first = report_on(*list.newest(), 1, FollowerState::kCurrent);
  const bool is_silent = GENERATE(false, true);
  if (!is_silent) first.checked_ms = HostReport::kCheckFails;
  const auto progress_at = [&](Time now, bool is_busy) {
    const auto state = is_busy ? FollowerState::kFetching : FollowerState::kCurrent;
    first.sequence.second += !is_silent;
    return poll(observer,
                {first, report_on(*list.newest(), 2, state), report_on(*list.newest(), 3, state)},
                now);
  };
  Time now{};
  for (; now < Time() + 2 * kHostSilence; now += 1s)
    REQUIRE(progress_at(now, now <= Time() + kHostSilence).outcome ==
            RolloutProgress::Outcome::kRunning);
  CHECK_THAT(progress_at(now, false).halted, Catch::Contains("web-1"));
  first = report_on(*list.newest(), 1, FollowerState::kCurrent);
  CHECK(progress_at(now, false).outcome == RolloutProgress::Outcome::kRolledOut);
}

TEST_CASE("a wait does not succeed while a live host has not reacted to the release") {
  const ReleaseList list = list_of("pp");
  RolloutObserver observer(list, *list.newest(), {});
  const auto outcome_with = [&](const Release& second, Time now) {
    return poll(observer,
                {report_on(*list.newest(), 1, FollowerState::kCurrent),
                 report_on(second, 2, FollowerState::kCurrent)},
                now)
        .outcome;
  };
  CHECK(outcome_with(*list.fallback(), Time() + 1s) == RolloutProgress::Outcome::kRunning);
  CHECK(outcome_with(*list.newest(), Time() + 2s) == RolloutProgress::Outcome::kRolledOut);
}

TEST_CASE("hosts that are replaced during an outage do not keep a release failed") {
  const ReleaseList list = list_of("pp");
  const Release& release = *list.newest();
  const bool was_healthy = GENERATE(false, true);
  FleetView during, after;
  for (const std::uint32_t number : {1, 2, 3}) {
    HostReport host = report_on(release, number, FollowerState::kFailed);
    host.age = host.was_healthy = was_healthy;
    during.add(host, {});
  }
  after.add_outcome({release.attempt(), kFleetStage, during.tally(list, {}).needed});
  CHECK(after.tally(list, {}).has_failed);
  after.add(report_on(release, 3, FollowerState::kCurrent), {});
  CHECK(after.tally(list, {}).has_failed == !was_healthy);
}

TEST_CASE("a wait does not fail a rollback for good") {
  ReleaseList list = list_of("pfp");
  list.releases.back().restores = 1;
  RolloutObserver observer(list, *list.newest(), {});
  const auto progress = poll(observer, {report_on(*list.newest(), 1, FollowerState::kFailed)}, {});
  CHECK(progress.outcome == RolloutProgress::Outcome::kFailed);
  CHECK_FALSE(progress.unsigned_event);
}

TEST_CASE("only a rollback ends a release that most hosts run, and have been healthy on") {
  ReleaseList list = list_of("pp");
  list.confirmed_ms = kUnixMs - 1000;
  const bool was_healthy = GENERATE(false, true), has_fallen_back = GENERATE(false, true);
  HostReport host = report_on(*list.newest(), 1, FollowerState::kFailed);
  host.age = was_healthy || has_fallen_back;
  host.runs -= has_fallen_back;
  host.was_healthy = was_healthy && !has_fallen_back;

  RolloutObserver observer(list, *list.newest(), {});
  const RolloutProgress progress = poll(observer, {host}, {});
  CHECK(progress.outcome == RolloutProgress::Outcome::kFailed);
  CHECK(progress.release.state == ReleaseState::kFailed);
  CHECK(progress.unsigned_event.has_value() == !host.was_healthy);

  Job job(publishing(200));
  job.core.on_record({0, 7}, list);
  job.core.on_report(host, {});
  const ReleaseList next = job.next_write()->releases;
  CHECK(next.find(2)->state ==
        (host.was_healthy ? ReleaseState::kPromoted : ReleaseState::kFailed));
  CHECK(next.fallback()->number == host.runs - (!host.was_healthy && !has_fallen_back));
}

TEST_CASE("the fallback is the release that most hosts run, and the last proven one is kept") {
  ReleaseList list = list_of("ppppf");
  list.confirmed_ms = kUnixMs - 1000;
  list.releases[0].has_passed_probation = list.releases[2].is_unproven = true;
  HostReport host = report_on(*list.newest(), 1, FollowerState::kWaiting);
  host.runs = 3;
  host.age = 1;
  Job job(publishing(200));
  job.core.on_record({0, 7}, list);
  job.core.on_report(host, {});
  list = ReleaseList::decode(job.next_write()->releases.encode()).value();
  CHECK(list.fallback()->number == 3);
  for (std::uint8_t number = 10; number < 20; ++number) list.add({.content = content(number)});
  CHECK(list.is_needed(list.releases.front()));
  CHECK(list.releases.front().number == 1);
}

TEST_CASE("a wait advises no rollback of a rollback") {
  ReleaseList list = list_of("ppf");
  list.add({.content = content(2), .restores = 2});
  RolloutObserver observer(list, *list.newest(), {});
  const RolloutProgress progress =
      poll(observer, {report_on(*list.newest(), 1, FollowerState::kFailed)}, {});
  CHECK(progress.outcome == RolloutProgress::Outcome::kFailed);
  CHECK(progress.last_good == 0);
}

TEST_CASE("a further release does not make a silent majority disappear") {
  ReleaseList list = list_of(GENERATE("pp", "ppp", "pppp"));
  list.releases[0].hosts = 3;
  for (Release& release : list.releases) release.time += release.number > 1 ? 10'000 : 0;
  RolloutObserver observer(list, *list.newest(), {});
  const bool are_forgotten = GENERATE(false, true);
  for (std::uint32_t host = 2; host <= 3 && !are_forgotten; ++host)
    observer.on_report(report_on(list.releases[0], host, FollowerState::kCurrent), {},
                       tracker::Lease{60'000, false});
  const auto progress =
      poll(observer, {report_on(*list.newest(), 1, FollowerState::kCurrent)}, {}, {}, 10'010);
  CHECK_THAT(progress.halted, Catch::Contains("most hosts that ran release 1"));
}

TEST_CASE("a wait ends without the hosts that are down, but not without any host") {
  const ReleaseList list = list_of("pp");
  RolloutObserver observer(list, *list.newest(), {});
  const HostReport silent = report_on(list.releases[0], 1, FollowerState::kCurrent);
  Time now{};
  for (; now < Time() + kReactionTime + 2s; now += 1s)
    CHECK(poll(observer, {silent}, now).outcome == RolloutProgress::Outcome::kRunning);
  HostReport other = report_on(*list.newest(), 2, FollowerState::kCurrent);
  other.has_just_joined = true;
  CHECK_THAT(poll(observer, {silent, other}, now).halted,
             Catch::Contains("most hosts that ran release 1: web-1"));
  const RolloutProgress progress =
      poll(observer, {silent, other, report_on(*list.newest(), 3, FollowerState::kCurrent)}, now);
  CHECK(progress.outcome == RolloutProgress::Outcome::kRolledOut);
  CHECK(progress.down.size() == 1);
  observer.on_releases(list_of("ppp"));
  CHECK(observer.on_poll_end({true, 1h}, now, 0).outcome == RolloutProgress::Outcome::kSuperseded);
}

TEST_CASE("a wait counts the hosts that only earlier owners have heard of") {
  ReleaseList list = list_of("pp");
  list.releases[0].hosts = 3;
  const auto outcome_at = [&](std::int64_t unix_time) {
    RolloutObserver observer(list, *list.newest(), {});
    return poll(observer, {report_on(*list.newest(), 1, FollowerState::kCurrent)}, {}, {},
                unix_time)
        .outcome;
  };
  CHECK(outcome_at(3000) == RolloutProgress::Outcome::kRolledOut);
  CHECK(outcome_at(4000) == RolloutProgress::Outcome::kRunning);
  ++list.releases[1].promotions;
  CHECK(outcome_at(4000) == RolloutProgress::Outcome::kRolledOut);
}

TEST_CASE("a wait gives added hosts that fail the probation to recover") {
  ReleaseList list = list_of("pp");
  list.releases.back().hosts = 1;
  RolloutObserver observer(list, *list.newest(), {});
  HostReport old = report_on(*list.newest(), 1, FollowerState::kCurrent),
             added = report_on(*list.newest(), 2, FollowerState::kFailed);
  added.is_newcomer = added.has_just_joined = true;
  CHECK(poll(observer, {old, added}, {}).outcome == RolloutProgress::Outcome::kRunning);
  old.outcome.stage = kRolloutComplete;
  const RolloutProgress progress = poll(observer, {old, added}, Time() + 1s);
  CHECK(progress.outcome == RolloutProgress::Outcome::kFailed);
  CHECK_FALSE(progress.unsigned_event);
}

TEST_CASE("a failed rollback is not repeated by accident") {
  ReleaseList list = list_of(GENERATE("pff", "pfff"));
  list.releases[2].content = content(1);
  list.releases[2].restores = 1;
  Job again({ListChange::Kind::kRollBack});
  again.core.on_record({0, 7}, list);
  REQUIRE_FALSE(again.next_write());
  CHECK(again.result->error().code == ErrorCode::kExists);
}

TEST_CASE("a rollback that changes no file says how to leave that content") {
  ReleaseList list = list_of("ppc");
  list.releases[2].content = content(2);
  Job job({ListChange::Kind::kRollBack});
  job.core.on_record({0, 7}, list);
  REQUIRE(job.next_write());
  CHECK_THAT(job.notices, Catch::Contains("changes no file") && Catch::Contains("--rollback 1"));
}
