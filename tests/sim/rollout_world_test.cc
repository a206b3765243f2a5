#include "tools/lab/sim/rollout_world.h"

#include <catch2/catch.hpp>

#include "tests/release/rollout_fixtures.h"
#include "tools/lab/sim/rollout_properties.h"

using namespace p2p;
using namespace p2p::sim;

TEST_CASE("random rollout histories keep the invariants") {
  RolloutCounts counts;
  for (std::uint64_t seed = 1; seed <= 500; ++seed) {
    CAPTURE(seed);
    CHECK_NOTHROW(run_rollout_history(seed, counts));
  }
  for (const std::uint64_t count :
       {counts.rewrites, counts.passed_stages, counts.rolled_out, counts.failed_rollouts,
        counts.limited_switches, counts.failed_preparations, counts.migrations})
    CHECK(count > 20);
}

TEST_CASE("harmless events change no outcome, and every rollout ends") {
  ScriptCounts counts;
  const auto check = [&](const RolloutScript& script) {
    CAPTURE(script.seed, script.text());
    CHECK_NOTHROW(check_script(script, counts));
  };
  for_each_script(1, 1, check);
  for (std::uint64_t seed = 2; seed <= 1000; seed += 2) check(draw_script(seed));
  CHECK(counts.exceptions * 20 < counts.scripts);
}

TEST_CASE("rare rollout histories keep the invariants") {
  RolloutCounts counts;
  for (const std::uint64_t seed : {703913,   // concurrent publishers overflow the list
                                   75881,    // a full list would drop a rollback's target
                                   624719,   // a newcomer that cannot fetch is not slow to boot
                                   162447,   // a dead host halts the last turn
                                   178621,   // a failed rollback's bytes are published again
                                   733835,   // canaries run the bytes of an unproven release
                                   313191,   // canaries fail on bytes that they ran before
                                   215467})  // a rollback to an unproven release fails
    CHECK_NOTHROW(run_rollout_history(seed, counts));
  ScriptCounts scripts;
  for (const std::uint64_t seed :
       {610064,     // in an outage, the only other host is some releases behind
        758006,     // hosts recover while they fetch a limited release
        21670,      // a canary fails in an outage, and reaches no owner
        11774,      // and restarts before it reaches one
        208120,     // or is shut down for good in its turn
        591672,     // or reaches one only after all others have switched
        525348}) {  // a canary of an earlier stage has crashed once
    RolloutScript script = draw_script(seed);
    // A second outage, before an order, can be one of guarantee 7's exceptions.
    for (RolloutScript::Order& order : script.orders) order.is_in_outage = false;
    CHECK_NOTHROW(check_script(script, scripts));
  }
  CHECK(scripts.exceptions == 0);
  for (const std::uint64_t seed :
       {130976, 351280,                         // a slow host replaces one that has stopped
        93452, 140220, 517252, 752896, 973984,  // a host restarts healthy with an old turn
        477670,                                 // no host can give evidence
        857138,                 // the control group has flaky checks while a command backs off
        891218,                 // slow hosts fall back
        9128,                   // a host is ordered on before its fallback has started
        68258, 633166, 716596,  // one passed check after a failed one is not health
        665988, 691476})        // a newcomer restarts in its turn
    CHECK_NOTHROW(check_script(draw_script(seed), scripts));
}

