#include <catch2/catch.hpp>
#include <set>

#include "base/fields.h"
#include "base/random.h"
#include "release/fleet_view.h"
#include "release/host_report.h"
#include "release/release_list.h"
#include "tests/release/rollout_fixtures.h"
#include "tracker/messages.h"

using namespace p2p;
using namespace p2p::fixtures;
using namespace std::chrono_literals;
using State = HostReport::State;

namespace {

// Clones, which share one key.
std::vector<HostReport> fleet_of(std::uint32_t hosts) {
  std::vector<HostReport> fleet(hosts);
  for (std::uint32_t i = 0; i < hosts; ++i) fleet[i] = {host_id(i)};
  return fleet;
}

std::set<HostId> drawn(const std::vector<HostReport>& fleet, std::uint16_t permille,
                       std::uint8_t release) {
  CanaryStage stage{permille, "", kBakeSeconds};
  stage.draw(fleet, {});
  std::set<HostId> canaries;
  for (const HostReport& host : fleet)
    if (stage.includes(host.host, content(release), "")) canaries.insert(host.host);
  return canaries;
}

ReleaseState newest_state(const FleetView& fleet, const ReleaseList& list, Time now = {}) {
  return fleet.assess(list, now).newest()->state;
}

}  // namespace

TEST_CASE("a share has exactly its hosts, at least one, and the same for each release") {
  for (const auto& [permille, wanted] :
       {std::pair(1, 1u), {50, 10}, {160, 32}, {165, 33}, {1000, 200}}) {
    const auto canaries = drawn(fleet_of(200), static_cast<std::uint16_t>(permille), 1);
    CHECK(canaries.size() == wanted);
    CHECK(canaries == drawn(fleet_of(200), static_cast<std::uint16_t>(permille), 2));
  }
}

TEST_CASE("earlier canaries are drawn first") {
  std::vector<HostReport> fleet = fleet_of(10);
  for (HostReport& host : fleet) {
    host.last_canary = 1;
    CHECK(drawn(fleet, 100, 1) == std::set{host.host});
    host.last_canary = 0;
  }
}

TEST_CASE("a stage passes when nine tenths of the drawn canaries report the whole bake time") {
  const ReleaseList list = list_of("pc", 10);
  const Release& release = *list.newest();
  FleetView fleet;
  for (std::uint32_t i = 0; i < 8; ++i) fleet.add(report_on(release, i, State::kCurrent, 60), {});
  fleet.add(report_on(release, 8, State::kCurrent, 59), {});
  CHECK(newest_state(fleet, list, Time() + 40s) == ReleaseState::kCanary);
  const HostReport stale = report_on(release, 8, State::kFailed);
  fleet.add(report_on(release, 8, State::kCurrent, 60), {});
  fleet.add(stale, {});
  fleet.add(report_on(release, 9, State::kFailed), {});
  CHECK(newest_state(fleet, list) == ReleaseState::kPromoted);
  fleet.add(report_on(release, 3, State::kFailed), {});
  CHECK(newest_state(fleet, list) == ReleaseState::kFailed);
  CHECK_THAT(fleet.tally(list, {}).text(),
             Catch::StartsWith("running on 8 of 10 canaries, failed on 2, including web-"));
}

TEST_CASE("reports on another release with the same number do not count") {
  const ReleaseList list = list_of("pc");
  Release rival = *list.newest();
  rival.content = content(9);
  FleetView fleet;
  fleet.add(report_on(rival, 1, State::kCurrent, 60), {});
  CHECK(newest_state(fleet, list) == ReleaseState::kCanary);
}

TEST_CASE("a promoted release has failed when it fails on most hosts") {
  const ReleaseList list = list_of("pp");
  FleetView fleet;
  fleet.add(report_on(*list.newest(), 1, State::kFailed), {});
  fleet.add(report_on(*list.newest(), 2, State::kCurrent), {});
  CHECK(newest_state(fleet, list) == ReleaseState::kPromoted);
  fleet.add(report_on(*list.newest(), 3, State::kFailed), {});
  CHECK(fleet.assess(list, {}).last_good()->number == 1);
}

