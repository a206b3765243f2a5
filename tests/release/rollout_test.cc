#include "release/rollout.h"

#include <catch2/catch.hpp>

#include "tests/release/rollout_fixtures.h"

using namespace p2p;
using namespace p2p::fixtures;
using namespace std::chrono_literals;

namespace {

struct Host {
  explicit Host(const std::string& zone = "", std::optional<ContentId> has = {},
                const HostMemory& stored = {}, bool is_careful = false)
      : core({host_id(zone_hash(zone) / 2 + 100), zone,
              is_careful ? std::optional<Duration>(3s) : std::nullopt, is_careful},
             stored, has) {}

  // The release that it was last told to install; 0 if none. Checks end as `check_result` says.
  std::uint64_t installs() {
    std::uint64_t number = 0;
    while (const auto action = core.poll_action()) {
      if (const auto* install = std::get_if<InstallRelease>(&*action)) {
        number = install->release.number;
        installing = install->release.content;
        previous = install->previous;
      }
      if (const auto* retain = std::get_if<RetainReleases>(&*action)) retained = retain->contents;
      if (const auto* report = std::get_if<SendReport>(&*action)) sent = *report;
      if (const auto* save = std::get_if<SaveMemory>(&*action)) memory = save->memory;
      if (const auto* poll = std::get_if<PollReports>(&*action); poll && sample) {
        for (const HostReport& report : *sample) core.on_report(report, now);
        const std::uint32_t serial = gets_turns ? sent.mark.turn.serial : 0;
        core.on_reports_end({.status = {.serial = serial, .is_settled = true}}, now);
      }
      has_switched |= std::holds_alternative<SwitchRelease>(*action);
      if (const auto* check = std::get_if<RunCheck>(&*action)) {
        checked = *check;
        core.on_checked(check_result, now);
      }
    }
    return number;
  }
  std::uint64_t take(const ReleaseList& list) {
    core.on_releases({1, ++records}, list, now);
    const std::uint64_t number = installs();
    return std::max(number, wait(0s));
  }
  std::uint64_t finish(const std::optional<Failure>& failure = std::nullopt) {
    core.on_installed(failure, true, now);
    return installs();
  }
  std::uint64_t fail_twice() {
    finish(Failure{"its command failed"});
    wait(kFirstReleaseRetry);
    return finish(Failure{"its command failed"});
  }
  void begin_before() {
    gets_turns = true;
    has_switched = false;
    core.on_staged(now);
    wait(1s);
    REQUIRE(has_switched);
    checked.reset();
  }
  void fail_before() {
    core.on_installed(Failure{"its --before failed"}, false, now);
    wait(0s);
  }
  void run_first_release() {
    take(list_of("p"));
    finish();
  }
  void fail_one_check() {
    check_result = Failure{"its check failed"};
    wait(3s);
    check_result.reset();
  }
  std::uint64_t wait(Duration duration) {
    std::uint64_t number = 0;
    const Time end = now + duration;
    while (core.next_timeout() <= end) {
      now = std::max(now, core.next_timeout());
      core.on_timeout(now);
      number = std::max(number, installs());
    }
    now = end;
    return number;
  }
  std::uint64_t hear(const HostReport& report) {
    sample = {report};
    return wait(std::chrono::seconds(kBakeSeconds / kCanaryPolls));
  }

  HostRollout core;
  Time now{};
  std::uint64_t records = 0;
  bool has_switched = false, gets_turns = false;
  SendReport sent;
  HostMemory memory;
  ContentId installing;
  std::optional<Installation> previous;
  std::optional<RunCheck> checked;
  std::vector<ContentId> retained;
  std::optional<Failure> check_result;
  std::optional<std::vector<HostReport>> sample = std::vector<HostReport>();  // none: no response
};

}  // namespace

TEST_CASE("a host installs each release, and tries again with growing waits") {
  Host host;
  CHECK(host.take({}) == 0);
  CHECK(host.take(list_of("pp")) == 2);
  CHECK(host.sent.report.state == FollowerState::kFetching);
  Duration retry = kFirstReleaseRetry;
  for (int i = 0; i < 10; ++i) {
    CHECK(host.finish(Failure{"its command failed"}) == 0);
    CHECK(host.sent.report.state == FollowerState::kFailed);
    CHECK(host.wait(retry - 1ms) == 0);
    CHECK(host.wait(1ms) == 2);
    retry = std::min(2 * retry, kLastReleaseRetry);
  }
  CHECK(host.finish() == 0);
  CHECK(host.sent.report.state == FollowerState::kCurrent);
  CHECK(host.wait(1h) == 0);
  CHECK(host.take(list_of("pp")) == 0);
  CHECK(host.take(list_of("ppp")) == 3);
}