TEST_CASE("a failing --before stops a release within its stage and turn, and a slow one does not") {
  using namespace std::chrono_literals;
  using enum RolloutProgress::Outcome;
  constexpr int kHosts = 5;
  const std::string plan = GENERATE("all", "canary", "limit");
  const bool rolls_back = GENERATE(false, true);
  const bool signs = GENERATE(false, true);
  const int seed = GENERATE(range(0, 12));
  CAPTURE(plan, rolls_back, signs, seed);

  const auto fleet = make_fleet(seed, 1, nullptr);
  const auto order = [&](const ContentId& content,
                         ListChange::Kind kind = ListChange::Kind::kPublish) {
    ListChange change{kind};
    change.release.content = content;
    if (plan == "canary") change.release.canary = CanaryStage{200, "", 12};
    if (plan == "limit") change.release.max_unavailable = 1;
    fleet->order(change, signs);
    for (const Time end = fleet->now() + 30min; fleet->outcome() == kRunning && fleet->now() < end;)
      fleet->run_for(5s);
    return fleet->outcome();
  };
  const auto running = [&](std::uint8_t number) {
    return std::ranges::count(fleet->hosts(), fixtures::content(number), &HostFacts::current);
  };
  for (int host = 0; host < kHosts; ++host) fleet->add_host(rolls_back);
  fleet->add_before(3min);
  fleet->run_for(1s);
  REQUIRE(order(fixtures::content(1)) == kRolledOut);

  ContentId bad = fixtures::content(2);
  bad.bytes.back() = static_cast<std::uint8_t>(Quality::kFailsBefore);
  const auto has_tried = [&](const HostFacts& host) { return host.ever_prepared.contains(bad); };
  if (seed % 3 != 0)
    fleet->after(10s, [&] {
      for (int host = 0; host < kHosts; ++host)
        if (has_tried(fleet->hosts()[host])) fleet->stop_host(host, seed % 3 == 1, 2s);
    });
  CHECK(order(bad) == kFailed);
  fleet->run_for(5min);
  CHECK(running(1) == kHosts);
  CHECK(std::ranges::count_if(fleet->hosts(), has_tried) == (plan == "all" ? kHosts : 1));

  if (seed % 2 == 0) CHECK(order({}, ListChange::Kind::kRollBack) == kRolledOut);
  for (int host = 0; host < kHosts; ++host) fleet->fail_next_command(host);
  if (seed % 4 == 0 && plan != "all") fleet->fail_dependency(1min);
  CHECK(order(fixtures::content(3)) == kRolledOut);
  CHECK(running(3) == kHosts);
}

TEST_CASE("the rollout checker notices an early switch, a lost release and a host left behind") {
  const std::vector<HostFacts> hosts = {{fixtures::host_id(1), "rack-2"}};
  RolloutChecker checker(hosts);
  const CommandFacts publish{ListChange::Kind::kPublish};
  const ReleaseList first = fixtures::list_of("p"), second = fixtures::list_of("pc");
  checker.on_write(publish, {}, first, {});
  checker.on_write(publish, first, second, {});
  checker.on_success(publish, {second, *second.newest()});
  CHECK_THROWS_WITH(checker.on_switch(0, *second.newest(), {}), Catch::StartsWith("invariant 1"));
  CHECK_THROWS_WITH(checker.on_prune(0, fixtures::content(1), second),
                    Catch::StartsWith("invariant 3"));
  CHECK_THROWS_WITH(checker.check_history(first), Catch::StartsWith("invariant 4"));
  CHECK(checker.why_unsettled(first) == "host 0 does not run release 1");
}

TEST_CASE(
    "the rollout model notices a downgrade, an exceeded limit and a success without evidence") {
  RolloutModel model;
  model.orders = {{1, {1, 0, 1}}, {2, {2, 5, 6, false, 1}}};
  model.hosts = {{0, {.order = 2, .is_unavailable = true}}, {1, {.order = 1}}};
  CHECK_THROWS_WITH(model.check_switch(0, 1, false), Catch::Contains("older order"));
  CHECK_THROWS_WITH(model.check_switch(1, 2, false), Catch::Contains("--max-unavailable"));
  model.orders[3].content = 3;
  CHECK_THROWS_WITH(model.check_target(0, 1, 3, 2), Catch::Contains("neither the order nor"));
  CHECK_THROWS_WITH(model.check_rolled_out(2, 1, 10), Catch::Contains("evidence"));
}

TEST_CASE(
    "flaky checks neither stop a rollout nor prolong its probation, at 3 hosts and at 1,000") {
  using Order = RolloutScript::Order;
  ScriptCounts counts;
  for (const std::size_t hosts : {3, 1000}) {
    CAPTURE(hosts);
    CHECK_NOTHROW(check_script({.hosts = hosts,
                                .rolls_back = true,
                                .orders = {{.plan = Order::Plan::kWaves, .rests = true}},
                                .has_flaky_checks = true,
                                .ends_with_flapping = hosts < 10},
                               counts));
  }
  CHECK(counts.probations == 2);
  CHECK(counts.flapping == 1);
}