TEST_CASE("a silent host is evidence only if it died while it started the release") {
  const ReleaseList list = list_of("pp");
  const Time later = Time() + kHostSilence + 1s;
  const bool was_starting = GENERATE(false, true), is_connected = GENERATE(false, true);
  const bool was_shut_down = GENERATE(false, true), is_forgotten = GENERATE(false, true);
  FleetView fleet;
  for (std::uint32_t host : {1, 2}) {
    HostReport report = report_on(*list.newest(), host, State::kFetching);
    report.is_starting = was_starting;
    report.has_stopped = was_shut_down;
    fleet.add(report, {}, tracker::Lease{0, is_connected});
  }
  if (is_forgotten) fleet.end_poll();
  fleet.add(report_on(*list.newest(), 3, State::kCurrent), later);
  fleet.end_poll();
  CHECK(fleet.tally(list, later).has_failed == (was_starting && !was_shut_down && !is_forgotten));
  fleet.add_outcome({list.newest()->attempt(), kRolloutComplete});
  CHECK_FALSE(fleet.tally(list, later).has_failed);
}

TEST_CASE("trouble halts a stage, and names its host") {
  const ReleaseList list = list_of("pc", 1);
  HostReport canary = report_on(*list.newest(), 1, State::kFailed);
  canary.has_rejected = false;
  canary.why = "why";
  SECTION("it cannot fetch") { canary.runs = 1; }
  SECTION("it may be in an outage") { canary.is_unconfirmed = true; }
  SECTION("it was never healthy") { canary.has_rejected = canary.is_newcomer = true; }
  FleetView fleet;
  fleet.add(canary, {});
  CHECK(newest_state(fleet, list) == ReleaseState::kCanary);
  CHECK_THAT(fleet.tally(list, {}).text(),
             Catch::StartsWith("halted") && Catch::EndsWith("web-1 (why)"));
}

TEST_CASE("the control group confirms only a failure that its passed checks enclose") {
  const ReleaseList list = list_of("pc", 1);
  const Time now = Time() + 100s;
  FleetView fleet;
  for (std::uint32_t host : {1, 2}) {
    HostReport report = report_on(*list.newest(), host, State::kWaiting, 30);
    report.checked_ms = 10'000;
    fleet.add(report, now);
  }
  CHECK(fleet.control_group(list, now, now - 20s).is_healthy());
  CHECK(fleet.control_group(list, now, now - 41s).is_unhealthy());
  CHECK(fleet.control_group(list, now, now - 10s).undecided == 2);
}

TEST_CASE("a failure reaches no earlier release, and an unproven release is no fallback") {
  ReleaseList list = list_of("ppp");
  list.releases[2].content = list.releases[1].content;
  list.apply(list.newest()->tag(), ReleaseEvent::kFailed);
  CHECK(list.fallback()->number == 2);
  list.releases[1].is_unproven = true;
  CHECK(ReleaseList::decode(list.encode()).value().fallback()->number == 1);
}

TEST_CASE("a rollback's target is its fallback, and stays in a full list") {
  ReleaseList list = list_of("ppffffff");
  list.releases[1].is_unproven = true;
  list.add({.content = content(2), .restores = 2});
  CHECK(list.fallback()->number == 2);
  list.apply(list.newest()->tag(), ReleaseEvent::kFailed);
  list.add({.content = content(9)});
  CHECK(list.fallback()->number == 1);
}

TEST_CASE("a recorded failure outlasts its hosts, and ends by recovery or promotion") {
  ReleaseList list = list_of("pp");
  FleetView fleet;
  fleet.add_outcome({list.newest()->attempt(), kFleetStage, 2});
  fleet.add(report_on(*list.newest(), 1, State::kCurrent), {});
  CHECK(newest_state(fleet, list) == ReleaseState::kFailed);
  SECTION("recovery") { fleet.add(report_on(*list.newest(), 2, State::kCurrent), {}); }
  SECTION("a recorded recovery") {
    fleet.add_outcome({list.newest()->attempt(), kFleetStage, 0, 1});
  }
  SECTION("promotion") { ++list.releases.back().promotions; }
  CHECK(newest_state(fleet, list) == ReleaseState::kPromoted);
}