TEST_CASE("other hosts follow a canary that has baked, remember that, and tell new hosts") {
  const ReleaseList list = list_of("pc");
  Host canary("canary", content(1)), other("rack-2", content(1)), late;
  CHECK(canary.take(list) == 2);
  CHECK(other.take(list) == 1);
  canary.finish();
  canary.wait(59s);
  other.wait(1h);
  CHECK(other.hear(canary.sent.report) == 0);
  CHECK(other.sent.report.state == FollowerState::kWaiting);
  canary.wait(1s);
  CHECK(other.hear(canary.sent.report) == 2);

  Host restarted("rack-2", content(1), other.memory);
  CHECK(restarted.take(list) == 2);
  restarted.finish();
  CHECK(restarted.sent.is_polled);
  CHECK(late.take(list) == 1);
  CHECK(late.hear(restarted.sent.report) == 2);
}

TEST_CASE("a failed check or a freeze restarts the bake time") {
  Host canary("canary", content(1), {}, true);
  canary.take(list_of("pc"));
  canary.finish();
  canary.wait(50s);
  CHECK(canary.sent.report.healthy_seconds > 40);
  SECTION("a check") {
    canary.check_result = Failure{"its check failed"};
    CHECK(canary.wait(3s) == 0);
    canary.check_result.reset();
  }
  SECTION("a freeze") { canary.now += kCanaryHeartbeat + kMaxHeartbeatDelay + 1s; }
  canary.wait(30s);
  CHECK(canary.sent.report.state == FollowerState::kCurrent);
  CHECK(canary.sent.report.healthy_seconds <= 30);
}

TEST_CASE("a host rolls back if asked to, also after a restart, but not after the probation") {
  Host host("", content(1), {}, true);
  CHECK(host.take(list_of("pfp")) == 3);
  CHECK(std::ranges::count(host.retained, content(1)) > 0);
  host.finish();
  host.check_result = Failure{"its check failed", "500"};
  SECTION("soon") {
    CHECK(host.wait((kFailedChecks - 1) * 3s) == 0);
    CHECK(host.wait(3s + kFirstCanaryPoll) == 1);
    Host restarted("", content(1), host.memory, true);
    CHECK(restarted.take(list_of("pfp")) == 1);
    CHECK(restarted.sent.report.output == "500");
    CHECK(restarted.take(list_of("pfpp")) == 4);
  }
  SECTION("late") {
    const auto failure = std::exchange(host.check_result, std::nullopt);
    host.wait(kProbation + 5s);
    host.check_result = failure;
    CHECK(host.wait(1h) == 0);
  }
  CHECK(host.sent.report.number == 3);
  CHECK(host.sent.report.state == FollowerState::kFailed);
}

TEST_CASE("a waiting host runs the last good release, and no host is downgraded") {
  Host fresh, behind("", content(1)), ahead("", content(3)), canary("canary", content(2));
  for (Host* host : {&fresh, &behind}) CHECK(host->take(list_of("ppcc")) == 2);
  CHECK(ahead.take(list_of("ppcc")) == 3);
  CHECK(Host().take(list_of("c")) == 0);
  CHECK(Host().take(list_of("pf")) == 1);
  CHECK(canary.take(list_of("ppc")) == 3);
  canary.finish();
  ReleaseList elsewhere = list_of("ppcc");
  elsewhere.releases.back().canary->zone = "rack-2";
  CHECK(canary.take(elsewhere) == 0);
  CHECK(canary.sent.report.last_canary == 3);
}

TEST_CASE("a new host keeps away from a promoted release while it fails on most hosts") {
  ReleaseList list = list_of("pp");
  list.releases.back().hosts = 1;
  Host host;
  host.sample = {report_on(*list.newest(), 1, FollowerState::kFailed)};
  CHECK(host.take(list) == 2);
  host.core.on_staged(host.now);
  CHECK(host.wait(0s) == 1);
  CHECK_FALSE(host.has_switched);
  host.finish();
  CHECK(host.wait(1h) == 0);
  host.sample = {report_on(*list.newest(), 1, FollowerState::kCurrent)};
  CHECK(host.wait(kMaxCanaryPoll) == 2);
}

