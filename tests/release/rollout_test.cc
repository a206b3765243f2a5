#include "release/rollout.h"

#include <catch2/catch.hpp>

#include "base/random.h"

using namespace p2p;
using namespace std::chrono_literals;

namespace {

ContentId content(std::uint8_t number) {
  ContentId id;
  id.bytes.fill(number);
  return id;
}

// Releases 1 to `last`; those of `steps` go to the zone `canary` first.
ReleaseList releases(std::uint8_t last, const std::vector<std::uint8_t>& steps = {}) {
  ReleaseList list;
  for (std::uint8_t number = 1; number <= last; ++number) {
    Release release;
    release.content = content(number);
    if (std::ranges::count(steps, number) > 0) release.canary = CanaryStage{0, "canary", 60};
    list.add(release);
  }
  return list;
}

struct Host {
  explicit Host(const std::string& zone = "", std::optional<ContentId> has = {})
      : core(signer.id(), zone, has) {}

  // What it is to bring: 0 where nothing is. Other actions are kept.
  std::uint64_t installs() {
    std::uint64_t number = 0;
    while (const auto action = core.poll_action()) {
      if (const auto* bring = std::get_if<InstallRelease>(&*action)) number = bring->release.number;
      if (const auto* one = std::get_if<ReportState>(&*action)) stands = *one;
      asks += std::holds_alternative<PollCanaries>(*action);
    }
    return number;
  }
  // Until `end` nothing is brought but by a timeout.
  std::uint64_t wait_until(Time end) {
    std::uint64_t number = 0;
    while (core.next_timeout() <= end) {
      now = std::max(now, core.next_timeout());
      core.on_timeout(now);
      number = std::max(number, installs());
    }
    now = end;
    return number;
  }
  void hear(std::uint64_t number, HostReport::State state, int hosts = 1) {
    for (int i = 0; i < hosts; ++i) {
      HostReport report;
      report.host.bytes.fill(static_cast<std::uint8_t>(i + 1));
      report.number = number;
      report.state = state;
      core.on_report(report, now);
    }
    core.on_reports_end(now);
  }

  Signer signer = Signer::random();
  HostRollout core;
  Time now{};
  ReportState stands;
  int asks = 0;
};

}  // namespace

TEST_CASE("a host installs each release, and tries again with growing waits") {
  Host host;
  host.core.on_releases(ReleaseList{}, host.now);
  CHECK(host.installs() == 0);
  host.core.on_releases(releases(2), host.now);
  CHECK(host.installs() == 2);
  CHECK(host.stands.state == HostReport::State::kFetching);
  Duration retry = kFirstReleaseRetry;
  for (int i = 0; i < 10; ++i) {
    host.core.on_installed("exit code 4", false, host.now);
    CHECK(host.installs() == 0);
    CHECK(host.stands.state == HostReport::State::kFailed);
    CHECK(host.stands.retry == retry);
    CHECK(host.wait_until(host.now + retry - 1ms) == 0);
    CHECK(host.wait_until(host.now + 1ms) == 2);
    retry = std::min(2 * retry, kLastReleaseRetry);
  }
  host.core.on_installed("", true, host.now);
  CHECK(host.installs() == 0);
  CHECK(host.stands.state == HostReport::State::kCurrent);
  CHECK(host.core.next_timeout() == kNever);
  host.core.on_releases(releases(2), host.now);
  CHECK(host.installs() == 0);
  host.core.on_releases(releases(3), host.now);
  CHECK(host.installs() == 3);
}

TEST_CASE("canaries install a release at once, others once these are healthy") {
  Host first("canary", content(1)), other("rack-2", content(1));
  for (Host* host : {&first, &other}) host->core.on_releases(releases(2, {2}), host->now);
  CHECK(first.installs() == 2);
  CHECK(first.stands.is_canary);
  CHECK(other.installs() == 0);
  CHECK(other.stands.state == HostReport::State::kWaiting);
  CHECK(other.wait_until(other.now + kFirstCanaryPoll) == 0);
  CHECK(other.asks == 1);
  other.hear(2, HostReport::State::kCurrent, 3);
  CHECK(other.installs() == 0);
  CHECK(other.wait_until(other.now + 61s) == 0);
  other.hear(2, HostReport::State::kCurrent, 3);
  CHECK(other.installs() == 2);
}

TEST_CASE("others stay as they are if the canary stage fails, and follow the next release") {
  Host host("", content(1));
  host.core.on_releases(releases(2, {2}), host.now);
  host.hear(2, HostReport::State::kFailed, 3);
  CHECK(host.installs() == 0);
  CHECK(host.stands.has_failed);
  CHECK(host.wait_until(host.now + 1h) == 0);
  host.core.on_releases(releases(3, {2}), host.now);
  CHECK(host.installs() == 3);
}

TEST_CASE("a host that waits gets the last promoted release, and is never downgraded") {
  const ReleaseList list = releases(5, {4, 5});
  Host fresh, behind("", content(1)), ahead("", content(4)), there("", content(5));
  for (Host* host : {&fresh, &behind, &ahead, &there}) host->core.on_releases(list, host->now);
  CHECK(fresh.installs() == 3);
  CHECK(fresh.stands.state == HostReport::State::kWaiting);
  CHECK(behind.installs() == 3);
  CHECK(ahead.installs() == 0);
  CHECK(there.installs() == 5);  // it was let to before it was started again
  fresh.core.on_installed("", true, fresh.now);
  CHECK(fresh.installs() == 0);
  CHECK(fresh.stands.number == 5);
  CHECK(fresh.stands.state == HostReport::State::kWaiting);
  Host none;
  none.core.on_releases(releases(1, {1}), none.now);
  CHECK(none.installs() == 0);
}

TEST_CASE("a share has as many hosts as it says, and at least one") {
  std::vector<SignerId> hosts(20);
  for (SignerId& host : hosts) host = Signer::random().id();
  for (const auto& [permille, wanted] : {std::pair(10, 1), {50, 1}, {300, 6}, {1000, 20}})
    for (std::uint8_t number = 0; number < 100; ++number) {
      CanaryStage stage{static_cast<std::uint16_t>(permille), "", 0};
      stage.fit(hosts, content(number));
      const auto included = std::ranges::count_if(
          hosts, [&](const SignerId& host) { return stage.includes(host, content(number), ""); });
      CHECK(included >= wanted);
      CHECK(included <= wanted + 2);  // some may have the same bucket
    }
}

TEST_CASE("a host whose release was deleted reports that, and does not skip the canary stage") {
  Host waiting("", content(1));
  waiting.core.on_releases(releases(2, {2}), Time());
  CHECK(waiting.installs() == 0);
  CHECK(waiting.stands.runs == 1);
  CHECK(waiting.core.on_current_lost());
  CHECK(waiting.installs() == 1);
  CHECK(waiting.stands.runs == 0);
  CHECK_FALSE(waiting.core.on_current_lost());
}
