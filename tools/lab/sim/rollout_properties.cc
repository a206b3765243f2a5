#include "tools/lab/sim/rollout_properties.h"

#include <algorithm>
#include <array>
#include <optional>
#include <set>

#include "absl/strings/str_cat.h"
#include "tools/lab/sim/rollout_world.h"

namespace p2p::sim {
namespace {

using namespace std::chrono_literals;
using ScriptOrder = RolloutScript::Order;
using ScriptEvent = RolloutScript::Event;

constexpr std::uint32_t kScriptBakeSeconds = 12;
constexpr Duration kRolloutLimit = 15min;
constexpr Duration kRest = 2min;        // after the probation
constexpr Duration kEarlyOutage = 20s;  // before an order, and again after it
constexpr double kFlakyShare = 0.01;

// Plays a script, and expects the ends that an operator would: they follow from the orders alone.
class ScriptRun {
 public:
  ScriptRun(const RolloutScript& script, ScriptCounts& counts, std::ostream* trace)
      : script_(script), counts_(counts), fleet_(make_fleet(script.seed, script.owners, trace)) {}

  void run() {
    for (std::size_t host = 0; host < script_.hosts; ++host) fleet_->add_host(script_.rolls_back);
    fleet_->run_for(1s);
    give({});
    await_outcome();
    await_fleet();
    if (script_.has_flaky_checks) fleet_->fail_checks(kFlakyShare);
    if (script_.has_broken_host) {
      fleet_->add_broken_host();
      fleet_->run_for(40s);
    }
    for (std::size_t number = 0; number < script_.orders.size(); ++number) {
      const ScriptOrder& order = script_.orders[number];
      if (order.is_in_outage) {
        fleet_->fail_dependency(2 * kEarlyOutage);
        fleet_->run_for(kEarlyOutage);
      }
      if (!give(order)) continue;
      if (order.rests && !is_bad(order)) {
        await_outcome();
        await_probation();
      }
      for (const ScriptEvent& event : script_.events)
        if (event.order == number) schedule(event);
      await_outcome();
      if (!is_bad(order)) await_most_hosts();
      if (is_bad(order) && order.is_in_outage && number == 0) check_limit();
    }
    fleet_->run_for(std::max<Duration>(quiet_at_ - fleet_->now(), {}));
    await_fleet();
    if (script_.ends_with_flapping) check_flapping();
  }

  bool had_ambiguous_outage() const { return fleet_->had_ambiguous_outage(); }

 private:
  struct Expected {
    ContentId content;
    bool has_failed = false;
    // The next order may find too little evidence: hosts are away, or a restart makes a degrading
    // release seem healthy for some seconds. The release must still be no fallback.
    bool may_be_superseded = false;

    bool matches(const Release& release) const {
      const bool is_passed_over = release.state == ReleaseState::kSuperseded || release.is_unproven;
      return release.content == content &&
             (release.state == (has_failed ? ReleaseState::kFailed : ReleaseState::kPromoted) ||
              (may_be_superseded && is_passed_over));
    }
  };

  static bool is_bad(const ScriptOrder& order) {
    return order.kind == ScriptOrder::Kind::kFails || order.kind == ScriptOrder::Kind::kDegrades;
  }

  const Expected& last_good() const {
    return *std::find_if(history_.rbegin(), history_.rend(),
                         [](const Expected& one) { return !one.has_failed; });
  }

  // False if there is nothing to roll back to.
  bool give(const ScriptOrder& order) {
    using enum ScriptOrder::Plan;
    ListChange change{ListChange::Kind::kPublish};
    const bool loses_hosts = std::ranges::any_of(script_.events, [](const ScriptEvent& event) {
      return event.kind <= ScriptEvent::Kind::kShutDown;
    });
    const bool may_lose_evidence = (!order.waits && order.kind == ScriptOrder::Kind::kDegrades) ||
                                   (loses_hosts && (!order.waits || order.plan == kAll));
    Expected next{{}, is_bad(order), is_bad(order) && may_lose_evidence};
    if (order.kind == ScriptOrder::Kind::kRollBack) {
      const auto target = std::find_if(history_.rbegin(), history_.rend(), [&](const auto& one) {
        return !one.has_failed && one.content != history_.back().content;
      });
      if (target == history_.rend()) return false;
      change.kind = ListChange::Kind::kRollBack;
      next.content = target->content;
      const ContentId undone = history_.back().content;
      for (Expected& one : history_) one.has_failed |= one.content == undone;
    } else {
      next.content.bytes.front() = static_cast<std::uint8_t>(0x10 * (history_.size() + 1));
      next.content.bytes.back() =
          static_cast<std::uint8_t>(order.kind == ScriptOrder::Kind::kGood    ? Quality::kGood
                                    : order.kind == ScriptOrder::Kind::kFails ? Quality::kFails
                                                                              : Quality::kDegrades);
      change.release.content = next.content;
    }
    if (order.plan == kCanary || order.plan == kWaves)
      change.release.canary = CanaryStage{200, "", kScriptBakeSeconds};
    if (order.plan == kWaves) change.wave_permilles = {600};
    if (order.plan == kLimit) change.release.max_unavailable = 1;
    history_.push_back(next);
    ordered_at_ = fleet_->now();
    fleet_->order(change, order.waits);
    return true;
  }