TEST_CASE("a canary that has seen an outage gives the others a head start, and stays meanwhile") {
  const ReleaseList list = list_of("pc");
  Host host("canary", content(1), {}, true);
  host.take(list);
  host.finish();
  HostReport other = report_on(*list.newest(), 1, FollowerState::kWaiting);
  other.checked_ms = HostReport::kCheckFails;
  host.check_result = Failure{"its check failed"};
  CHECK(host.hear(other) + host.wait(20s) == 0);
  host.sample.reset();
  CHECK(host.wait(1min) == 0);
  other.checked_ms = 1;
  for (other.healthy_seconds = 0; other.healthy_seconds < 40; other.healthy_seconds += 3) {
    ++other.sequence.second;
    host.sample = {other};
    CHECK(host.wait(3s) == 0);
  }
  other.healthy_seconds = 60;
  ++other.sequence.second;
  CHECK(host.hear(other) == 1);
}

TEST_CASE("a host that alone fails on the fallback is no witness, even if most have switched") {
  ReleaseList list = list_of("pp");
  list.releases.back().max_unavailable = 1;
  Host host("", content(1), {}, true);
  host.run_first_release();
  host.check_result = Failure{"its check failed"};
  host.wait(20s);
  host.gets_turns = true;
  const bool is_outage = GENERATE(false, true);
  HostReport waiting = report_on(*list.newest(), 1, FollowerState::kWaiting);
  waiting.is_failing = is_outage;
  host.sample = {waiting, report_on(*list.newest(), 2, FollowerState::kCurrent),
                 report_on(*list.newest(), 3, FollowerState::kCurrent)};
  host.take(list);
  host.core.on_staged(host.now);
  host.wait(10s);
  CHECK(host.memory.is_newcomer == !is_outage);
}

TEST_CASE("a host without an owner rolls back by itself, and asks later whether that was right") {
  Host host("canary", content(1), {}, true);
  host.sample.reset();
  host.take(list_of("pc"));
  host.core.on_staged(host.now);
  host.wait(kClaimTimeout);
  CHECK(host.has_switched);
  CHECK(host.fail_twice() == 0);
  CHECK(host.wait(kClaimTimeout) == 1);
  CHECK_FALSE(host.sent.report.has_rejected);

  HostReport other = report_on(*list_of("pc").newest(), 1, FollowerState::kWaiting);
  other.is_failing = GENERATE(false, true);
  CHECK(host.hear(other) == (other.is_failing ? 2 : 0));
  CHECK(host.sent.report.has_rejected == !other.is_failing);
}

TEST_CASE("a canary neither gives evidence nor rolls back while the other hosts fail too") {
  const ReleaseList list = list_of("pc");
  Host canary("canary", content(1), {}, true);
  HostReport other = report_on(*list.newest(), 1, FollowerState::kWaiting);
  other.is_failing = true;
  canary.sample = {other};
  canary.take(list);
  canary.check_result = Failure{"its check failed"};
  canary.finish();
  CHECK(canary.wait(30s) == 0);
  CHECK(canary.sent.report.is_unconfirmed);
  CHECK(canary.hear(report_on(*list.newest(), 1, FollowerState::kWaiting)) == 1);
  CHECK(canary.sent.report.has_rejected);
}

TEST_CASE("no host rolls a rollback back, or a release whose probation others have passed") {
  ReleaseList list = list_of("ppp");
  Host host("", content(2), {}, true);
  SECTION("a rollback") { list.releases.back().restores = 1; }
  SECTION("a proven release") {
    host.sample = {report_on(*list.newest(), 1, FollowerState::kCurrent)};
    host.sample->front().outcome.stage = kRolloutComplete;
  }
  host.take(list);
  host.check_result = Failure{"its check failed"};
  host.finish();
  CHECK(host.wait(1h) == 0);
}

TEST_CASE("a canary that has rolled back tries again when the release is promoted") {
  ReleaseList list = list_of("pc");
  Host canary("canary", content(1), {}, true);
  canary.take(list);
  canary.fail_twice();
  CHECK(canary.wait(kFirstCanaryPoll) == 1);
  canary.finish();
  list.apply(list.newest()->tag(), ReleaseEvent::kForced);
  ++list.releases.back().promotions;
  CHECK(canary.take(list) == 2);
  CHECK(canary.sent.report.state == FollowerState::kFetching);
}

TEST_CASE("a host rolls back only to the fallback of the order") {
  Host host("", content(2), {}, true);
  host.take(list_of("pp"));
  host.finish();
  ReleaseList anew{0, {}, RecordRank{1, 2}};
  anew.add({0, 9, content(9)});
  const bool has_none = GENERATE(false, true);
  host.take(has_none ? anew : list_of("ppp"));
  for (int failures = 0; failures < 2; ++failures) {
    host.fail_twice();
    host.wait(1min);
    CHECK(host.installing == content(has_none ? 9 : 2));
  }
}