TEST_CASE("a later stage waits while a host of an earlier one fails checks or is silent") {
  ReleaseList list = list_of("pc", 1);
  list.releases.back().canary->waves = {{0, 1}};
  HostReport first = report_on(*list.newest(), 1, State::kCurrent, 60);
  HostReport second = report_on(*list.newest(), 2, State::kCurrent, 60);
  second.stage = second.outcome.stage = 1;
  bool is_connected = true, passes = false;
  SECTION("it is healthy") { passes = true; }
  SECTION("a check has failed") { first.checked_ms = HostReport::kCheckFails; }
  SECTION("it is silent") { is_connected = false; }
  SECTION("it was shut down") { passes = first.has_stopped = true; }
  SECTION("it was unhealthy before") {
    first.checked_ms = HostReport::kCheckFails;
    passes = first.is_newcomer = true;
  }
  FleetView fleet;
  fleet.add(first, {}, tracker::Lease{0, is_connected});
  fleet.add(second, {});
  const StageTally tally = fleet.tally(list, {});
  CHECK(tally.has_passed == passes);
  CHECK_FALSE(tally.has_failed);
  if (!passes) CHECK_THAT(tally.halt_text(), Catch::Contains("web-1"));
}

TEST_CASE("the probation counts from when most hosts were healthy, whatever hosts are added") {
  const ReleaseList list = list_of("pp");
  FleetView fleet;
  std::uint32_t host = 0;
  const auto add = [&](std::uint32_t age, bool has_just_joined) {
    HostReport report =
        report_on(*list.newest(), ++host, age > 0 ? State::kCurrent : State::kFetching);
    report.age = age;
    report.has_just_joined = has_just_joined;
    fleet.add(report, {});
  };
  add(501, false);
  add(0, false);
  CHECK_FALSE(fleet.tally(list, {}).probation_left);
  add(401, false);
  for (int added = 0; added < 5; ++added) add(1, true);
  CHECK(fleet.tally(list, Time() + 10s).probation_left == 190s);
}

TEST_CASE("waves have their cumulative shares, and the largest plan fits into a record") {
  std::vector<HostReport> fleet = fleet_of(200);
  CanaryStage plan{50, "", kBakeSeconds};
  plan.draw(fleet, {});
  plan.draw_waves(fleet, content(1), {51, 250, 500});
  std::map<int, int> sizes;
  for (const HostReport& host : fleet) ++sizes[plan.stage_of(host.host, content(1), "")];
  CHECK(sizes == std::map<int, int>{{0, 10}, {1, 40}, {2, 50}, {kFleetStage, 100}});

  plan.listed.assign(kMaxListedCanaries, UINT32_MAX);
  plan.waves.assign(kMaxCanaryStages - 1, {UINT32_MAX, kMaxKnownHosts});
  ReleaseList list{0, {}, RecordRank{UINT64_MAX, UINT64_MAX}};
  for (std::uint8_t number : {1, 2, 3, 4}) {
    list.add({UINT32_MAX, INT32_MAX, content(number), Secret::random(),
              std::string(kMaxNoteBytes, 'n'), std::string(kMaxContentNameBytes, 'n'),
              number == 4 ? std::optional(plan) : std::nullopt, ReleaseState::kPromoted, UINT32_MAX,
              true, UINT32_MAX, UINT32_MAX, UINT32_MAX, UINT64_MAX});
    list.releases.front().has_passed_probation = true;
  }
  CHECK(ReleaseList::decode(list.encode()).value() == list);
  CHECK(list.releases.size() == 4);
}