  void schedule(const ScriptEvent& event) {
    quiet_at_ = std::max(quiet_at_, fleet_->now() + event.at + event.lasts);
    fleet_->after(event.at, [this, event] { apply(event); });
  }

  void apply(const ScriptEvent& event) {
    using enum ScriptEvent::Kind;
    switch (event.kind) {
      case kRestart:
      case kCrash:
        if (!shut_down_.contains(event.target))
          fleet_->stop_host(event.target, event.kind == kRestart, event.lasts);
        return;
      case kShutDown:
        // Without a majority of the earlier hosts, --wait rightly does not succeed.
        if (2 * (shut_down_.size() + 1) >= script_.hosts) return;
        shut_down_.insert(event.target);
        return fleet_->stop_host(event.target, true, std::nullopt);
      case kAddHost:
        return fleet_->add_host(script_.rolls_back);
      case kPowerLoss:
      case kNewOwner:
        return fleet_->stop_owner(event.target, event.kind == kNewOwner, event.lasts);
      case kOutage:
        return fleet_->fail_dependency(event.lasts);
      case kNoFetch:
        return fleet_->fail_fetches(event.lasts);
      case kCommandFails:
        return fleet_->fail_next_command(event.target);
      case kSlowHosts:
        for (std::size_t host = 0; host < script_.hosts; ++host)
          fleet_->add_slow_host(script_.rolls_back, event.lasts);
    }
  }

  bool has_stage_passed(std::uint8_t stage) const {
    const ReleaseTag attempt = fleet_->history().newest()->attempt();
    return std::ranges::any_of(fleet_->hosts(), [&](const HostFacts& host) {
      return host.memory.outcome.attempt == attempt && host.memory.outcome.stage > stage;
    });
  }

  void await_probation() {
    await_most_hosts();
    const bool is_quiet = (quiet_at_ == Time() || quiet_at_ + kHostSilence < ordered_at_) &&
                          !fleet_->had_blind_outage();
    fleet_->run_for(kProbation + kHostSilence);
    counts_.probations += is_quiet;
    if (is_quiet && !has_stage_passed(kFleetStage))
      throw RolloutViolation(9, "the probation does not end");
    fleet_->run_for(kRest);
  }

  void check_limit() const {
    const auto runs_it = [&](const HostFacts& host) {
      return host.id.machine <= script_.hosts && host.is_up() &&
             host.current == history_.back().content;
    };
    if (script_.events.empty() && std::ranges::count_if(fleet_->hosts(), runs_it) > 1)
      throw RolloutViolation(10, "an outage lifts --max-unavailable");
  }

  void check_flapping() {
    ListChange change{ListChange::Kind::kPublish};
    change.release.content.bytes.back() = static_cast<std::uint8_t>(Quality::kFlaps);
    change.release.canary = CanaryStage{200, "", kScriptBakeSeconds};
    change.wave_permilles = {600};
    fleet_->run_for(1min);
    fleet_->order(change, true);
    fleet_->run_for(5s);
    const auto plan = fleet_->history().newest()->canary;
    if (!plan || plan->stages() < 2 || plan->canaries + plan->drawn(1) >= 10 ||
        script_.has_broken_host)
      return;
    ++counts_.flapping;
    fleet_->run_for(3min);
    if (has_stage_passed(1) || fleet_->outcome() == RolloutProgress::Outcome::kRolledOut)
      throw RolloutViolation(10, "a stage passes while the first canary fails most checks");
  }

  void await_outcome() {
    using enum RolloutProgress::Outcome;
    for (const Time limit = fleet_->now() + kRolloutLimit; fleet_->outcome() == kRunning;) {
      if (fleet_->now() > limit) throw RolloutViolation(9, "--wait does not return");
      fleet_->run_for(1s);
    }
    // --wait counts a broken host, and gives up on a release that shows as failed.
    if (fleet_->outcome() == kFailed &&
        ((script_.has_broken_host && history_.size() > 1) || fleet_->had_blind_outage()))
      return;
    if (fleet_->outcome() != (history_.back().has_failed ? kFailed : kRolledOut))
      throw RolloutViolation(8, absl::StrCat("--wait is wrong about release ", history_.size()));
  }