TEST_CASE("a rollback that the history has lost strikes its releases on other hosts") {
  ReleaseList lost = list_of("pf");
  lost.add({.time = 3, .content = content(1), .nonce = 30, .restores = 1});
  ReleaseList restored = list_of("ppc");
  restored.releases.back().time = 4;
  Host old("", content(1)), added;
  old.take(lost);
  old.finish();
  CHECK(old.take(restored) == 1);
  CHECK_FALSE(old.sent.report.is_forked);
  added.take(restored);
  CHECK(added.hear(old.sent.report) == 1);
}

TEST_CASE("a host is not downgraded by a record that continues an older history") {
  Host host("", content(3));
  host.take(list_of("ppp"));
  host.finish();
  ReleaseList fork = list_of("p");
  host.take(fork);
  CHECK(host.installing == content(3));
  Host restarted("", content(3), host.memory);
  fork.add({0, 9, content(9), {}, "", "", CanaryStage{0, "canary", 1}});
  restarted.take(fork);
  CHECK(restarted.installing == content(3));
  fork.apply(fork.newest()->tag(), ReleaseEvent::kForced);
  restarted.take(fork);
  CHECK(restarted.installing == content(3));
  CHECK(restarted.sent.report.is_forked);
  SECTION("the operator starts over") { fork.origin = {1, 3}; }
  SECTION("an earlier version has published it later") { fork.origin.reset(); }
  restarted.take(fork);
  CHECK(restarted.installing == content(9));
}

TEST_CASE("if no host was there for the draw, one that finds no canary volunteers") {
  ReleaseList list = list_of("c");
  CanaryStage& stage = list.releases.back().canary.emplace(CanaryStage{10, "", kBakeSeconds});
  stage.draw({}, {});
  Host first, second("rack-2");
  for (Host* host : {&first, &second}) CHECK(host->take(list) == 0);
  CHECK(first.hear(second.sent.report) == 1);
  CHECK(second.hear(first.sent.report) == 0);
}

TEST_CASE("a clone of a canary is no canary, and keeps its release") {
  Host canary("canary", content(1));
  canary.take(list_of("pc"));
  canary.finish();
  Host clone("", content(2), canary.memory);
  CHECK(clone.take(list_of("pc")) == 2);
  CHECK_FALSE(clone.sent.report.is_canary);
}

TEST_CASE("a host whose release was deleted reports that, and does not skip the canary stage") {
  Host waiting("", content(1));
  waiting.take(list_of("pc"));
  waiting.finish();
  CHECK(waiting.sent.report.runs == 1);
  CHECK(waiting.core.on_current_lost({}));
  CHECK(waiting.installs() == 1);
  CHECK(waiting.sent.report.runs == 0);
  CHECK_FALSE(waiting.core.on_current_lost({}));
}

TEST_CASE("a stale record does not revive a release that the host knows to have failed") {
  Host host("", content(1));
  host.take(list_of("pf"));
  Host restarted("", content(1), host.memory);
  CHECK(restarted.take(list_of("ppc")) == 1);
}

TEST_CASE("another host steps in for a wave whose hosts are gone") {
  ReleaseList list = list_of("pc");
  list.releases.back().canary->waves = {{0, 1}};
  Host canary("canary", content(1)), other("", content(1));
  for (Host* host : {&canary, &other}) {
    host->take(list);
    host->finish();
  }
  canary.wait(61s);
  CHECK(other.hear(canary.sent.report) + other.wait(kHostSilence) == 0);
  CHECK(other.wait(30s) == 2);
  CHECK(other.sent.report.stage == 1);
}

TEST_CASE("a command that fails once is no evidence, and causes no rollback") {
  Host host("", content(1), {}, true);
  host.run_first_release();
  host.take(list_of("pp"));
  host.finish(Failure{"its command failed"});
  CHECK(host.wait(kFirstReleaseRetry - 1ms) == 0);
  CHECK(host.sent.report.is_unconfirmed);
  CHECK(host.wait(1ms) == 2);
  host.finish(Failure{"its command failed"});
  CHECK(host.wait(1s) == 1);
  CHECK(host.sent.report.has_rejected);
}

