#include "release/rollout.h"

#include <algorithm>
#include <tuple>
#include <utility>

#include "absl/strings/str_cat.h"

namespace p2p {
namespace {

using TurnState = tracker::Turn::State;

// Unlike Release::attempt(), it stays when concurrent publishers renumber the release.
std::uint32_t turn_id(const Release& release) { return release.nonce + release.promotions; }

}  // namespace

HostRollout::HostRollout(RolloutConfig config, HostMemory stored, std::optional<ContentId> current)
    : config_(std::move(config)), orders_(std::move(stored), config_.rolls_back) {
  HostMemory& memory = orders_.memory();
  if (const std::uint32_t before = std::exchange(memory.machine, config_.host.machine);
      before != memory.machine) {
    memory.canary_number = memory.canary_tag = 0;
    memory.turn = TurnState::kNone;
    // The machine that this disk was cloned from was never healthy, so it may have been the cause.
    if (before != 0 && memory.is_newcomer) memory.rejected.clear();
    memory.is_newcomer = before != 0 || !current;
  }
  orders_.set_current(current);
  // A host that has no release yet reports too, so that it can be drawn for the first one.
  report();
}

void HostRollout::advance(Time now) {
  now_ = now;
  if (healthy_from_ && heartbeat_at_ < now - kMaxHeartbeatDelay)
    healthy_from_ = healthy_until_ = now;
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

void HostRollout::become_canary(std::uint8_t stage) {
  HostMemory& memory = orders_.memory();
  if (stage == 0) memory.canary_number = orders_.newest()->number;
  memory.canary_tag = orders_.newest()->tag();
  memory.canary_stage = stage;
}

// A follower of 95243c0 that was no canary has installed the release only after its stage passed.
void HostRollout::adopt_legacy_folder() {
  const Release& newest = *orders_.newest();
  if (!newest.canary || orders_.current() != newest.content ||
      std::ranges::count(orders_.releases().releases, newest.content, &Release::content) > 1)
    config_.legacy_uptime.reset();
  else if (newest.canary->includes({config_.host.key, 0}, newest.content, config_.zone))
    become_canary(0);
  else
    orders_.on_passed(newest.tag());
}

void HostRollout::on_releases(RecordRank rank, const ReleaseList& releases, Time now) {
  advance(now);
  // Every record gets a new report, which tells a publisher that this host is alive.
  heartbeat_at_ = now;
  const Release* const listed = releases.newest();
  if (listed == nullptr) return report();
  HostMemory& memory = orders_.memory();
  const bool is_new = !watch_ || orders_.newest()->tag() != listed->tag();
  if (is_new) actions_.push_back(RolloutNews{RolloutNews::Kind::kNewRelease, *listed});
  // The publisher of the next release may not have heard of the failure.
  if (is_new && watch_ && watch_->is_halted() && memory.outcome.needed > 0)
    orders_.on_failed(*orders_.newest());
  // An operator has promoted it, so a failure was a false alarm.
  const bool is_forced =
      listed->state == ReleaseState::kPromoted &&
      (releases.origin
           ? listed->promotions > 0 && memory.outcome.attempt != listed->attempt()
           : !is_new && (is_unsigned_ || orders_.newest()->state != ReleaseState::kPromoted));
  if (is_forced) {
    const bool has_failed = std::erase(memory.rejected, listed->tag()) > 0;
    if (is_target(*listed) && (has_failed || phase_ == Phase::kFailed)) target_.reset();
  }
  orders_.adopt(rank, releases);
  // A host that fails on a good release says nothing about the next one, and must not halt it.
  if (const Release* own = is_new && target_ ? orders_.releases().find_same(*target_) : nullptr;
      own != nullptr && own->state == ReleaseState::kPromoted && phase_ == Phase::kFailed &&
      orders_.current() == own->content) {
    memory.is_newcomer = true;
    if (memory.turn != TurnState::kNone) memory.turn = TurnState::kFailed;
  }
  is_unsigned_ = listed->canary.has_value();
  if (!watch_ && config_.legacy_uptime) adopt_legacy_folder();
  const Release& newest = *orders_.newest();
  if (watch_ && watch_->outcome().attempt == newest.attempt()) {
    watch_->update(newest, now);
  } else {
    const bool is_late = (!watch_ || watch_->is_vetting()) && orders_.current() != newest.content &&
                         orders_.releases().last_good(newest.content) != nullptr;
    watch_.emplace(config_.host, newest, memory.outcome, is_late, memory.canary_number != 0, now);
    polled_ = FleetView::Scope::kStatus;
    prefetch_at_ = now;
    prefetch_retry_.reset();
  }
  reconsider();
}

void HostRollout::reconsider() {
  HostMemory& memory = orders_.memory();
  memory.outcome = watch_->outcome();
  for (const Release& release : orders_.releases().releases)
    if (next_state(release.state, ReleaseEvent::kPassed) != release.state &&
        watch_->has_passed(release))
      orders_.on_passed(release.tag());
  const Release& newest = *orders_.newest();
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
  } else if (gate_.serial() != 0) {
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
  using enum HostOrders::Newest;
  const Release& newest = *orders_.newest();
  const bool is_due = newest.canary ? is_canary() : newest.state == ReleaseState::kPromoted;
  if (is_due && watch_->is_vetting()) return;
  // A host that has the bytes risks nothing, and any release is better than none.
  const bool has_choice = orders_.current() ? orders_.current() != newest.content
                                            : orders_.fallback(newest).has_value();
  const bool is_starting = target_ && phase_ == Phase::kStarting;
  const bool is_halted = watch_->is_halted() && has_choice && !(is_starting && is_target(newest));
  const auto chosen = orders_.choose(!is_due ? kNotDue : is_halted ? kHalted : kDue);
  // Otherwise all hosts that are just starting a release would skip the queue for the next one.
  if (is_starting && chosen && !is_target(*chosen) && chosen->max_unavailable > 0 &&
      now_ < switched_at_ + kHostSilence)
    return;
  set_target(chosen);
  pass_gate();
}

void HostRollout::set_target(const std::optional<Release>& chosen) {
  std::vector<ContentId> contents;
  if (chosen) {
    if (const Release* good = orders_.releases().last_good(chosen->content))
      contents.push_back(good->content);
    if (const auto earlier = orders_.fallback(*chosen)) contents.push_back(earlier->content);
    // The history has started over, so only this host knows its last good release.
    if (contents.empty() && orders_.current()) contents.push_back(*orders_.current());
    if (std::exchange(retained_, contents) != contents)
      actions_.push_back(RetainReleases{contents});
  }
  const bool is_same = chosen ? is_target(*chosen) : !target_;
  const std::optional<Release> before = std::exchange(target_, chosen);
  if (is_same) return;
  if (before && chosen && chosen->number < before->number && orders_.current() == before->content)
    actions_.push_back(RolloutNews{RolloutNews::Kind::kRollingBack, *chosen});
  if (before) config_.legacy_uptime.reset();
  retry_.reset();
  all_failed_checks_ = 0;
  retry_at_ = check_at_ = kNever;
  phase_ = Phase::kFetching;
  healthy_from_.reset();
  install();
}

void HostRollout::install() {
  gate_.leave();
  prefetch_at_ = now_;
  if (!target_) return actions_.push_back(CancelInstall{});
  const HostMemory& memory = orders_.memory();
  const bool is_installed = memory.installed && memory.installed->content == target_->content;
  if (is_installed && orders_.current() == target_->content) orders_.on_switch(*target_);
  if (is_installed && memory.turn == TurnState::kSwitching && !orders_.has_rolled_back())
    orders_.memory().turn_attempt = turn_id(*target_);
  save_memory();
  actions_.push_back(InstallRelease{*target_, is_installed ? memory.previous : memory.installed});
}

bool HostRollout::may_prefetch() const {
  const Release* const newest = orders_.newest();
  return newest != nullptr && newest->canary && newest->has_waves() && !is_canary() &&
         (!target_ || phase_ == Phase::kHealthy) && orders_.current() != newest->content &&
         !watch_->is_halted() && !orders_.is_forked();
}

void HostRollout::on_prefetched(bool has_succeeded, Time now) {
  if (!has_succeeded) prefetch_at_ = now + prefetch_retry_.next();
}

void HostRollout::on_staged(Time now) {
  advance(now);
  if (!target_) return;
  phase_ = Phase::kFetching;
  gate_.enter(turn_limit(), now);
  reconsider();
}

// A host that serves nothing, rolls back, or is still down from its last turn takes nothing away by
// its switch. So the hosts that a release has broken are the first to get the next one.
std::uint32_t HostRollout::turn_limit() const {
  const bool is_down = !is_serving() || orders_.memory().turn == TurnState::kSwitching;
  return is_down || orders_.is_rollback(*target_) ? 0 : target_->max_unavailable;
}

void HostRollout::pass_gate() {
  if (gate_.state() == SwitchGate::State::kIdle) return;
  if (gate_.limit() != turn_limit()) gate_.enter(turn_limit(), now_);
  const bool is_rollback = orders_.is_rollback(*target_);
  if (gate_.state() != SwitchGate::State::kOpen && !is_rollback) return;
  HostMemory& memory = orders_.memory();
  orders_.on_switch(*target_);
  if (!is_rollback && is_serving()) {
    memory.turn = TurnState::kSwitching;
    memory.turn_attempt = turn_id(*target_);
  }
  gate_.leave();
  phase_ = Phase::kStarting;
  switched_at_ = now_;
  save_memory();
  actions_.emplace_back(SwitchRelease{});
}

bool HostRollout::on_current_lost(Time now) {
  advance(now);
  if (!watch_ || !orders_.current()) return false;
  orders_.set_current(std::nullopt);
  target_.reset();
  retry_at_ = check_at_ = kNever;
  reconsider();
  return true;
}

// ---- its health ----

void HostRollout::on_switched(Time now) {
  advance(now);
  if (!target_) return;
  orders_.on_switch(*target_);
  orders_.set_current(target_->content);
  if (phase_ == Phase::kFetching) phase_ = Phase::kStarting;
  report();
}

void HostRollout::on_installed(const std::optional<Failure>& failure, bool is_current, Time now) {
  advance(now);
  if (!target_) return;
  if (is_current) orders_.on_switch(*target_);
  orders_.set_current(is_current ? target_->content : orders_.current());
  failed_checks_ = 0;
  if (failure) {
    retry_at_ = now + retry_.current();
    fail(*failure, is_current, retry_.next());
  } else if (config_.check_interval) {
    if (phase_ == Phase::kFetching) phase_ = Phase::kStarting;
    actions_.emplace_back(RunCheck{});
  } else {
    become_healthy();
  }
  reconsider();
}

void HostRollout::on_checked(const std::optional<Failure>& failure, Time now) {
  advance(now);
  if (!target_ || !config_.check_interval) return;
  check_at_ = now + *config_.check_interval;
  if (failure) {
    healthy_from_.reset();
    config_.legacy_uptime.reset();
    failure_ = *failure;
    ++all_failed_checks_;
    if (++failed_checks_ == kFailedChecks) fail(*failure, true, std::nullopt);
  } else {
    failed_checks_ = 0;
    become_healthy();
    if (bake_end() > now) check_at_ = std::min(check_at_, bake_end());
  }
  reconsider();
}

void HostRollout::become_healthy() {
  HostMemory& memory = orders_.memory();
  const bool was_baked = healthy_until_ >= bake_end();
  if (!healthy_from_)
    healthy_from_ = now_ - std::exchange(config_.legacy_uptime, {}).value_or(Duration());
  healthy_until_ = now_;
  if (!was_baked && now_ >= bake_end()) {
    heartbeat_at_ = now_;
    watch_->poll_soon(now_);
  }
  memory.is_newcomer = false;
  std::erase(memory.rejected, target_->tag());
  // A host that has rolled back keeps its turn, or the release would go through the whole fleet.
  if (memory.turn != TurnState::kNone)
    memory.turn = memory.turn_attempt == turn_id(*target_) ? TurnState::kNone : TurnState::kFailed;
  if (now_ - *healthy_from_ >= kProbation && target_->state == ReleaseState::kPromoted)
    memory.proven = target_->tag();
  if (std::exchange(phase_, Phase::kHealthy) != Phase::kHealthy)
    actions_.push_back(RolloutNews{RolloutNews::Kind::kHealthy, *target_});
}

void HostRollout::fail(const Failure& failure, bool blames_release, std::optional<Duration> retry) {
  HostMemory& memory = orders_.memory();
  if (std::exchange(phase_, Phase::kFailed) != Phase::kFailed) watch_->poll_soon(now_);
  failure_ = failure;
  healthy_from_.reset();
  // If the release that a host has fallen back on fails too, the cause is probably elsewhere.
  if (blames_release && (!orders_.has_rolled_back() || is_target(*orders_.newest())) &&
      memory.proven != target_->tag()) {
    orders_.reject(*target_);
    memory.why = failure.why;
    memory.output = failure.output;
    if (!memory.is_newcomer) {
      memory.turn = TurnState::kSwitching;
      memory.turn_attempt = turn_id(*target_);
    }
    if (config_.rolls_back && orders_.fallback(*target_)) retry.reset();
  }
  // The output of a command is in the log already, but that of a check is not.
  const bool quotes = failed_checks_ > 0 && !failure.output.empty();
  actions_.push_back(RolloutNews{RolloutNews::Kind::kFailed, *target_,
                                 quotes ? failure.why + ": " + failure.output : failure.why, retry,
                                 orders_.current() == target_->content});
}

Time HostRollout::bake_end() const {
  if (!is_baking() || !healthy_from_ || !is_target(*orders_.newest())) return kNever;
  return *healthy_from_ + std::chrono::seconds(orders_.newest()->canary->bake_seconds);
}

// ---- reports ----

void HostRollout::on_report(const HostReport& report, Time now, const ReportLease& lease) {
  if (watch_) watch_->on_report(report, now, lease);
}

void HostRollout::on_reports_end(const OwnersPoll& poll, Time now) {
  advance(now);
  if (!watch_) return;
  const bool has_reports =
      std::exchange(polled_, FleetView::Scope::kStatus) != FleetView::Scope::kStatus;
  watch_->on_poll_end(poll, has_reports, sent_.report,
                      orders_.memory().proven == orders_.newest()->tag(), now);
  gate_.on_poll_end(poll, now);
  reconsider();
}

HostReport HostRollout::own_report() const {
  const HostMemory& memory = orders_.memory();
  HostReport own{config_.host, "", 0, FollowerState::kWaiting};
  own.zone = zone_hash(config_.zone);
  own.passed = memory.passed;
  own.outcome = memory.outcome;
  own.is_newcomer = memory.is_newcomer;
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

  const bool is_running_it = is_target(*newest);
  own.is_failing = !is_running_it && target_ && orders_.current() == target_->content &&
                   (phase_ == Phase::kFailed ||
                    (phase_ == Phase::kStarting && memory.turn == TurnState::kSwitching &&
                     now_ > switched_at_ + kHostSilence));
  if (is_running_it ? phase_ == Phase::kFailed : orders_.has_rejected(*newest)) {
    own.state = FollowerState::kFailed;
    own.has_rejected = orders_.has_rejected(*newest);
    own.why = is_running_it ? failure_.why : memory.why;
    own.output = is_running_it ? failure_.output : memory.output;
  } else if (!is_running_it || gate_.state() == SwitchGate::State::kWaiting) {
    own.why = wait_reason_;
  } else if (phase_ == Phase::kHealthy && (healthy_from_ || !is_baking())) {
    own.state = FollowerState::kCurrent;
    if (healthy_from_)
      own.healthy_seconds =
          static_cast<std::uint32_t>((healthy_until_ - *healthy_from_) / std::chrono::seconds(1));
  } else {
    own.state = FollowerState::kFetching;
    own.is_starting =
        phase_ != Phase::kFetching || gate_.state() != SwitchGate::State::kIdle ||
        (memory.turn == TurnState::kSwitching && orders_.current() == newest->content);
  }
  if (is_running_it && is_baking() && phase_ != Phase::kFailed &&
      all_failed_checks_ >= kFailedChecks) {
    own.why =
        absl::StrCat(all_failed_checks_, " checks have failed, and each restarts the bake time");
    own.output = failure_.output;
  }
  return own;
}

SendReport HostRollout::describe() const {
  const HostMemory& memory = orders_.memory();
  SendReport action{own_report()};
  const HostReport& own = action.report;
  tracker::Turn& turn = action.mark.turn = {memory.turn, config_.host.hash(), memory.turn_attempt};
  if (!watch_) return action;
  // A broken host that is not in the canary stage must not block it.
  if (turn.state == TurnState::kSwitching && own.is_failing && orders_.newest()->canary)
    turn.state = TurnState::kFailed;
  if (gate_.state() != SwitchGate::State::kIdle && is_serving())
    turn = {
        gate_.state() == SwitchGate::State::kWaiting ? TurnState::kWaiting : TurnState::kSwitching,
        turn.host, turn_id(*target_), gate_.serial()};
  action.mark = {turn, orders_.rank().second, memory.outcome.attempt, memory.outcome.progress()};

  const Release& newest = *orders_.newest();
  const bool is_current = own.state == FollowerState::kCurrent;
  // Healthy hosts of earlier waves would crowd the open one out of the sample.
  action.is_polled = newest.canary ? own.is_canary && (is_baking() || !is_current)
                                   : is_unsigned_ && (own.is_canary || is_current);
  // Under a limit, an owner that the host has left would go on counting its turn.
  action.to_all_owners =
      (action.is_polled && (own.is_canary || config_.host.rank() % std::max(newest.hosts, 1u) <
                                                 kWitnessesAtAllOwners)) ||
      newest.max_unavailable > 0 || (target_ && target_->max_unavailable > 0);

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
  else if (own.is_failing)
    shown.why = absl::StrCat("it is not healthy on release ", target_->number);
  return action;
}

void HostRollout::report(bool has_stopped) {
  save_memory();
  SendReport action = describe();
  HostReport& own = action.report;
  const auto essence = [](const SendReport& of) {
    const HostReport& one = of.report;
    return std::tie(one.state, one.runs, one.is_starting, one.is_canary, one.is_newcomer,
                    one.is_failing, one.passed, of.mark, of.shown.has_failed);
  };
  const bool has_new_reason =
      own.state != FollowerState::kCurrent && !own.is_starting && own.why != sent_.report.why;
  if (!has_stopped && now_ < heartbeat_at_ && essence(action) == essence(sent_) && !has_new_reason)
    return;
  own.sequence = {orders_.memory().run, sent_.report.sequence.second + 1};
  own.has_stopped = has_stopped;
  // Followers of 95243c0 would go on counting a stopped canary as healthy.
  if (has_stopped && is_baking() && own.state == FollowerState::kCurrent && now_ < bake_end())
    own.state = FollowerState::kFetching;

  const bool is_installing = target_ && phase_ == Phase::kFetching;
  heartbeat_at_ = now_ + (is_baking() || phase_ == Phase::kStarting ? kCanaryHeartbeat
                          : is_installing                           ? kInstallHeartbeat
                                                                    : kIdleHeartbeat);
  if (bake_end() > now_) heartbeat_at_ = std::min(heartbeat_at_, bake_end());
  sent_ = action;
  actions_.push_back(std::move(action));
}

void HostRollout::save_memory() {
  if (orders_.memory() == saved_memory_) return;
  saved_memory_ = orders_.memory();
  actions_.push_back(SaveMemory{saved_memory_});
}

void HostRollout::stop(Time now) {
  advance(now);
  gate_.leave();
  report(true);
}

Time HostRollout::next_timeout() const {
  return std::min({retry_at_, check_at_, heartbeat_at_, gate_.next_timeout(),
                   watch_ ? watch_->next_timeout() : kNever,
                   may_prefetch() ? prefetch_at_ : kNever});
}

void HostRollout::on_timeout(Time now) {
  advance(now);
  if (!watch_) return report();
  if (target_ && phase_ == Phase::kHealthy && !config_.check_interval) become_healthy();
  if (now >= retry_at_) {
    retry_at_ = kNever;
    install();
  }
  if (now >= check_at_) {
    check_at_ = kNever;
    actions_.emplace_back(RunCheck{});
  }
  const bool polls_turn = gate_.on_timeout(now);
  const auto scope = watch_->on_timeout(now);
  reconsider();
  // A poll replaces the one before it, and every poll includes the status.
  if (scope) polled_ = *scope;
  if (scope || polls_turn) actions_.emplace_back(PollReports{polled_});
  if (now >= prefetch_at_ && may_prefetch()) {
    prefetch_at_ = kNever;
    actions_.push_back(PrefetchRelease{*orders_.newest()});
  }
}

std::optional<RolloutAction> HostRollout::poll_action() {
  if (actions_.empty()) return std::nullopt;
  RolloutAction action = std::move(actions_.front());
  actions_.pop_front();
  return action;
}

}  // namespace p2p