  // --wait does not wait for hosts that were shut down, and those may be back by the next order.
  // `releases --wait` may also see a stage pass some seconds before a host records that.
  void await_most_hosts() {
    const auto is_behind = [&](const HostFacts& host) {
      return !shut_down_.contains(host.id.machine - 1) && !host.is_broken &&
             (host.current != history_.back().content || !host.was_healthy ||
              host.healthy_since > fleet_->now() - 1s);
    };
    const auto is_in_canary_stage = [&] {
      const ReleaseList list = fleet_->history();
      return list.newest() != nullptr && list.newest()->canary;
    };
    for (const Time limit = fleet_->now() + kRolloutLimit;
         2 * std::ranges::count_if(fleet_->hosts(), is_behind) >=
             std::ssize(fleet_->hosts()) - std::ssize(shut_down_) -
                 (script_.has_broken_host && history_.size() > 1) ||
         is_in_canary_stage();
         fleet_->run_for(1s))
      if (fleet_->now() > limit) throw RolloutViolation(8, "most hosts lack a good release");
  }

  std::string difference() const {
    const ReleaseList list = fleet_->history();
    if (list.releases.size() != history_.size()) return "the history has another length";
    for (std::size_t i = 0; i < history_.size(); ++i)
      if (!history_[i].matches(list.releases[i]))
        return absl::StrCat("release ", i + 1, " is ", text_of(list.releases[i].state));
    if (list.last_good() == nullptr || list.last_good()->content != last_good().content)
      return "the last good release is another";
    for (const HostFacts& host : fleet_->hosts()) {
      // Which hosts a bad release reaches depends on who is up. They keep it, or roll back.
      // Those that keep it count against the limit of the release before.
      const bool may_differ =
          history_.back().has_failed && !script_.rolls_back && host.current &&
          (quality_of(*host.current) != Quality::kGood || list.last_good()->max_unavailable > 0);
      if (host.is_up() && !host.is_broken && host.current != last_good().content && !may_differ)
        return absl::StrCat("host ", host.id.machine - 1, " ends on another release");
    }
    return "";
  }

  // The expected end must come, and last.
  void await_fleet() {
    const Time limit = fleet_->now() + kRolloutLimit;
    for (int agreements = 0; agreements < (history_.size() > 1 ? 3 : 1); fleet_->run_for(4s)) {
      const std::string why = difference();
      agreements = why.empty() ? agreements + 1 : 0;
      if (!why.empty() && fleet_->now() > limit) throw RolloutViolation(8, why);
    }
  }