TEST_CASE("a host is unsteady until three checks have passed, and keeps a completed bake time") {
  Host canary("canary", content(1), {}, true);
  ReleaseList list = list_of("pc", 2);
  canary.take(list);
  canary.finish();
  canary.wait(63s);
  CHECK_FALSE(canary.sent.report.is_unsteady());
  canary.fail_one_check();
  canary.wait(6s);
  CHECK(canary.sent.report.is_unsteady());
  canary.wait(3s);
  CHECK_FALSE(canary.sent.report.is_unsteady());
  CHECK(canary.sent.report.healthy_seconds >= kBakeSeconds);
}

TEST_CASE("neither failed checks nor a restart begin the probation again") {
  Host host("", content(1), {}, true);
  host.run_first_release();
  host.take(list_of("pp"));
  host.finish();
  host.wait(5min - 3s);
  host.fail_one_check();
  Host restarted("", content(2), host.memory, true);
  restarted.take(list_of("pp"));
  restarted.finish();
  restarted.fail_one_check();
  restarted.wait(4min + 50s);
  CHECK(restarted.memory.outcome.stage == kFleetStage);
  SECTION("it ends") {
    restarted.wait(15s);
    CHECK(restarted.memory.outcome.stage == kRolloutComplete);
  }
  SECTION("the owners are down") {
    restarted.sample.reset();
    restarted.wait(1min);
  }
  restarted.check_result = Failure{"its check failed"};
  CHECK(restarted.wait(1min) == 0);
  restarted.sample.emplace();
  CHECK(restarted.wait(1h) == 0);
}

TEST_CASE("a host that was not healthy before its switch gives no evidence, and tries again") {
  const bool is_new = GENERATE(false, true);
  Host host("", is_new ? std::nullopt : std::optional(content(1)), {}, true);
  const auto stage = [&] {
    host.core.on_staged(host.now);
    host.wait(0s);
    host.finish();
  };
  if (!is_new) {
    host.run_first_release();
    host.check_result = Failure{"its check failed"};
    host.wait(1min);
  }
  CHECK(host.take(list_of("pp")) == 2);
  stage();
  host.check_result = Failure{"its check failed"};
  CHECK(host.wait(15s) == 1);
  CHECK(host.sent.report.is_newcomer);
  stage();
  host.check_result.reset();
  CHECK(host.wait(3s) == 2);
  CHECK_FALSE(host.sent.report.has_rejected);
}

TEST_CASE("hosts that are down try a limited release one at a time, until it is healthy on one") {
  Host host("", content(1), {}, true);
  host.run_first_release();
  ReleaseList list = list_of("pp");
  list.releases.back().restores = 1;  // so that the host stays on it
  host.take(list);
  host.check_result = Failure{"its check failed"};
  host.finish();
  host.wait(1min);

  list.releases.back().is_unproven = true;
  list.add({.time = 3, .content = content(3), .nonce = 30, .max_unavailable = 1});
  HostReport first = report_on(*list.newest(), 1, FollowerState::kFetching);
  first.runs = 3;
  host.sample = {first};
  host.gets_turns = true;
  CHECK(host.take(list) == 3);
  host.core.on_staged(host.now);
  host.wait(20s);
  host.core.on_reports_end({.status = {.is_settled = true}},
                           host.now);  // of a poll that a later one has replaced
  host.installs();
  CHECK_FALSE(host.has_switched);
  host.hear(report_on(*list.newest(), 1, FollowerState::kCurrent));
  CHECK(host.has_switched);
}

TEST_CASE("a new host keeps away from a hotfix on which no host has recovered") {
  const ReleaseList list = list_of("pp");
  Host host;
  host.sample = {report_on(*list.newest(), 1, FollowerState::kFailed)};
  host.sample->front().is_newcomer = true;
  host.sample->front().runs = 2;
  host.take(list);
  host.core.on_staged(host.now);
  CHECK(host.wait(0s) == 1);
  host.sample = {report_on(*list.newest(), 1, FollowerState::kCurrent)};
  CHECK(host.wait(kMaxCanaryPoll) == 2);
}

TEST_CASE("one sick host beside a healthy one does not keep a canary from rolling back") {
  const ReleaseList list = list_of("pc");
  Host canary("canary", content(1), {}, true);
  canary.sample = {report_on(*list.newest(), 1, FollowerState::kWaiting),
                   report_on(*list.newest(), 2, FollowerState::kWaiting)};
  canary.sample->front().is_failing = true;
  canary.take(list);
  canary.check_result = Failure{"its check failed"};
  canary.finish();
  CHECK(canary.wait(30s) == 1);
}

