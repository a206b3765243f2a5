#include "release/rollout.h"

#include <algorithm>
#include <utility>

#include "absl/strings/str_cat.h"

namespace p2p {

Duration canary_poll_interval(const CanaryStage& stage) {
  const Duration wait = Duration(std::chrono::seconds(stage.bake_seconds)) / kCanaryPolls;
  return std::clamp(wait, kMinCanaryPoll, kMaxCanaryPoll);
}

HostRollout::HostRollout(RolloutConfig config, HostMemory memory, std::optional<ContentId> current)
    : config_(std::move(config)), memory_(std::move(memory)), current_(current) {
  if (std::exchange(memory_.machine, config_.host.machine) != config_.host.machine)
    memory_.canary_tag = 0;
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
  return releases_.newest() != nullptr && releases_.newest()->tag() == memory_.canary_tag;
}

bool HostRollout::is_baking() const { return is_canary() && releases_.newest()->canary; }

bool HostRollout::has_rejected(const Release& release) const {
  return std::ranges::count(memory_.rejected, release.tag()) > 0;
}

bool HostRollout::is_target(const Release& release) const {
  return target_ && target_->tag() == release.tag();
}

// This host's own last good release, if the record has lost it and it is later than `good`.
const Release* HostRollout::or_lost_release(const Release* good) const {
  if (releases_.releases.empty() || releases_.releases.front().number != 0) return good;
  const Release& lost = releases_.releases.front();
  return good == nullptr || lost.time > good->time ? &lost : good;
}

const Release* HostRollout::rollback_target(const Release& from) const {
  const auto& all = releases_.releases;
  const auto found = std::find_if(all.rbegin(), all.rend(), [&](const Release& one) {
    return one.state == ReleaseState::kPromoted && one.content != from.content &&
           !has_rejected(one);
  });
  return or_lost_release(found == all.rend() ? nullptr : &*found);
}

const Release* HostRollout::choose_target() const {
  const Release* const newest = releases_.newest();
  const bool is_suspect = vetting_ != Vetting::kDone && newest->state == ReleaseState::kPromoted;
  if (is_suspect && vetting_ == Vetting::kPending) return target_ ? &*target_ : nullptr;
  const Release* const good =
      or_lost_release(is_suspect ? releases_.last_good(newest->content) : releases_.last_good());
  const Release* const own = current_ ? releases_.find_content(*current_) : nullptr;
  const Release* chosen = good;
  if (is_baking()) {
    chosen = newest;
  } else if (own != nullptr && own->state != ReleaseState::kPromoted &&
             (good == nullptr || own->number > good->number)) {
    // The host is ahead of the last good release. It is not downgraded unless it was asked to, or
    // unless it was a canary, and another release or other hosts have taken that place.
    const bool was_replaced =
        own->number <= memory_.canary_number && (own != newest || !is_canary());
    const bool leaves = was_replaced || (config_.rolls_back && own->state != ReleaseState::kCanary);
    if (!leaves || good == nullptr) chosen = own;
  }
  if (chosen == nullptr || !config_.rolls_back || !has_rejected(*chosen)) return chosen;
  const Release* const earlier = rollback_target(*chosen);
  return earlier != nullptr ? earlier : chosen;
}

// A publisher that met no host may have continued from an old record, or from none. This host's own
// last good release is then listed as release 0, so that it is not downgraded and can roll back.
void HostRollout::adopt(const ReleaseList& releases, bool is_new_key) {
  const Release* const good = or_lost_release(releases_.last_good());
  if (is_new_key) {
    memory_.last_good.reset();
  } else if (good != nullptr && current_ == good->content && !has_rejected(*good) &&
             current_ != releases.newest()->content) {
    memory_.last_good = current_;
    memory_.last_good_time = good->time;
  }
  releases_ = releases;
  releases_.apply(memory_.passed, ReleaseEvent::kPassed);
  const Release* const earlier = releases_.last_good(releases.newest()->content);
  if (!memory_.last_good || releases_.find_content(*memory_.last_good) != nullptr ||
      (earlier != nullptr && earlier->time >= memory_.last_good_time))
    return;
  Release& lost = *releases_.releases.emplace(releases_.releases.begin());
  lost.content = *memory_.last_good;
  lost.time = memory_.last_good_time;
  if (current_ == lost.content && or_lost_release(releases_.last_good()) == &lost)
    actions_.push_back(RolloutNews{RolloutNews::Kind::kStaying, lost,
                                   "it runs a later good release than the name's history lists"});
}

void HostRollout::become_canary() {
  memory_.canary_number = releases_.newest()->number;
  memory_.canary_tag = releases_.newest()->tag();
}

void HostRollout::note_role() {
  const Release& newest = *releases_.newest();
  if (newest.canary && newest.canary->includes(config_.host, newest.content, config_.zone)) {
    become_canary();
  } else if (memory_.canary_number > newest.number) {
    memory_.canary_number = 0;  // the name's history has begun anew
  }
}

void HostRollout::on_releases(const ReleaseList& releases, Time now, bool is_new_key) {
  advance(now);
  const Release* const newest = releases.newest();
  // Every record gets a new report, which tells a publisher that this host is alive.
  if (newest == nullptr) return report();
  const bool is_first = releases_.newest() == nullptr;
  if (is_first || releases_.newest()->tag() != newest->tag()) {
    actions_.push_back(RolloutNews{RolloutNews::Kind::kNewRelease, *newest});
    fleet_ = FleetView(FleetView::Scope::kCanaries);
    wait_reason_.clear();
    poll_at_ = vetting_ends_at_ = volunteer_at_ = stage_failed_at_ = kNever;
    vetting_ = is_first && current_ != newest->content ? Vetting::kPending : Vetting::kDone;
  } else if (newest->state == ReleaseState::kPromoted &&
             (is_unsigned_ || releases_.newest()->state != ReleaseState::kPromoted)) {
    // An operator may have promoted it because a failure was a false alarm.
    const bool has_failed = std::erase(memory_.rejected, newest->tag()) > 0;
    if (is_target(*newest) && (has_failed || phase_ == Phase::kFailed)) target_.reset();
  }
  adopt(releases, is_new_key);
  note_role();
  is_unsigned_ = newest->canary && !releases_.newest()->canary;
  fleet_size_ = newest->canary ? newest->canary->hosts : 0;
  schedule_poll(is_first);
  follow_target();
  if (newest->state == ReleaseState::kFailed && !is_target(*newest)) {
    wait_reason_ = "the release has failed";
    if (current_ != newest->content)
      actions_.push_back(RolloutNews{RolloutNews::Kind::kStaying, *newest, wait_reason_});
  }
  report();
}

void HostRollout::schedule_poll(bool is_first) {
  const Release& newest = *releases_.newest();
  if (is_canary() || releases_.last_good(newest.content) == nullptr) vetting_ = Vetting::kDone;
  if (newest.canary) {
    // All hosts learn of a release at once, so their polls are staggered.
    const Duration offset =
        canary_poll_interval(*newest.canary) * (config_.host.rank() % 256) / 256;
    if (poll_at_ == kNever)
      poll_at_ = now_ + kFirstCanaryPoll + (is_first ? Duration::zero() : offset);
    if (!newest.canary->needs_volunteer() || volunteer_at_ != kNever) return;
    // A canary of an earlier attempt is quicker than all others.
    const Duration delay = kMaxVolunteerDelay * (64 + config_.host.rank() % 256) / 320;
    volunteer_at_ = now_ + (memory_.canary_number != 0 ? Duration::zero() : delay);
    poll_at_ = std::min(poll_at_, volunteer_at_);
  } else if (vetting_ == Vetting::kDone || newest.state != ReleaseState::kPromoted) {
    vetting_ = Vetting::kDone;
    poll_at_ = vetting_ends_at_ = kNever;
    wait_reason_.clear();
  } else if (vetting_ == Vetting::kPending && vetting_ends_at_ == kNever) {
    poll_at_ = now_;
    vetting_ends_at_ = now_ + kVettingTimeout;
  }
}

void HostRollout::end_vetting(bool has_failed) {
  const Vetting before = std::exchange(vetting_, has_failed ? Vetting::kFailed : Vetting::kDone);
  vetting_ends_at_ = kNever;
  if (vetting_ == before) return;
  if (has_failed) {
    wait_reason_ = "the newest release fails on most hosts";
    actions_.push_back(RolloutNews{RolloutNews::Kind::kStaying, *releases_.newest(), wait_reason_});
  }
  schedule_poll(false);
  follow_target();
  report();
}

void HostRollout::follow_target() {
  if (const Release* good = releases_.last_good(); good && good->number >= memory_.canary_number)
    memory_.canary_number = 0;
  const Release* const chosen = choose_target();
  if (chosen != nullptr ? is_target(*chosen) : !target_) return retain();
  save_memory();
  retry_.reset();
  all_failed_checks_ = 0;
  retry_at_ = check_at_ = kNever;
  phase_ = Phase::kFetching;
  healthy_from_.reset();
  if (chosen == nullptr) {
    target_.reset();
    actions_.emplace_back(CancelInstall{});
    return;
  }
  if (target_ && chosen->number < target_->number && current_ == target_->content)
    actions_.push_back(RolloutNews{RolloutNews::Kind::kRollingBack, *chosen});
  target_ = *chosen;
  retain();
  actions_.push_back(InstallRelease{*target_});
}

void HostRollout::retain() {
  if (!target_) return;
  std::vector<ContentId> contents;
  for (const Release* good : {releases_.last_good(target_->content), rollback_target(*target_)})
    if (good != nullptr) contents.push_back(good->content);
  if (std::exchange(retained_, contents) != contents)
    actions_.push_back(RetainReleases{std::move(contents)});
}

bool HostRollout::on_current_lost(Time now) {
  advance(now);
  if (releases_.newest() == nullptr || !std::exchange(current_, std::nullopt)) return false;
  target_.reset();
  retry_at_ = check_at_ = kNever;
  follow_target();
  report();
  return true;
}

// ---- its health ----

void HostRollout::on_switched(Time now) {
  advance(now);
  if (!target_) return;
  current_ = target_->content;
  if (phase_ != Phase::kFetching) return;
  phase_ = Phase::kStarting;
  report();
}

void HostRollout::on_installed(const std::optional<Failure>& failure, bool is_current, Time now) {
  advance(now);
  if (!target_) return;
  if (is_current) current_ = target_->content;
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
  report();
}

void HostRollout::on_checked(const std::optional<Failure>& failure, Time now) {
  advance(now);
  if (!target_ || !config_.check_interval) return;
  const Phase before = phase_;
  const bool was_baked = is_baking() && healthy_from_ && healthy_until_ >= bake_end();
  check_at_ = now + *config_.check_interval;
  if (failure) {
    healthy_from_.reset();
    failure_ = *failure;
    ++all_failed_checks_;
    if (++failed_checks_ == kFailedChecks) fail(*failure, true, std::nullopt);
  } else {
    failed_checks_ = 0;
    become_healthy();
    if (bake_end() > now) check_at_ = std::min(check_at_, bake_end());
  }
  const bool is_baked = is_baking() && healthy_from_ && healthy_until_ >= bake_end();
  if (phase_ != before || is_baked != was_baked) report();
  save_memory();
}

void HostRollout::become_healthy() {
  if (!healthy_from_) healthy_from_ = now_;
  healthy_until_ = now_;
  std::erase(memory_.rejected, target_->tag());
  const Release* const listed = releases_.find(target_->number);
  if (now_ - *healthy_from_ >= kProbation && listed && listed->state == ReleaseState::kPromoted)
    memory_.proven = target_->tag();
  if (std::exchange(phase_, Phase::kHealthy) != Phase::kHealthy)
    actions_.push_back(RolloutNews{RolloutNews::Kind::kHealthy, *target_});
}

void HostRollout::fail(const Failure& failure, bool blames_release, std::optional<Duration> retry) {
  phase_ = Phase::kFailed;
  failure_ = failure;
  healthy_from_.reset();
  // If the release that a host has fallen back on fails too, the cause is probably elsewhere.
  if (blames_release && is_target(*releases_.newest()) && memory_.proven != target_->tag()) {
    if (!has_rejected(*target_)) memory_.rejected.push_back(target_->tag());
    if (memory_.rejected.size() > kMaxReleases) memory_.rejected.erase(memory_.rejected.begin());
    memory_.why = failure.why;
    memory_.output = failure.output;
  }
  const Release* const next = choose_target();
  if (next == nullptr || !is_target(*next)) retry.reset();
  // The output of a command is in the log already, but that of a check is not.
  const bool quotes = failed_checks_ > 0 && !failure.output.empty();
  actions_.push_back(RolloutNews{RolloutNews::Kind::kFailed, *target_,
                                 quotes ? failure.why + ": " + failure.output : failure.why, retry,
                                 current_ == target_->content});
  follow_target();
}

std::uint32_t HostRollout::healthy_seconds() const {
  if (!healthy_from_) return 0;
  const Time until = config_.check_interval ? healthy_until_ : now_;
  return static_cast<std::uint32_t>(
      std::chrono::floor<std::chrono::seconds>(until - *healthy_from_).count());
}

Time HostRollout::bake_end() const {
  if (!is_baking() || !healthy_from_) return kNever;
  return *healthy_from_ + std::chrono::seconds(releases_.newest()->canary->bake_seconds);
}

// ---- the canary stage ----

void HostRollout::on_report(const HostReport& report, Time now) {
  if (poll_at_ != kNever && report.host != config_.host) fleet_.add(report, now);
}

void HostRollout::on_reports_end(Time now) {
  advance(now);
  if (poll_at_ == kNever) return;
  if (!releases_.newest()->canary) {
    // Before the sample is requested, this ends an earlier poll for canaries.
    if (poll_at_ > now) end_vetting(fleet_.has_failed(*releases_.newest(), now));
    return;
  }
  fleet_.apply_passes(releases_, now);
  const Release& newest = *releases_.newest();
  if (!newest.canary) {
    memory_.passed = newest.tag();
    is_unsigned_ = true;
    schedule_poll(false);
    follow_target();
    return report();
  }
  const CanaryTally tally = fleet_.tally(newest, now);
  stage_failed_at_ = tally.has_failed() ? std::min(stage_failed_at_, now) : kNever;
  if (!tally.has_failed())
    poll_at_ = std::min(poll_at_, now + canary_poll_interval(*newest.canary));
  if (is_canary()) return;
  if (tally.reported == 0 && now >= volunteer_at_) {
    become_canary();
    follow_target();
    return report();
  }
  if (std::exchange(wait_reason_, tally.text()) == tally.text()) return;
  actions_.push_back(
      RolloutNews{tally.has_failed() ? RolloutNews::Kind::kStaying : RolloutNews::Kind::kWaiting,
                  newest, wait_reason_});
  report();
}

// ---- reports ----

HostReport HostRollout::own_report() const {
  HostReport own{config_.host, "", 0, FollowerState::kWaiting};
  own.zone = zone_hash(config_.zone);
  own.passed = memory_.passed;
  const Release* const newest = releases_.newest();
  if (newest == nullptr) return own;
  own.number = newest->number;
  own.release = newest->tag();
  own.is_canary = is_canary();
  if (memory_.canary_tag != 0) own.last_canary = static_cast<std::uint32_t>(memory_.canary_number);
  if (const Release* runs = current_ ? releases_.find_content(*current_) : nullptr)
    own.runs = runs->number;

  const bool is_running_it = is_target(*newest);
  if (is_running_it ? phase_ == Phase::kFailed : has_rejected(*newest)) {
    own.state = FollowerState::kFailed;
    own.has_rejected = has_rejected(*newest);
    own.why = is_running_it ? failure_.why : memory_.why;
    own.output = is_running_it ? failure_.output : memory_.output;
  } else if (!is_running_it) {
    own.why = wait_reason_;
  } else if (phase_ == Phase::kHealthy && (healthy_from_ || !is_baking())) {
    own.state = FollowerState::kCurrent;
    own.healthy_seconds = healthy_seconds();
  } else {
    own.state = FollowerState::kFetching;
    own.is_starting = phase_ != Phase::kFetching;
  }
  if (is_running_it && is_baking() && phase_ != Phase::kFailed &&
      all_failed_checks_ >= kFailedChecks) {
    own.why =
        absl::StrCat(all_failed_checks_, " checks have failed, and each restarts the bake time");
    own.output = failure_.output;
  }
  return own;
}

void HostRollout::report(bool has_stopped) {
  save_memory();
  SendReport action{own_report()};
  HostReport& own = action.report;
  own.sequence = {memory_.run, ++reports_sent_};
  own.has_stopped = has_stopped;
  // Followers of 95243c0 would go on counting a stopped canary as healthy.
  if (has_stopped && is_baking() && own.state == FollowerState::kCurrent && now_ < bake_end())
    own.state = FollowerState::kFetching;
  const bool is_witness = is_unsigned_ && own.state == FollowerState::kCurrent;
  action.is_polled = is_witness || (own.is_canary && (is_baking() || is_unsigned_));
  action.to_all_owners =
      action.is_polled &&
      (own.is_canary || config_.host.rank() % std::max(fleet_size_, 1u) < kWitnessesAtAllOwners);

  heartbeat_at_ = kNever;
  if (is_baking()) {
    fleet_.add(own, now_);
    heartbeat_at_ = now_ + kCanaryHeartbeat;
    if (bake_end() > now_) heartbeat_at_ = std::min(heartbeat_at_, bake_end());
  } else if (own.state == FollowerState::kFetching) {
    heartbeat_at_ = now_ + kInstallHeartbeat;
  }
  actions_.push_back(std::move(action));
}

void HostRollout::save_memory() {
  if (memory_ == saved_memory_) return;
  saved_memory_ = memory_;
  actions_.push_back(SaveMemory{memory_});
}

void HostRollout::stop(Time now) {
  advance(now);
  report(true);
  retry_at_ = poll_at_ = check_at_ = heartbeat_at_ = vetting_ends_at_ = kNever;
}

Time HostRollout::next_timeout() const {
  return std::min({retry_at_, poll_at_, check_at_, heartbeat_at_, vetting_ends_at_});
}

void HostRollout::on_timeout(Time now) {
  advance(now);
  if (now >= heartbeat_at_) report();
  if (now >= retry_at_) {
    retry_at_ = kNever;
    actions_.push_back(InstallRelease{*target_});
  }
  if (now >= check_at_) {
    check_at_ = kNever;
    actions_.emplace_back(RunCheck{});
  }
  if (now >= vetting_ends_at_) end_vetting(false);
  if (now < poll_at_) return;
  if (const std::optional<CanaryStage>& stage = releases_.newest()->canary) {
    const Duration failed_for = now - std::min(stage_failed_at_, now);
    poll_at_ = now + std::clamp(failed_for / 2, canary_poll_interval(*stage), kFailedCanaryPoll);
    if (volunteer_at_ > now) poll_at_ = std::min(poll_at_, volunteer_at_);
    actions_.emplace_back(PollReports{FleetView::Scope::kCanaries});
  } else {
    poll_at_ = now + kMaxCanaryPoll;
    fleet_ = FleetView(FleetView::Scope::kSample);
    actions_.emplace_back(PollReports{FleetView::Scope::kSample});
  }
}

std::optional<RolloutAction> HostRollout::poll_action() {
  if (actions_.empty()) return std::nullopt;
  RolloutAction action = std::move(actions_.front());
  actions_.pop_front();
  return action;
}

}  // namespace p2p