TEST_CASE("a view has a limited number of hosts, and keeps updating those") {
  const ReleaseList list = list_of("c");
  FleetView fleet;
  for (const State state : {State::kFetching, State::kFailed})
    for (std::uint32_t i = 0; i <= kMaxKnownHosts; ++i)
      fleet.add(report_on(*list.newest(), i, state), {});
  CHECK(fleet.tally(list, {}).evidence == kMaxKnownHosts);
}

TEST_CASE("a host's report is read by holders of the name's link, and is its own") {
  const Secret secret = Secret::random();
  const Signer key = Signer::random();
  HostReport given = report_on(*list_of("c").newest(), 1, State::kFailed);
  given.host.key = key.id();
  given.output = "no such file";
  CHECK(HostReport::open(given.seal(key, secret), secret) == given);
  CHECK_FALSE(HostReport::open(given.seal(key, secret), Secret::random()));
  // Whoever has the link can seal, but not sign for another host.
  CHECK(HostReport::open(given.seal(Signer::random(), secret), secret)->host.key != key.id());

  given.name = given.why = std::string(500, 'n');
  given.output = given.name + "end";
  given.number = given.runs = UINT64_MAX;
  given.since = std::int64_t{1} << 40;
  given.sequence = {given.since, UINT32_MAX};
  given.host.machine = given.age = given.checked_ms = given.healthy_seconds = given.zone =
      given.last_canary = UINT32_MAX;
  given.outcome = {UINT32_MAX, kFleetStage, UINT16_MAX, kMaxRecoveries,
                   std::vector(kMaxReleases, UINT32_MAX)};
  const Bytes largest = given.seal(key, secret);
  CHECK(largest.size() <= tracker::kMaxFollowerReportBytes);
  CHECK(HostReport::open(largest, secret)->outcome == given.outcome);
  given.name = "web-1";
  given.outcome.struck.clear();
  CHECK(HostReport::open(given.seal(key, secret), secret)->why.size() == kMaxWhyBytes);
  CHECK(HostReport::open(given.seal(key, secret), secret)->output.ends_with("end"));
}

TEST_CASE("an outcome that an owner has stored from a follower of 0.3 stays readable") {
  const Bytes stored = FieldWriter::encode([](FieldWriter& fields) {
    const auto zeros = [&](int count) {
      for (int i = 0; i < count; ++i) fields.numbers("", 0u);
    };
    const std::string text;
    fields.record("", [&] {
      fields.id(SignerId{{1}}, "host");
      fields.clipped(text, 1, "name");
      zeros(3);
      fields.clipped(text, 1, "why");
      zeros(1);
      fields.record("details", [&] {
        fields.numbers("machine", 5u);
        zeros(8);
        fields.clipped(text, 1, "output");
        fields.numbers("outcome", 77u, kFleetStage, 0u, 0u);
      });
    });
  });
  CHECK(HostReport::decode(stored).value().outcome == StageOutcome{77, kFleetStage});
}

TEST_CASE("damaged reports and memories are refused, or are read again as they were written") {
  const HostMemory memory{1,      2,        3,        4,
                          {7, 8}, "why",    "output", Installation{content(3), 4, 5, 6, {7, 8}},
                          {},     {{1, 2}}, {3, 4, 5}};
  CHECK(HostMemory::decode(memory.encode()) == memory);
  const Bytes samples[] = {memory.encode(),
                           report_on(*list_of("c").newest(), 1, State::kFailed).encode()};
  Random random(3);
  for (int i = 0; i < 4000; ++i) {
    Bytes bytes = samples[i % 2];
    bytes[random.below(bytes.size())] = static_cast<std::uint8_t>(random.next());
    bytes.resize(bytes.size() - random.below(2) * random.below(bytes.size()));
    if (const auto read = HostMemory::decode(bytes))
      CHECK(HostMemory::decode(read->encode()) == read);
    if (const auto read = HostReport::decode(bytes))
      CHECK(HostReport::decode(read->encode()) == read);
  }
}