TEST_CASE("a release whose checks only ever flap has never been healthy") {
  Host host("", content(1), {}, true);
  host.run_first_release();
  const ReleaseList list = list_of("pp");
  host.take(list);
  host.check_result = Failure{"its check failed"};
  host.finish();
  for (int flap = 0; flap < 20; ++flap) {
    host.fail_one_check();
    host.wait(3s);
  }
  CHECK(host.sent.report.is_unsteady());
  FleetView fleet;
  fleet.add(host.sent.report, host.now);
  CHECK(fleet.assess(list, host.now).last_good()->number == 1);
}

TEST_CASE("a canary that has broken all hosts gets a limited rollback or fix first") {
  ReleaseList list = list_of("pfp");
  list.releases.back().max_unavailable = 1;
  const Release& next = *list.newest();
  const bool is_rollback = GENERATE(false, true);
  FleetView fleet;
  for (std::uint32_t number = 2; number < 20; ++number) {
    HostReport other =
        report_on(next, number, is_rollback ? FollowerState::kFailed : FollowerState::kWaiting);
    other.runs = is_rollback ? 3 : 1;
    other.age = other.was_healthy = is_rollback;
    other.is_failing = !is_rollback;
    fleet.add(other, {});
  }
  CHECK(fleet.may_skip_queue(report_on(next, 1, FollowerState::kWaiting), next, {}));
}

TEST_CASE("a host that never left the target of a limited rollback does not hold it up") {
  Host host("", content(1), {}, true);
  host.run_first_release();
  host.check_result = Failure{"its check failed"};
  host.wait(GENERATE(0s, 30s));
  ReleaseList list = list_of("pfp");
  list.releases.back().content = content(1);
  list.releases.back().restores = list.releases.back().max_unavailable = 1;
  host.take(list);
  host.finish();
  host.wait(GENERATE(3s, 30s));
  CHECK(host.sent.mark.turn.state == tracker::Turn::State::kNone);

  const Time now = host.now + GENERATE(0s, 60s);  // it may also die
  FleetView fleet;
  fleet.add(host.sent.report, host.now);
  fleet.add(report_on(*list.newest(), 1, FollowerState::kWaiting), now);
  CHECK_FALSE(fleet.tally(list, now).has_failed);
  CHECK(fleet.may_spread(list, *list.newest(), now));
}

TEST_CASE("a flapping host shows at the tracker, and blocks turns unless it flapped before") {
  Host host("", content(1), {}, true);
  host.run_first_release();
  const auto flap = [&] {
    for (int round = 0; round < 6; ++round) {
      host.fail_one_check();
      host.wait(6s);
    }
  };
  const ReleaseList list = list_of("pp");
  const auto may_go_on = [&] {
    FleetView fleet;
    fleet.add(host.sent.report, host.now);
    return fleet.may_spread(list, *list.newest(), host.now);
  };
  flap();
  CHECK(host.sent.shown.why == "it is not healthy on release 1");
  host.take(list);
  host.core.on_staged(host.now);
  host.wait(0s);
  REQUIRE(host.has_switched);
  host.finish();
  flap();
  CHECK(may_go_on());
  host.wait(9s);
  CHECK(host.sent.shown.why.empty());
  flap();
  CHECK_FALSE(may_go_on());
}

TEST_CASE("a hotfix's canary is not the last healthy host") {
  const ReleaseList list = list_of("pp");
  const std::uint32_t healthy = GENERATE(range(0u, 4u));
  std::vector<HostReport> live;
  for (std::uint32_t host = 0; host < 4; ++host)
    live.push_back(report_on(*list.newest(), host,
                             host == healthy ? FollowerState::kCurrent : FollowerState::kFailed));
  CanaryStage stage{250, ""};
  stage.draw(live, {});
  CHECK(stage.canaries == 1);
  CHECK_FALSE(stage.includes(host_id(healthy), content(3), ""));
}

TEST_CASE("a host does not leave a release that has worked for the target of a failed rollback") {
  ReleaseList list = list_of("pffp");
  const bool has_failed = GENERATE(false, true);
  if (has_failed) {
    list.releases[2].content = content(1);
    list.releases[2].restores = 1;
  }
  Host host("", content(2), {}, true);
  REQUIRE(host.take(list) == 4);
  CHECK((list.advised_rollback() == nullptr) == has_failed);
  const bool has_worked = GENERATE(false, true);
  if (!has_worked) host.check_result = Failure{"its check failed"};
  host.finish();
  host.check_result = Failure{"its check failed"};
  CHECK(host.wait(1min) == (has_failed && has_worked ? 0 : 1));
}

