#include "release/rollout.h"

#include <algorithm>
#include <tuple>
#include <utility>

#include "absl/strings/str_cat.h"
#include "base/take_front.h"
#include "release/earlier_versions.h"

namespace p2p {
namespace {

using TurnState = tracker::Turn::State;

// Unlike Release::attempt(), it stays when concurrent publishers renumber the release.
std::uint32_t turn_id(const Release& release) { return release.nonce + release.promotions; }

// The unsigned difference matches the turn_id() of every promotion so far.
bool took_turn(const HostMemory& memory, const Release& release) {
  return memory.turn_attempt - release.nonce <= release.promotions;
}

// Returns HostReport::checked_ms for a host that has a check.
std::uint32_t reported_check_age(const HostHealth& health, Time now) {
  if (!health.healthy_since() || !health.is_steady()) return HostReport::kCheckFails;
  const Duration age = now - *health.last_healthy();
  return 1 + static_cast<std::uint32_t>(age / std::chrono::milliseconds(1));
}

}  // namespace

HostReport as_stopped(HostReport report, const tracker::ShownRollout& shown) {
  report.has_stopped = true;
  ++report.sequence.second;
  // It cannot tell any more whether its failure in the probation was an outage.
  report.has_rejected &= !report.was_healthy || report.outcome.stage != kFleetStage;
  // A stopped canary has not completed its bake time, however long its report is watched.
  if (shown.bake_left > 0 && report.state == FollowerState::kCurrent)
    report.state = FollowerState::kFetching;
  return report;
}

HostRollout::HostRollout(RolloutConfig config, HostMemory stored, std::optional<ContentId> current)
    : config_(std::move(config)), orders_(std::move(stored), config_.rolls_back) {
  adopt_memory(current.has_value());
  orders_.set_current(current);

  const HostMemory& memory = orders_.memory();
  const bool was_starting = memory.turn == TurnState::kSwitching && memory.age == 0;
  if (is_serving() && !was_starting) health_.on_found_running();

  // A host that has no release yet reports too, so that it can be drawn for the first one.
  report();
}

// The stored memory is from an earlier run on this machine, from another machine, or empty.
void HostRollout::adopt_memory(bool has_release) {
  HostMemory& memory = orders_.memory();
  const std::uint32_t stored_by = std::exchange(memory.machine, config_.host.machine);
  if (stored_by == memory.machine) {
    if (memory.is_newcomer) health_.mark_newcomer(NewcomerReason::kStoredByEarlierRun);
    return;
  }

  memory.canary_number = memory.canary_tag = memory.age = 0;
  memory.turn = TurnState::kNone;
  if (stored_by != 0) {
    // The machine that this disk was cloned from was never healthy, so it may have been the cause.
    if (memory.is_newcomer) memory.rejected.clear();
    health_.mark_newcomer(NewcomerReason::kCloned);
  } else if (!has_release) {
    health_.mark_newcomer(NewcomerReason::kNothingInstalled);
  }
}

void HostRollout::advance(Time now) {
  constexpr Duration kSecond = std::chrono::seconds(1);
  if (std::uint32_t& age = orders_.memory().age; age > 0 && watch_)
    age = static_cast<std::uint32_t>(std::min(
        age + (now - Time()) / kSecond - (now_ - Time()) / kSecond, 1 + kProbation / kSecond));
  now_ = now;
  if (heartbeat_at_ < now - kMaxHeartbeatDelay) health_.on_resumed(now);
}

// ---- which release ----

bool HostRollout::is_canary() const {
  return watch_ && orders_.newest()->tag() == orders_.memory().canary_tag;
}

bool HostRollout::is_baking() const {
  return is_canary() && orders_.newest()->canary &&
         orders_.memory().canary_stage == watch_->outcome().stage;
}

bool HostRollout::is_target(const Release& release) const {
  return target_ && target_->tag() == release.tag();
}

bool HostRollout::runs(const Release* release) const {
  return release != nullptr && orders_.current() == release->content;
}

bool HostRollout::has_switched_to_target() const {
  return target_ && runs(&*target_) && phase_ != Phase::kFetching;
}

// Whether the host went to the target of a rollback before that `order`, and has not recovered.
bool HostRollout::has_fallen_back_in_vain(const Release& order) const {
  const bool has_fallen_back =
      order.is_direct_rollback() && runs(&order) && !runs(orders_.newest());
  return has_fallen_back && health_.is_broken() && orders_.memory().age == 0;
}

void HostRollout::become_canary(std::uint8_t stage) {
  HostMemory& memory = orders_.memory();
  if (stage == 0) memory.canary_number = orders_.newest()->number;
  memory.canary_tag = orders_.newest()->tag();
  memory.canary_stage = stage;
}

void HostRollout::on_releases(RecordRank rank, const ReleaseList& releases, Time now) {
  advance(now);
  // Every record gets a new report, which tells a publisher that this host is alive.
  heartbeat_at_ = now;
  const Release* const listed = releases.newest();
  if (listed == nullptr) return report();
  HostMemory& memory = orders_.memory();
  const bool is_first = !watch_, is_new = is_first || orders_.newest()->tag() != listed->tag();
  if (is_new) actions_.push_back(RolloutNews{RolloutNews::Kind::kNewRelease, *listed});
  // An operator has promoted it, so a failure was a false alarm.
  if (is_new_promotion(releases, memory,
                       !is_new && (is_unsigned_ || orders_.newest()->state != listed->state))) {
    const bool has_failed = std::erase(memory.rejected, listed->tag()) > 0;
    if (is_target(*listed) && (has_failed || phase_ == Phase::kFailed)) {
      if (is_preparing()) abandon_switch();
      target_.reset();
    }
    suspected_at_ = kNever;
  }
  if (is_new && !is_first && has_fallen_back_in_vain(*listed))
    health_.mark_newcomer(NewcomerReason::kFailingAtRollback);

  const std::vector<ReleaseTag> struck = orders_.adopt(rank, releases);
  if (is_first) recover_switch();
  is_unsigned_ = listed->canary.has_value();
  if (is_first || watch_->outcome().attempt != listed->attempt()) {
    watch_.emplace(config_.host, *listed, memory.outcome, memory.canary_number != 0, now);
    // The same bytes get a new probation, but a promotion does not reopen one that has ended.
    if (!is_first && runs(listed) && (is_new || memory.outcome.stage != kRolloutComplete))
      memory.age = std::min(memory.age, 1u);
    polled_ = FleetView::Scope::kStatus;
    left_alone_at_ = kNever;
    prefetch_at_ = now;
    prefetch_retry_.reset();
  }
  watch_->update(*listed, struck, now);
  // The rollout may have begun long ago.
  if (is_first) watch_->poll_soon(check_at_ = now);
  reconsider();
}

void HostRollout::reconsider() {
  HostMemory& memory = orders_.memory();
  orders_.apply(watch_->outcome());
  const Release& newest = *orders_.newest();
  if (suspected_at_ != kNever && is_comparison_needless()) reject();

  const Release* const good = orders_.releases().last_good();
  if (!orders_.is_forked() && (memory.canary_number > newest.number ||
                               (good != nullptr && good->number >= memory.canary_number)))
    memory.canary_number = 0;
  if (newest.canary && !is_canary() && !orders_.is_forked()) {
    const std::uint8_t stage = newest.canary->stage_of(config_.host, newest.content, config_.zone);
    if (stage <= memory.outcome.stage || watch_->needs_volunteer())
      become_canary(std::min(stage, memory.outcome.stage));
  }

  follow_orders();

  std::string reason = watch_->text();
  auto kind = watch_->has_failed() ? RolloutNews::Kind::kStaying : RolloutNews::Kind::kWaiting;
  if (orders_.is_forked()) {
    kind = RolloutNews::Kind::kStaying;
    reason = absl::StrCat("the name's history has forked, and lacks this host's release ",
                          memory.installed->number);
  } else if (gate_.serial() != 0 || gate_.state() == SwitchGate::State::kWaiting) {
    kind = RolloutNews::Kind::kQueued;
    reason = gate_.why();
  } else if (is_target(newest) || orders_.has_rejected(newest)) {
    reason.clear();
  }
  if (std::exchange(wait_reason_, reason) != reason && !reason.empty())
    actions_.push_back(RolloutNews{kind, newest, reason});
  report();
}

void HostRollout::follow_orders() {
  const Release& newest = *orders_.newest();
  const bool is_due = newest.canary ? is_canary() : newest.state == ReleaseState::kPromoted;
  const bool is_starting = target_ && phase_ == Phase::kStarting;

  // A host that has the bytes risks nothing, and any release is better than none.
  const bool has_newest = runs(&newest) || (is_starting && is_target(newest));
  const bool has_alternative = orders_.current() || orders_.releases().fallback() != nullptr;
  // A host whose preparation has failed the release retries, since only its recovery ends that.
  // It must not go without the fallback meanwhile.
  const bool retries = orders_.has_rejected(newest) && runs_fallback() && health_.is_started();
  const bool avoids_newest = watch_->has_failed() && !retries && !has_newest && has_alternative;
  const auto chosen = orders_.choose(is_due && !avoids_newest);

  // A host first finishes its start, or all starting hosts would skip the next release's queue.
  const bool needs_turn = chosen && !is_target(*chosen) && chosen->max_unavailable > 0;
  if (needs_turn && is_starting && !is_preparing() && now_ < switched_at_ + kHostSilence) return;

  set_target(chosen);
  pass_gate();
}

void HostRollout::set_target(const std::optional<Release>& chosen) {
  if (chosen) {
    std::vector<ContentId> contents;
    if (const Release* good = orders_.releases().last_good(chosen->content))
      contents.push_back(good->content);
    if (const Release* fallback = orders_.releases().fallback())
      contents.push_back(fallback->content);
    if (std::exchange(retained_, contents) != contents)
      actions_.push_back(RetainReleases{contents});
  }
  const bool is_same = chosen ? is_target(*chosen) : !target_;
  if (!is_same && is_preparing()) abandon_switch();
  const std::optional<Release> before = std::exchange(target_, chosen);
  if (is_same) return;
  if (before && chosen && chosen->number < before->number && orders_.current() == before->content)
    actions_.push_back(RolloutNews{RolloutNews::Kind::kRollingBack, *chosen});
  retry_.reset();
  health_.on_new_target();
  is_in_outage_ = false;
  retry_at_ = suspected_at_ = kNever;
  phase_ = Phase::kFetching;
  install();
  if (is_target(*orders_.newest()) && runs(&*target_)) health_.restart_healthy_time();
}

void HostRollout::install() {
  gate_.leave();
  prefetch_at_ = now_;
  const bool is_ordered = !orders_.newest()->canary || is_canary();
  if (!target_) return actions_.push_back(CancelInstall{is_ordered});
  HostMemory& memory = orders_.memory();
  const bool is_installed = memory.installed && memory.installed->content == target_->content;
  if (is_installed && orders_.current() == target_->content) orders_.on_switch(*target_);
  if (has_stayed()) memory.turn = TurnState::kNone;
  if (is_installed && !health_.is_newcomer() && memory.turn == TurnState::kSwitching &&
      is_target(*orders_.newest()))
    memory.turn_attempt = turn_id(*target_);
  save_memory();
  actions_.push_back(
      InstallRelease{*target_, is_installed ? memory.previous : memory.installed, is_ordered});
}

bool HostRollout::may_prefetch() const {
  const Release* const newest = orders_.newest();
  if (newest == nullptr || !newest->canary || !newest->has_waves()) return false;

  const bool is_busy = target_ && phase_ != Phase::kHealthy;
  const bool awaits_later_stage = !is_canary() && !runs(newest);
  return !is_busy && awaits_later_stage && !watch_->has_failed() && !orders_.is_forked();
}

void HostRollout::on_prefetched(bool has_succeeded, Time now) {
  if (!has_succeeded) prefetch_at_ = now + prefetch_retry_.next();
}

void HostRollout::on_staged(Time now) {
  advance(now);
  if (!target_) return;
  phase_ = Phase::kFetching;
  gate_.enter(turn_limit(), now, holds_turn());
  reconsider();
}

// A host that serves nothing, rolls back, or is still down from its last turn takes nothing away by
// its switch. So the hosts that a release has broken are the first to get the next one. A
// failure on the fallback may be an outage, which must not lift the limit.
std::uint32_t HostRollout::turn_limit() const {
  const bool has_worked = orders_.memory().age > 0 && runs_fallback();
  const bool is_down =
      !is_serving() || (orders_.memory().turn == TurnState::kSwitching && !has_worked);
  return is_down || orders_.is_rollback(*target_) ? 0 : target_->max_unavailable;
}

bool HostRollout::does_fleet_allow_switch() const {
  const FleetView& fleet = watch_->fleet();
  if (gate_.limit() > 0) return fleet.may_spread(orders_.releases(), *target_, now_);
  // A host whose command has not succeeded cannot recover by waiting.
  return !health_.is_started() || fleet.may_skip_queue(sent_.report, *target_, now_);
}

// Whether the host has taken a turn for its target, and has yet to switch.
bool HostRollout::holds_turn() const {
  if (!target_ || runs(&*target_)) return false;
  const HostMemory& memory = orders_.memory();
  return memory.turn != TurnState::kNone && memory.turn_attempt == turn_id(*target_);
}

void HostRollout::pass_gate() {
  if (gate_.state() == SwitchGate::State::kIdle) return;
  if (gate_.limit() != turn_limit()) gate_.enter(turn_limit(), now_);
  const bool is_rollback = orders_.is_rollback(*target_);
  if (gate_.state() != SwitchGate::State::kOpen && !is_rollback) return;

  // No other host will be left to tell whether an earlier failure has ended.
  if (health_.has_failure() && runs_fallback() && !has_control_group())
    health_.mark_newcomer(NewcomerReason::kFailingAtSwitch);

  HostMemory& memory = orders_.memory();
  if (!is_rollback && is_serving()) {
    memory.turn = TurnState::kSwitching;
    memory.turn_attempt = turn_id(*target_);
  }
  gate_.leave();
  phase_ = Phase::kStarting;
  // After a switch by hand, the target still counts as current.
  if (runs(&*target_)) record_switch(*target_);
  check_at_ = kNever;
  save_memory();
  actions_.emplace_back(SwitchRelease{});
}

void HostRollout::record_switch(const Release& release) {
  orders_.on_switch(release);
  health_.on_switch(runs_fallback());
  switched_at_ = now_;
}

// The last run may have ended between a switch and saving it. Its turn then names the release.
void HostRollout::recover_switch() {
  const HostMemory& memory = orders_.memory();
  if (memory.turn != TurnState::kSwitching) return;
  if (!memory.installed || memory.installed->content == orders_.current()) return;

  for (const Release& release : orders_.releases().releases)
    if (runs(&release) && took_turn(memory, release)) return record_switch(release);
}

// The earlier release stays current, so its checks resume. As after a rollback, the host keeps its
// turn for this release, and needs another for the next unless it is down.
void HostRollout::abandon_switch() {
  HostMemory& memory = orders_.memory();
  const bool is_up = memory.age > 0 && !health_.is_broken();
  if (is_up && memory.turn == TurnState::kSwitching) memory.turn = TurnState::kFailed;
  check_at_ = now_;
}

void HostRollout::set_current(const ContentId& content) {
  const Release* const listed = orders_.releases().find_content(content);
  if (listed != nullptr && !runs(listed)) record_switch(*listed);
  orders_.set_current(content);
}

bool HostRollout::on_current_lost(Time now) {
  advance(now);
  if (!watch_ || !orders_.current()) return false;
  orders_.set_current(std::nullopt);
  target_.reset();
  health_.on_release_deleted();
  retry_at_ = check_at_ = kNever;
  reconsider();
  return true;
}

// ---- its health ----

void HostRollout::on_switched(Time now) {
  advance(now);
  if (!target_) return;
  if (is_preparing()) record_switch(*target_);
  orders_.on_switch(*target_);
  orders_.set_current(target_->content);
  if (phase_ == Phase::kFetching) phase_ = Phase::kStarting;
  report();
}

void HostRollout::on_installed(const std::optional<Failure>& failure, bool is_current, Time now) {
  advance(now);
  if (!target_) return;
  seen_.reset();
  if (is_current && is_preparing()) record_switch(*target_);
  if (is_current) orders_.on_switch(*target_);
  orders_.set_current(is_current ? target_->content : orders_.current());
  if (is_current) health_.on_command(!failure);

  if (failure) {
    retry_at_ = now + retry_.current();
    fail(*failure, retry_.next());
  } else if (config_.check_interval) {
    if (phase_ == Phase::kFetching) phase_ = Phase::kStarting;
    run_check();
  } else {
    become_healthy();
  }
  reconsider();
}

void HostRollout::run_check() {
  const HostMemory& memory = orders_.memory();
  check_at_ = kNever;
  if (config_.check_interval && health_.is_started() && memory.installed)
    actions_.push_back(RunCheck{*memory.installed, memory.previous});
}

void HostRollout::on_checked(const std::optional<Failure>& failure, Time now) {
  advance(now);
  if (!health_.is_started() || !config_.check_interval || is_preparing()) return;
  check_at_ = now + *config_.check_interval;

  if (failure) {
    health_.on_check_failed(bake_end());
    if (has_switched_to_target()) {
      failure_ = *failure;
      if (health_.failed_checks() == kFailedChecks) fail(*failure, std::nullopt);
      if (health_.failed_checks() > kFailedChecks) suspect();
    }
  } else {
    health_.on_check_passed();
    become_healthy();
    if (bake_end() > now) check_at_ = std::min(check_at_, bake_end());
  }
  reconsider();
}

void HostRollout::become_healthy() {
  if (seen_ && seen_ != orders_.current() && has_switched_to_target())
    return phase_ == Phase::kFailed ? suspect() : fail({"it was switched by hand"}, std::nullopt);

  HostMemory& memory = orders_.memory();
  // A failure without health before it said nothing about the release, so the host tries again.
  if (health_.is_newcomer()) memory.rejected.clear();

  const bool was_baked = health_.has_baked(bake_end());
  health_.mark_healthy(now_);
  if (health_.is_steady()) memory.age = std::max(memory.age, 1u);
  is_in_outage_ = false;
  // It is up again, so it needs a turn for the next release.
  if (memory.turn == TurnState::kSwitching) memory.turn = TurnState::kFailed;
  if (!target_ || !runs(&*target_) || (phase_ == Phase::kFetching && config_.check_interval))
    return;
  if (!was_baked && now_ >= bake_end()) {
    heartbeat_at_ = now_;
    watch_->poll_soon(now_);
  }
  suspected_at_ = kNever;
  std::erase(memory.rejected, target_->tag());
  // A host that has rolled back keeps its turn, or the release would go through the whole fleet.
  if (memory.turn_attempt == turn_id(*target_)) memory.turn = TurnState::kNone;
  if (std::exchange(phase_, Phase::kHealthy) != Phase::kHealthy)
    actions_.push_back(RolloutNews{RolloutNews::Kind::kHealthy, *target_});
}

void HostRollout::fail(const Failure& failure, std::optional<Duration> retry) {
  const bool was_preparing = is_preparing();
  phase_ = Phase::kFailed;
  failure_ = failure;
  // The output of a command is in the log already, but that of a check is not.
  const bool quotes = !retry && !failure.output.empty();
  actions_.push_back(RolloutNews{RolloutNews::Kind::kFailed, *target_,
                                 quotes ? failure.why + ": " + failure.output : failure.why, retry,
                                 runs(&*target_)});

  if (was_preparing) {
    health_.on_preparation_failed();
    if (!health_.awaits_first_retry() && is_target(*orders_.newest())) suspect();
    abandon_switch();
  } else if (runs(&*target_)) {
    health_.mark_broken();
    if (!health_.awaits_first_retry()) suspect();
  }
}

// The newest release has the bytes of its fallback, as a rollback does, and this host ran them
// before that order. A canary is on trial all the same.
bool HostRollout::has_stayed() const {
  const Release* const newest = orders_.newest();
  if (!runs(newest) || newest->canary || !runs_fallback()) return false;

  return orders_.memory().age > 0 && !took_turn(orders_.memory(), *newest);
}

// A failure on the fallback, or after the probation, says nothing about the release.
bool HostRollout::is_on_trial() const {
  return is_target(*orders_.newest()) ? watch_->outcome().stage != kRolloutComplete && !has_stayed()
                                      : !runs_fallback();
}

// The owners may have been down when it ended, so a failure needs the reports of all hosts.
bool HostRollout::may_be_past_probation() const {
  return watch_ && watch_->outcome().stage == kFleetStage &&
         std::chrono::seconds(orders_.memory().age) > kProbation;
}

// Otherwise all hosts switch at once, and none is left to compare with.
bool HostRollout::has_control_group() const {
  const Release& newest = *orders_.newest();
  return (newest.canary || newest.max_unavailable > 0) && newest.state != ReleaseState::kFailed &&
         watch_->outcome().stage != kRolloutComplete;
}

// After a reboot, no command waits for the program to start, so its checks get kHostSilence to
// pass. A baking canary gets no such time, because it may be in a crash loop.
bool HostRollout::may_be_booting() const {
  const bool was_healthy_only_before_restart = orders_.memory().age > 0 && !health_.last_healthy();
  if (!was_healthy_only_before_restart || is_baking()) return false;

  const int failed = health_.failed_checks();
  return failed > 0 && failed * *config_.check_interval < kHostSilence;
}

// The target has just failed. The next poll decides whether that is evidence.
void HostRollout::suspect() {
  HostMemory& memory = orders_.memory();
  if (!is_on_trial() || orders_.has_rejected(*target_) || suspected_at_ != kNever) return;
  if (may_be_booting()) return;

  // Evidence needs a host that was healthy on an earlier release.
  if (own_report().has_just_joined && orders_.releases().fallback() != nullptr)
    health_.mark_newcomer(NewcomerReason::kNoEarlierRelease);
  if (!health_.is_newcomer()) {
    memory.turn = TurnState::kSwitching;
    memory.turn_attempt = turn_id(*target_);
  }
  suspected_at_ = now_;
  if (health_.failed_checks() <= kFailedChecks || (target_->max_unavailable > 0 && memory.age == 0))
    watch_->poll_soon(now_);
}

bool HostRollout::is_comparison_needless() const {
  // No report can clear a release that has been replaced, or marked as failed.
  const Release& newest = *orders_.newest();
  if (!is_target(newest) || newest.state == ReleaseState::kFailed) return true;
  // A newcomer gives no evidence, so it need not repeat the comparison of other hosts.
  return health_.is_newcomer() && watch_->has_failed();
}

void HostRollout::compare_with_control_group() {
  HostMemory& memory = orders_.memory();
  Time failed_at = std::min(suspected_at_, left_alone_at_);
  // Hosts recover from an outage one after another.
  if (is_in_outage_ && failed_at != kNever) failed_at -= kHostSilence;
  const ControlGroup group = watch_->fleet().control_group(
      orders_.releases(), now_, failed_at != kNever ? std::optional(failed_at) : std::nullopt);
  // One sick host beside a healthy one is no outage.
  const bool is_tie = group.healthy == 1 && group.unhealthy == 1 && group.undecided == 0;
  if (failed_at != kNever && (group.is_healthy() || is_tie)) return reject();
  if (group.is_unhealthy()) {
    is_in_outage_ |= std::exchange(suspected_at_, kNever) != kNever;
    // Only another run of its command can end the halt.
    if (retry_at_ != kNever) retry_at_ = std::min(retry_at_, now_ + kHostSilence);
    undo_lone_rollback();
  }

  if (fails_alone(group)) {
    health_.mark_newcomer(NewcomerReason::kFailingAlone);
    if (memory.turn != TurnState::kNone) memory.turn = TurnState::kFailed;
  }
}

// A host that fails while most are healthy says nothing about a rollback. Nor about the next
// release, unless an earlier one has left it so: each bad release would take down another host.
bool HostRollout::fails_alone(const ControlGroup& group) const {
  const bool are_most_healthy = group.healthy + group.ahead > group.unhealthy + group.undecided;
  if (!health_.is_broken() || runs(orders_.newest()) || !are_most_healthy) return false;
  if (orders_.newest()->is_direct_rollback()) return true;
  if (!runs_fallback()) return false;

  const HostMemory& memory = orders_.memory();
  const bool was_left_broken = memory.age == 0 && !memory.rejected.empty() &&
                               !orders_.has_rejected(*orders_.releases().fallback());
  return !was_left_broken;
}

void HostRollout::reject() {
  left_alone_at_ = kNever;
  if (std::exchange(suspected_at_, kNever) == kNever || !is_on_trial()) return;
  orders_.reject(*target_);
  orders_.memory().why = failure_.why;
  orders_.memory().output = failure_.output;
  watch_->poll_soon(now_);
}

Time HostRollout::bake_end() const {
  const Release* const newest = orders_.newest();
  const std::optional<Time> since = health_.healthy_since();
  if (!since || !is_baking() || !runs(newest) || !is_target(*newest)) return kNever;
  return *since + std::chrono::seconds(newest->canary->bake_seconds);
}

// ---- reports ----

// A host reads a sample of all reports to confirm its own failure, or before it switches.
bool HostRollout::needs_sample() const {
  const bool is_in_doubt = std::min(suspected_at_, left_alone_at_) != kNever;
  if (is_in_doubt && (has_control_group() || may_be_past_probation())) return true;
  if (!gate_.is_next()) return false;

  const Release& newest = *orders_.newest();
  if (gate_.limit() > 0 && !is_target(newest)) return true;
  return has_control_group() ? health_.is_broken() || !newest.canary : !orders_.current();
}

FleetView::Scope HostRollout::poll_scope() const {
  return needs_sample() ? FleetView::Scope::kSample : watch_->scope(runs(orders_.newest()));
}

void HostRollout::on_report(const HostReport& report, Time now, const ReportLease& lease) {
  if (watch_) watch_->on_report(report, now, lease);
}

void HostRollout::on_reports_end(const OwnersPoll& poll, Time now) {
  advance(now);
  if (!watch_) return;
  const FleetView::Scope scope = std::exchange(polled_, FleetView::Scope::kStatus);
  const Duration took = now - std::min(std::exchange(polled_at_, kNever), now);
  watch_->on_poll_end(orders_.releases(), poll, scope, sent_.report, took, now);
  orders_.apply(watch_->outcome());
  if (!has_control_group()) {
    undo_lone_rollback();
    if (poll.is_settled() || !may_be_past_probation()) reject();
  } else if (scope == FleetView::Scope::kSample && poll.is_settled()) {
    compare_with_control_group();
  }

  const bool is_newest = is_target(*orders_.newest());
  const bool is_judged = gate_.state() != SwitchGate::State::kIdle &&
                         (is_newest ? scope != FleetView::Scope::kStatus
                                    : scope == FleetView::Scope::kSample && gate_.limit() > 0);
  const bool may_go_on = !is_judged || does_fleet_allow_switch();
  // Polls can overlap, and one without reports must not end a hold.
  if (scope == poll_scope() || is_judged || gate_.state() != SwitchGate::State::kWaiting ||
      !gate_.is_next())
    gate_.on_poll_end(poll, may_go_on, now);
  reconsider();
}

bool HostRollout::fails_on_earlier_release() const {
  if (is_target(*orders_.newest())) return health_.is_broken() && !runs(orders_.newest());

  const bool is_stuck_starting = phase_ == Phase::kStarting && !is_preparing() &&
                                 orders_.memory().turn == TurnState::kSwitching &&
                                 now_ > switched_at_ + kHostSilence;
  return health_.is_broken() || is_stuck_starting;
}

HostReport HostRollout::own_report() const {
  const HostMemory& memory = orders_.memory();
  HostReport own{config_.host, "", 0, FollowerState::kWaiting};
  own.zone = zone_hash(config_.zone);
  own.outcome = memory.outcome;
  own.is_newcomer = health_.is_newcomer();
  const Release* const newest = orders_.newest();
  if (newest == nullptr) return own;
  own.number = newest->number;
  own.release = newest->tag();
  own.is_forked = orders_.is_forked();
  own.is_canary = is_canary();
  if (own.is_canary) own.stage = memory.canary_stage;
  if (memory.canary_tag != 0) own.last_canary = static_cast<std::uint32_t>(memory.canary_number);
  if (const Release* runs =
          orders_.current() ? orders_.releases().find_content(*orders_.current()) : nullptr)
    own.runs = runs->number;

  own.healthy_seconds =
      static_cast<std::uint32_t>(health_.healthy_time() / std::chrono::seconds(1));
  if (config_.check_interval) own.checked_ms = reported_check_age(health_, now_);

  const bool is_running_it = is_target(*newest);
  const bool is_down = memory.turn == TurnState::kSwitching;
  own.is_failing = fails_on_earlier_release();
  own.age = memory.age;
  own.is_exempt = has_stayed() || health_.has_inherited_flapping();
  own.was_healthy = runs(newest) && memory.age > 0;
  own.has_just_joined =
      !orders_.current() || (!memory.previous && runs(newest) && !runs_fallback());
  own.has_rejected = orders_.has_rejected(*newest) && left_alone_at_ == kNever;
  if (const bool is_failing_now = is_running_it && phase_ == Phase::kFailed;
      is_failing_now || orders_.has_rejected(*newest)) {
    own.state = FollowerState::kFailed;
    own.is_unconfirmed =
        !own.has_rejected && runs(newest) && (is_on_trial() || health_.awaits_first_retry());
    own.why = is_failing_now ? failure_.why : memory.why;
    own.output = is_failing_now ? failure_.output : memory.output;
  } else if (!is_running_it || gate_.state() == SwitchGate::State::kWaiting) {
    own.why = wait_reason_;
  } else if (phase_ == Phase::kHealthy && (health_.healthy_since() || !is_baking())) {
    own.state = FollowerState::kCurrent;
  } else {
    own.state = FollowerState::kFetching;
    own.is_starting = phase_ != Phase::kFetching || gate_.state() != SwitchGate::State::kIdle ||
                      (is_down && runs(newest));
  }
  if (is_running_it && runs(newest) && phase_ != Phase::kFailed && !health_.is_steady()) {
    own.why = "one of its last three checks has failed";
    own.output = failure_.output;
  }
  return own;
}

bool HostRollout::is_polled(const HostReport& own) const {
  const auto& plan = orders_.newest()->canary;
  const bool is_current = own.state == FollowerState::kCurrent;
  if (!plan) return is_unsigned_ && (own.is_canary || is_current);
  if (!own.is_canary) return false;

  // Healthy hosts of large earlier stages would crowd the open one out of the sample.
  const bool has_passed = !is_baking() && is_current && !own.is_unsteady();
  return !has_passed || plan->drawn_before(own.outcome.stage) <= kMaxListedCanaries;
}

SendReport HostRollout::describe() const {
  const HostMemory& memory = orders_.memory();
  SendReport action{own_report()};
  const HostReport& own = action.report;
  tracker::Turn& turn = action.mark.turn = {memory.turn, config_.host.hash(), memory.turn_attempt};
  if (!watch_) return action;

  // A host that was broken before must block neither a canary stage nor the queue.
  const bool was_broken_before =
      (own.is_failing && orders_.newest()->canary) || (own.is_newcomer && health_.is_broken());
  if (turn.state == TurnState::kSwitching && was_broken_before) turn.state = TurnState::kFailed;
  if (gate_.state() != SwitchGate::State::kIdle && is_serving())
    turn = {
        gate_.state() == SwitchGate::State::kWaiting ? TurnState::kWaiting : TurnState::kSwitching,
        turn.host, turn_id(*target_), gate_.serial()};
  action.mark = {turn, orders_.rank().second, memory.outcome.attempt, memory.outcome.progress()};

  const Release& newest = *orders_.newest();
  const bool is_witness =
      own.is_canary || config_.host.rank() % std::max(newest.hosts, 1u) < kWitnessesAtAllOwners;
  // Under a limit, an owner that the host has left would go on counting its turn.
  const bool is_limited = newest.max_unavailable > 0 || (target_ && target_->max_unavailable > 0);
  action.is_polled = is_polled(own);
  action.to_all_owners = (action.is_polled && is_witness) || is_limited;

  tracker::ShownRollout& shown = action.shown;
  if (const auto& plan = newest.canary) {
    shown = {static_cast<std::uint8_t>(memory.outcome.stage + 1), plan->stages(),
             plan->bake_seconds};
    if (is_baking() && own.state != FollowerState::kFailed)
      shown.bake_left = plan->bake_seconds - std::min(own.healthy_seconds, plan->bake_seconds);
  }
  shown.has_failed = watch_->has_failed();
  shown.is_forked = own.is_forked;
  if (own.state == FollowerState::kFailed || own.is_forked)
    shown.why = own.why.substr(0, tracker::kMaxShownWhyBytes);
  else if (own.is_failing || health_.is_flapping())
    shown.why = absl::StrCat("it is not healthy on release ", own.runs);
  return action;
}

Duration HostRollout::heartbeat_interval() const {
  if (is_baking() || phase_ == Phase::kStarting) return kCanaryHeartbeat;
  const Duration usual = target_ && phase_ == Phase::kFetching ? kInstallHeartbeat : kIdleHeartbeat;
  if (!watch_ || !config_.check_interval || !has_control_group() || watch_->has_failed())
    return usual;
  return std::clamp(kControlHeartbeatPerHost * orders_.newest()->hosts, kCanaryHeartbeat, usual);
}

void HostRollout::report(bool has_stopped) {
  save_memory();
  SendReport action = describe();
  HostReport& own = action.report;
  const auto essence = [](const SendReport& of) {
    const HostReport& one = of.report;
    return std::tuple(one.state, one.runs, one.is_starting, one.is_canary, one.is_newcomer,
                      one.is_failing, one.has_rejected, one.is_exempt,
                      one.checked_ms == HostReport::kCheckFails, of.mark, of.shown.has_failed);
  };
  const bool has_new_reason =
      own.state != FollowerState::kCurrent && !own.is_starting && own.why != sent_.report.why;
  if (!has_stopped && now_ < heartbeat_at_ && essence(action) == essence(sent_) && !has_new_reason)
    return;
  own.sequence = {orders_.memory().run, sent_.report.sequence.second + 1};
  if (has_stopped) own = as_stopped(own, action.shown);
  if (has_stopped && !own.has_rejected &&
      (action.mark.turn.state == TurnState::kSwitching || holds_turn() || left_alone_at_ != kNever))
    action.mark.turn.serial = tracker::Turn::kStopped;

  // All hosts report a new record at once. Each has a phase of its own, so that they spread again.
  const Duration interval = heartbeat_interval();
  heartbeat_at_ =
      now_ + interval - (now_ - Time() + std::chrono::milliseconds(config_.host.rank())) % interval;
  if (bake_end() > now_) heartbeat_at_ = std::min(heartbeat_at_, bake_end());
  sent_ = action;
  actions_.push_back(std::move(action));
}

// A switch is saved in advance only if the next run could not tell it from a switch by hand,
// because undoing it loses the previous installation and the age.
HostMemory HostRollout::memory_to_save() const {
  const HostMemory& memory = orders_.memory();
  if (!is_preparing() || !memory.installed) return memory;
  const bool goes_back = memory.previous && memory.previous->content == target_->content;
  const bool is_recoverable = memory.turn == TurnState::kSwitching && took_turn(memory, *target_);
  if (is_recoverable && !goes_back) return memory;

  HostOrders switched = orders_;
  switched.on_switch(*target_);
  return switched.memory();
}

void HostRollout::save_memory() {
  HostMemory memory = memory_to_save();
  memory.is_newcomer = health_.is_newcomer();
  if (memory.age > 0) memory.age -= (memory.age - 1) % kSavedAgeStep;
  // After a restart, it could no longer ask whether that was an outage.
  if (left_alone_at_ != kNever) std::erase(memory.rejected, orders_.newest()->tag());
  if (memory == saved_memory_) return;
  saved_memory_ = std::move(memory);
  actions_.push_back(SaveMemory{saved_memory_});
}

void HostRollout::stop(Time now) {
  advance(now);
  gate_.leave();
  report(true);
}

// The release may have cut the host off. The control group is asked once an owner responds again.
Time HostRollout::lone_rollback_time() const {
  const Time since = std::max(suspected_at_, polled_at_);
  return config_.rolls_back && !is_in_outage_ && !may_be_past_probation() && since != kNever
             ? since + kClaimTimeout
             : kNever;
}

void HostRollout::undo_lone_rollback() {
  if (std::exchange(left_alone_at_, kNever) != kNever)
    std::erase(orders_.memory().rejected, orders_.newest()->tag());
}

Time HostRollout::next_timeout() const {
  return std::min({retry_at_, check_at_, heartbeat_at_, gate_.next_timeout(),
                   watch_ ? watch_->next_timeout() : kNever, may_prefetch() ? prefetch_at_ : kNever,
                   lone_rollback_time()});
}

void HostRollout::on_timeout(Time now) {
  advance(now);
  if (!watch_) return report();
  if (target_ && phase_ == Phase::kHealthy && !config_.check_interval) become_healthy();
  if (now >= retry_at_) {
    retry_at_ = kNever;
    install();
  }
  if (now >= check_at_) run_check();
  if (const Time failed_at = suspected_at_; now >= lone_rollback_time()) {
    reject();
    if (has_control_group()) left_alone_at_ = failed_at;
  }
  const bool polls_turn = gate_.on_timeout(now), polls_stage = watch_->on_timeout(now);
  reconsider();
  // A poll replaces the one before it, and every poll includes the status.
  if (polls_stage || (polls_turn && gate_.is_next())) polled_ = poll_scope();
  if (polls_stage || polls_turn) {
    polled_at_ = std::min(polled_at_, now);
    actions_.emplace_back(PollReports{polled_});
  }
  if (now >= prefetch_at_ && may_prefetch()) {
    prefetch_at_ = kNever;
    actions_.push_back(PrefetchRelease{*orders_.newest()});
  }
}

std::optional<RolloutAction> HostRollout::poll_action() { return take_front(actions_); }

}  // namespace p2p