  const RolloutScript& script_;
  ScriptCounts& counts_;
  std::unique_ptr<ScriptedFleet> fleet_;
  std::vector<Expected> history_;
  std::set<std::size_t> shut_down_;
  Time quiet_at_{}, ordered_at_{};
};

// A host that is silent for longer while it starts or bakes a release counts as killed by it.
Duration longest(ScriptEvent::Kind kind) { return kind == ScriptEvent::Kind::kCrash ? 20s : 60s; }

std::vector<ScriptEvent> all_events(std::size_t orders) {
  using enum ScriptEvent::Kind;
  std::vector<ScriptEvent> events;
  for (std::size_t order = 0; order < orders; ++order)
    for (const Duration at : {0s, 3s, 12s})
      for (const auto kind :
           {kRestart, kCrash, kShutDown, kAddHost, kPowerLoss, kNewOwner, kOutage, kNoFetch})
        for (std::size_t host = 0; host < (kind <= kShutDown ? 3 : 1); ++host)
          events.push_back({kind, host, order, at, 18s});
  return events;
}

}  // namespace

std::string RolloutScript::text() const {
  constexpr std::array kKinds = {"good", "bad", "degrading", "rollback"};
  constexpr std::array kPlans = {"to all", "with canaries", "limited", "in waves"};
  constexpr std::array kEvents = {"restart host", "crash host",      "shut down host",
                                  "add host",     "power off owner", "replace owner",
                                  "outage",       "no fetch",        "command fails on host",
                                  "slow hosts"};
  std::string text = absl::StrCat(hosts, " hosts", rolls_back ? " that roll back, " : ", ", owners,
                                  " owners", has_flaky_checks ? ", flaky checks" : "",
                                  has_broken_host ? ", a broken host" : "", "; 1: good to all");
  for (std::size_t number = 0; number < orders.size(); ++number) {
    const Order& order = orders[number];
    absl::StrAppend(&text, "; ", number + 2, ": ", kKinds.at(static_cast<int>(order.kind)), " ",
                    kPlans.at(static_cast<int>(order.plan)), order.waits ? " --wait" : "",
                    order.rests ? ", rest" : "", order.is_in_outage ? ", in an outage" : "");
    for (const Event& event : events)
      if (event.order == number)
        absl::StrAppend(&text, " [", kEvents.at(static_cast<int>(event.kind)), " ", event.target,
                        " at ", event.at / 1s, " s for ", event.lasts / 1s, " s]");
  }
  return ends_with_flapping ? text + "; a flapping release" : text;
}

void check_script(const RolloutScript& script, ScriptCounts& counts, std::ostream* trace) {
  if (trace != nullptr) *trace << script.text() << "\n";
  ++counts.scripts;
  counts.events += script.events.size();
  ScriptRun run(script, counts, trace);
  try {
    run.run();
  } catch (const RolloutViolation& violation) {
    if (violation.invariant != 8 || !run.had_ambiguous_outage()) throw;
    ++counts.exceptions;
  }
}

RolloutScript draw_script(std::uint64_t seed) {
  using enum ScriptOrder::Kind;
  Random random = Random(seed).fork("script");
  const auto up_to = [&](Duration most) { return from_seconds(to_seconds(most) * random.unit()); };
  RolloutScript script{seed, 2 + random.below(random.chance(0.02) ? 40 : 5), 1 + random.below(2),
                       random.chance(0.5)};
  script.orders.resize(1 + random.below(3));
  for (ScriptOrder& order : script.orders) {
    order = {std::array{kGood, kGood, kFails, kDegrades, kRollBack}[random.below(5)],
             static_cast<ScriptOrder::Plan>(random.below(4)), random.chance(0.6),
             random.chance(0.02)};
    // Without a bake time, --wait returns before it degrades.
    if (order.kind == kDegrades) order.plan = ScriptOrder::Plan::kCanary;
  }
  script.events.resize(random.below(6));
  for (ScriptEvent& event : script.events) {
    event.kind = static_cast<ScriptEvent::Kind>(random.below(8));
    event.target =
        random.below(event.kind <= ScriptEvent::Kind::kShutDown ? script.hosts : script.owners);
    event.order = random.below(script.orders.size());
    event.at = up_to(random.chance(0.5) ? 8s : 40s);
    // No check would notice a shorter outage.
    event.lasts = std::max<Duration>(up_to(longest(event.kind)),
                                     event.kind == ScriptEvent::Kind::kOutage ? 6s : 0s);
  }
  if (random.chance(0.5)) return script;
  script.has_flaky_checks = random.chance(0.5);
  script.has_broken_host = random.chance(0.15);
  script.ends_with_flapping = random.chance(0.1);
  for (ScriptOrder& order : script.orders)
    order.is_in_outage = (order.kind == kGood ||
                          (order.kind == kFails && order.plan == ScriptOrder::Plan::kLimit)) &&
                         random.chance(0.2);
  for (const auto kind : {ScriptEvent::Kind::kCommandFails, ScriptEvent::Kind::kSlowHosts})
    if (random.chance(0.3))
      script.events.push_back({kind, random.below(script.hosts), random.below(script.orders.size()),
                               up_to(8s), up_to(60s)});
  return script;
}

void for_each_script(std::size_t orders, std::size_t depth,
                     const std::function<void(const RolloutScript&)>& visit) {
  using enum ScriptOrder::Kind;
  using enum ScriptOrder::Plan;
  const std::vector<ScriptEvent> events = all_events(orders);
  RolloutScript script{.seed = 0};
  const std::function<void(std::size_t)> add_events = [&](std::size_t first) {
    ++script.seed;
    visit(script);
    for (std::size_t i = first; i < events.size() && script.events.size() < depth; ++i) {
      script.events.push_back(events[i]);
      add_events(i + 1);
      script.events.pop_back();
    }
  };
  const std::function<void(bool)> add_orders = [&](bool waits) {
    if (script.orders.size() == orders) return add_events(0);
    for (const auto kind : {kGood, kFails, kRollBack})
      for (const auto plan : {kAll, kCanary, kLimit}) {
        if (kind == kRollBack && (plan != kAll || script.orders.empty())) continue;
        script.orders.push_back({kind, plan, waits});
        add_orders(waits);
        script.orders.pop_back();
      }
  };
  for (const bool rolls_back : {false, true})
    for (const bool waits : {true, false}) {
      script.rolls_back = rolls_back;
      add_orders(waits);
    }
}

}  // namespace p2p::sim
