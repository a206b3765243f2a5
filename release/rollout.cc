#include "release/rollout.h"

#include <algorithm>
#include <utility>

namespace p2p {

HostRollout::HostRollout(const SignerId& host, std::string zone, std::optional<ContentId> current)
    : host_(host), zone_(std::move(zone)), current_(current) {}

bool HostRollout::is_canary() const {
  return newest_->canary && newest_->canary->includes(host_, newest_->content, zone_);
}

void HostRollout::on_releases(const ReleaseList& releases, Time now) {
  const Release* newest = releases.current();
  if (newest == nullptr) return;
  const bool is_same = newest_ && newest_->number == newest->number &&
                       newest_->time == newest->time && newest_->content == newest->content;
  // The same release matters again only if it was promoted while this host waited.
  if (is_same && (newest->canary || !judge_)) return;
  const bool is_new = !newest_;
  releases_ = releases;
  newest_ = *newest;
  judge_.reset();
  wait_reason_.clear();
  poll_at_ = kNever;
  actions_.push_back(NewRelease{*newest_});
  // A host that already has the content passed the stage before a restart.
  if (!newest_->canary || is_canary() || current_ == newest_->content) return install(*newest_);
  judge_.emplace(newest_->number, *newest_->canary);
  // All hosts learn of a release at once, so their polls are staggered.
  poll_at_ =
      now + (is_new ? kFirstCanaryPoll : poll_interval() * host_.bytes[0] / 256 + kFirstCanaryPoll);
  install_last_promoted();
  report(HostReport::State::kWaiting);
}

// Never downgrades the host.
void HostRollout::install_last_promoted() {
  const auto& all = releases_.releases;
  const auto last =
      std::find_if(all.rbegin(), all.rend(), [](const Release& one) { return !one.canary; });
  const auto own = std::find_if(all.rbegin(), all.rend(),
                                [&](const Release& one) { return current_ == one.content; });
  if (last != all.rend() && last < own) return install(*last);
  // The previous target may not be promoted.
  target_.reset();
  retry_at_ = kNever;
}

void HostRollout::install(const Release& release) {
  target_ = release;
  retry_ = kFirstReleaseRetry;
  retry_at_ = kNever;
  actions_.push_back(InstallRelease{release});
  if (release.number == newest_->number) report(HostReport::State::kFetching);
}

void HostRollout::report(HostReport::State state, std::string why, bool has_failed) {
  const std::uint64_t number =
      state == HostReport::State::kWaiting ? newest_->number : target_->number;
  std::uint64_t runs = 0;
  for (const Release& release : releases_.releases)
    if (current_ == release.content) runs = release.number;
  actions_.push_back(ReportState{number, state, std::move(why), has_failed, retry_,
                                 number == newest_->number && is_canary(), runs});
}

void HostRollout::on_installed(const std::string& failure, bool is_current, Time now) {
  if (!target_) return;
  if (is_current) current_ = target_->content;
  if (failure.empty()) {
    report(HostReport::State::kCurrent);
  } else {
    report(HostReport::State::kFailed, failure);
    retry_at_ = now + retry_;
    retry_ = std::min(2 * retry_, kLastReleaseRetry);
  }
  if (judge_) report(HostReport::State::kWaiting, wait_reason_, judge_->has_failed());
}

bool HostRollout::on_current_lost() {
  if (!newest_ || !std::exchange(current_, std::nullopt)) return false;
  if (judge_) {
    install_last_promoted();
    report(HostReport::State::kWaiting, wait_reason_, judge_->has_failed());
  } else {
    install(*newest_);
  }
  return true;
}

Duration HostRollout::poll_interval() const {
  if (judge_->has_failed()) return kFailedCanaryPoll;
  const Duration wait = std::chrono::seconds(newest_->canary->bake_seconds) / kCanaryPolls;
  return std::clamp(wait, kMinCanaryPoll, kMaxCanaryPoll);
}

void HostRollout::on_report(const HostReport& report, Time now) {
  if (judge_) judge_->add(report, now);
}

void HostRollout::on_reports_end(Time now) {
  if (!judge_) return;
  if (judge_->has_passed(now)) {
    judge_.reset();
    poll_at_ = kNever;
    return install(*newest_);
  }
  const std::string text = judge_->text();
  if (std::exchange(wait_reason_, text) != text)
    report(HostReport::State::kWaiting, text, judge_->has_failed());
}

Time HostRollout::next_timeout() const { return std::min(retry_at_, poll_at_); }

void HostRollout::on_timeout(Time now) {
  if (now >= retry_at_) {
    retry_at_ = kNever;
    actions_.push_back(InstallRelease{*target_});
  }
  if (now >= poll_at_) {
    poll_at_ = now + poll_interval();
    actions_.emplace_back(PollCanaries{});
  }
}

std::optional<RolloutAction> HostRollout::poll_action() {
  if (actions_.empty()) return std::nullopt;
  RolloutAction action = std::move(actions_.front());
  actions_.pop_front();
  return action;
}

}  // namespace p2p