TEST_CASE("a canary that was switched back by hand does not pass its stage") {
  Host canary("canary", content(1), {}, GENERATE(false, true));
  canary.take(list_of("pc"));
  canary.finish();
  canary.core.see_current(content(1));
  canary.wait(5min);
  CHECK(canary.sent.report.outcome.stage == 0);
  CHECK(canary.sent.report.why == "it was switched by hand");
}

TEST_CASE("a canary that stays down after its rollback still gives evidence") {
  Host canary("canary", content(1), {}, true);
  canary.take(list_of("pc"));
  canary.check_result = Failure{"its check failed"};
  canary.finish();
  REQUIRE(canary.wait(30s) == 1);
  canary.finish();
  canary.wait(30s);
  const ReleaseList list = list_of("pfc");
  canary.sample = {report_on(*list.newest(), 1, FollowerState::kWaiting),
                   report_on(*list.newest(), 2, FollowerState::kWaiting)};
  canary.take(list);
  canary.core.on_staged(canary.now);
  canary.wait(1s);
  CHECK_FALSE(canary.sent.report.is_newcomer);
}

TEST_CASE("a later order does not resume the halted release before it") {
  ReleaseList list = list_of(GENERATE("ppc", "ppf"));
  list.releases[1].max_unavailable = 1;
  const auto on_fallback = [&](std::uint32_t checked_ms) {
    HostReport report = report_on(*list.newest(), 1, FollowerState::kWaiting);
    report.age = 1;
    report.checked_ms = checked_ms;
    return report;
  };
  Host host("", content(1), {}, true);
  host.run_first_release();
  host.gets_turns = true;
  host.sample = {on_fallback(HostReport::kCheckFails)};
  REQUIRE(host.take(list) == 2);
  host.core.on_staged(host.now);
  host.wait(40s);
  CHECK_FALSE(host.has_switched);
  host.hear(on_fallback(1));
  CHECK(host.has_switched);
}

TEST_CASE("a host that leaves the queue has been healthy without interruption") {
  ReleaseList list = list_of("pp");
  list.releases[1].max_unavailable = 1;
  Host host("", content(1), {}, true);
  host.run_first_release();
  host.take(list);
  host.core.on_staged(host.now);
  host.wait(1min);
  list.releases[1].state = ReleaseState::kFailed;
  REQUIRE(host.take(list) == 1);
  CHECK(host.sent.report.healthy_seconds >= 50);
}

TEST_CASE("a host that was failing beside healthy ones holds no turn of a rollback") {
  const bool has_fallen_back = GENERATE(false, true);
  Host host("", content(1), {}, true);
  host.take(list_of("pp"));
  host.finish();
  if (!has_fallen_back) host.wait(2 * kProbation);
  host.check_result = Failure{"its check failed"};
  REQUIRE(host.wait(30s) == (has_fallen_back ? 1 : 0));
  if (has_fallen_back) host.finish();
  host.wait(30s);
  ReleaseList list = list_of("pfp");
  list.releases[2].content = content(1);
  list.releases[2].restores = list.releases[2].max_unavailable = 1;
  host.gets_turns = true;
  host.sample = {report_on(*list.newest(), 1, FollowerState::kWaiting)};
  REQUIRE(host.take(list) == 3);
  if (!has_fallen_back) host.core.on_staged(host.now);
  host.wait(2s);
  host.finish();
  host.wait(30s);
  CHECK(host.sent.mark.turn.release != list.newest()->nonce);
  FleetView fleet;
  fleet.add(host.sent.report, host.now);
  fleet.add(host.sample->front(), host.now);
  CHECK_FALSE(fleet.tally(list, host.now).has_failed);
  CHECK(fleet.may_spread(list, *list.newest(), host.now));
}

TEST_CASE("a program gets time to start after a reboot") {
  Host host("", content(1), {}, true);
  host.take(list_of("pp"));
  host.finish();
  Host rebooted("", content(2), host.memory, true);
  rebooted.check_result = Failure{"its check failed"};
  rebooted.take(list_of("pp"));
  rebooted.finish();
  CHECK(rebooted.wait(kHostSilence - 5s) == 0);
  CHECK(rebooted.wait(2min) == 1);
}

TEST_CASE("hosts that are down wait for one that fails on a fix, but not on a rollback") {
  Release release = *list_of("pfp").newest();
  release.max_unavailable = 1;
  release.restores = GENERATE(0, 1);
  FleetView fleet;
  fleet.add(report_on(release, 1, FollowerState::kFailed), {});
  CHECK(fleet.may_skip_queue(report_on(release, 2, FollowerState::kWaiting), release, {}) ==
        (release.restores != 0));
}

TEST_CASE("a promotion does not reopen a probation that has ended") {
  Host host("", content(1), {}, true);
  ReleaseList list = list_of("pp");
  host.take(list);
  host.finish();
  host.wait(2 * kProbation);
  ++list.releases[1].promotions;
  host.take(list);
  host.check_result = Failure{"its check failed"};
  CHECK(host.wait(5min) == 0);
}

TEST_CASE("a rollback pauses while canaries try the files that it leaves") {
  Host host("", content(1));
  host.take(list_of("pp"));
  host.finish();
  ReleaseList list = list_of("pfpc", 1);
  list.releases[2].content = content(1);
  list.releases[2].restores = 1;
  list.releases[3].content = content(2);
  CHECK(host.take(list) == 0);
  CHECK(host.hear(report_on(*list.newest(), 1, FollowerState::kFailed)) == 3);
}

TEST_CASE(
    "a --before that fails twice is evidence, and its host keeps the turn until it recovers") {
  ReleaseList list = list_of("pp");
  list.releases.back().max_unavailable = 1;
  Host host;
  host.run_first_release();
  host.take(list);
  for (const bool is_retry : {false, true}) {
    host.begin_before();
    host.fail_before();
    CHECK(host.wait(2 * kFirstReleaseRetry) == 2);
    CHECK(host.sent.report.state == FollowerState::kFailed);
    CHECK(host.sent.report.has_rejected == is_retry);
    CHECK(host.sent.report.runs == 1);
    CHECK(host.sent.mark.turn.state == tracker::Turn::State::kFailed);
    // Other hosts would take either for an outage of the fallback.
    CHECK_FALSE(host.sent.report.is_unconfirmed);
    CHECK_FALSE(host.sent.report.is_failing);
  }

  host.begin_before();
  host.finish();
  CHECK(host.sent.report.state == FollowerState::kCurrent);
  CHECK(host.sent.mark.turn.state == tracker::Turn::State::kNone);
}

TEST_CASE("a host that is shut down after one failed --before gives up its turn") {
  Host host;
  host.run_first_release();
  host.take(list_of("pp"));
  host.begin_before();
  host.fail_before();
  host.core.stop(host.now);
  host.installs();
  CHECK(host.sent.mark.turn.serial == tracker::Turn::kStopped);
}

TEST_CASE("a host remembers and checks its release after a --before that has not succeeded") {
  Host host("", {}, {}, true);
  host.run_first_release();
  host.take(list_of("pp"));
  host.finish();
  host.take(list_of("ppp"));
  host.begin_before();
  host.wait(5min);
  CHECK(host.sent.report.is_starting);
  CHECK_FALSE(host.checked);

  SECTION("a failure") { host.fail_before(); }
  SECTION("a cancellation") { CHECK(host.take(list_of("pppp")) == 4); }
  SECTION("a restart") {
    host = Host("", content(2), host.memory, true);
    CHECK(host.take(list_of("ppp")) == 3);
  }
  CHECK(host.previous.value().number == 2);
  CHECK(host.checked.value().installed.number == 2);
  CHECK(host.checked.value().previous.value().number == 1);
  CHECK(host.memory.age > kSavedAgeStep);
}

TEST_CASE("a host records a switch that a restart or a cancellation has come too late for") {
  Host host;
  host.run_first_release();
  host.take(list_of("pp"));
  host.finish();
  const ContentId next = content(GENERATE(1, 3));
  ReleaseList list = list_of("ppp");
  list.releases.back().content = next;
  host.take(list);
  host.begin_before();

  list.add({.time = 4, .content = content(4), .nonce = 4});
  SECTION("a restart") {
    host = Host("", next, host.memory);
    host.take(list);
  }
  SECTION("a cancellation") {
    host.take(list);
    host.core.set_current(next);
    host.wait(kInstallHeartbeat);
  }
  CHECK(host.memory.installed.value().number == 3);
  CHECK(host.memory.previous.value().number == 2);
  CHECK(host.memory.age == 0);
}

TEST_CASE("a first release whose --before has failed is not the previous one of the next") {
  Host host;
  host.take(list_of("p"));
  host.begin_before();
  host.fail_before();
  CHECK(host.take(list_of("pp")) == 2);
  CHECK_FALSE(host.previous);
}
