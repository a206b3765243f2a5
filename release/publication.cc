#include "release/publication.h"

#include <algorithm>

#include "absl/strings/str_cat.h"
#include "base/units.h"

namespace p2p {
namespace {

using Kind = ListChange::Kind;

constexpr Duration kRollCallPoll = std::chrono::milliseconds(100);
constexpr Duration kSettlePoll = std::chrono::seconds(2);
constexpr Duration kPollTimePerHost = std::chrono::milliseconds(2);
// Time for a handshake and an announce.
constexpr Duration kConnectTime = std::chrono::milliseconds(250);
constexpr std::size_t kMaxMergedRecords = 64;

Error nothing_published(const std::string& name) {
  return {ErrorCode::kUsage, "nothing has been published as " + name + " yet", Cause::kNotFound};
}

Error lost_race(const std::string& name) {
  return {ErrorCode::kExists,
          absl::StrCat("another process published ", name,
                       " at the same time; check `p2p releases`, and run this again")};
}

}  // namespace

Duration full_poll_interval(const FleetView& fleet, Duration least) {
  return std::max(least, kPollTimePerHost * static_cast<Duration::rep>(fleet.hosts().size()));
}

Publication::Publication(PublicationConfig config, ListChange change, Random random, Time now)
    : config_(std::move(config)), change_(std::move(change)), random_(random), now_(now) {
  actions_.push_back(PollOwners{FleetView::Scope::kAll});
}

std::int64_t Publication::unix_ms() const {
  return config_.epoch_unix_ms +
         std::chrono::floor<std::chrono::milliseconds>(now_ - config_.epoch).count();
}

bool Publication::adds_release() const {
  return change_.kind == Kind::kPublish || change_.kind == Kind::kRollBack;
}

void Publication::on_record(Rank rank, const ReleaseList& releases) {
  if (step_ == Step::kDone || (rank == rank_ && releases == top_)) return;
  if (rank.first > config_.serial)
    return finish(Error{ErrorCode::kRefused, "this --key no longer signs for " + config_.name +
                                                 ": the root key has since appointed another key"});
  // While reading, only records that share the highest rank are of interest.
  if (step_ == Step::kRead && rank > rank_) {
    base_rank_ = rank;
    others_.clear();
  }
  if (rank.first == config_.serial && rank >= base_rank_ && others_.size() < kMaxMergedRecords &&
      std::ranges::count(others_, releases) == 0)
    others_.push_back(releases);
  if (rank < rank_) return;
  // On a tie the owner's record prevails, since its publisher may have reported success.
  is_split_ = rank == rank_;
  rank_ = rank;
  top_ = releases;
}

void Publication::on_timeout(Time now) {
  now_ = now;
  if (now < poll_at_) return;
  poll_at_ = kNever;
  actions_.push_back(
      PollOwners{step_ == Step::kCommit ? FleetView::Scope::kCanaries : FleetView::Scope::kAll});
}

void Publication::on_poll_end(const OwnersPoll& poll, Time now) {
  now_ = now;
  if (step_ == Step::kRead)
    after_read(poll);
  else if (step_ == Step::kRollCall)
    continue_roll_call();
  else if (step_ == Step::kCommit)
    after_read_back();
}

// ---- read ----

// A restarted owner hears the record and the reports again when the hosts' backoff ends, which is
// at most twice as long as the outage. Whatever is missing is younger than the known record and the
// key, so their age bounds the outage. Hence a new name with a new key does not wait.
Duration Publication::time_to_settle(const OwnersPoll& poll) const {
  const Duration watched = now_ - *config_.watching_since;
  if (rank_ && !poll.uptime) return {};
  const Duration uptime = poll.uptime.value_or(watched);
  const std::int64_t known_ms =
      std::max(top_.confirmed_ms, static_cast<std::int64_t>(config_.serial / 1000));
  const std::int64_t age_ms = unix_ms() - known_ms;
  Duration needed = kReconnectTime;
  if (age_ms >= 0) {
    const Duration outage = std::chrono::milliseconds(age_ms) - uptime;
    needed = outage <= Duration::zero()
                 ? Duration::zero()
                 : std::min(needed, 2 * outage + tracker::kFirstRetry + kConnectTime);
  }
  return std::max(needed - uptime, rank_ ? Duration::zero() : kSharedStoreDelay - watched);
}

void Publication::after_read(const OwnersPoll& poll) {
  if (!config_.watching_since) config_.watching_since = now_;
  if (const Duration wait = time_to_settle(poll); wait > Duration::zero()) {
    if (wait > kSettlePoll && !std::exchange(has_announced_wait_, true))
      actions_.push_back(PublicationNotice{
          absl::StrCat("a tracker or member may have just restarted; waiting up to ",
                       format_duration(wait), " for hosts to announce ", config_.name, " again")});
    poll_at_ = now_ + std::min(wait, full_poll_interval(fleet_, kSettlePoll));
    return;
  }
  if (!rank_ && has_announced_wait_)
    actions_.push_back(PublicationNotice{absl::StrCat(
        "no earlier release of ", config_.name, " was found, so a publish begins a new history")});
  base_ = top_;
  owners_are_steady_ = rank_ && rank_->first == config_.serial && poll.is_complete && poll.uptime &&
                       std::chrono::milliseconds(unix_ms() - top_.confirmed_ms) < *poll.uptime;
  if (change_.kind == Kind::kNone) return finish(Published{top_, {}});
  if (const Status prepared = prepare(); !prepared) return finish(prepared.error());
  const bool has_hosts = std::ranges::any_of(fleet_.hosts(), [](const auto& entry) {
    return !entry.second.report.is_legacy() && !entry.second.report.has_stopped;
  });
  if (!adds_release() || !change_.release.canary || !has_hosts) return begin_commit();
  step_ = Step::kRollCall;
  roll_call_at_ = now_;
  write(merged());
  poll_at_ = now_ + full_poll_interval(fleet_, kRollCallPoll);
}

// Fixes what the change refers to, so that a retry on top of another publisher's record means the
// same.
Status Publication::prepare() {
  const ReleaseList list = merged();
  const Release* const newest = list.newest();
  if (adds_release()) {
    change_.release.time = unix_ms() / 1000;
    change_.release.nonce = static_cast<std::uint32_t>(1 + random_.below(UINT32_MAX));
    if (newest != nullptr && fleet_.has_failed(*newest, now_, true)) failed_ = *newest;
    return change_.kind == Kind::kRollBack ? prepare_roll_back(list) : Status();
  }
  if (newest == nullptr) return nothing_published(config_.name);
  if (change_.kind != Kind::kOutcome) change_.release = *newest;
  return {};
}

Status Publication::prepare_roll_back(const ReleaseList& list) {
  const Release* const newest = list.newest();
  const Release* good = list.last_good();
  if (good != nullptr && good == newest) good = list.last_good(newest->content);
  if (good == nullptr)
    return Error{ErrorCode::kUsage, "there is no release of " + config_.name + " to roll back to",
                 Cause::kNotFound};
  if (good->secret && !newest->secret)
    actions_.push_back(PublicationNotice{absl::StrCat(
        "release ", good->number,
        " is from before the cluster had a key. Hosts that lack it can fetch it only where it is "
        "still open; publish its folder again to protect it with the key")});
  failed_ = *newest;
  Release& release = change_.release;
  release.content = good->content;
  release.secret = good->secret;
  release.content_name = good->content_name;
  release.has_copies = good->has_copies;
  if (release.note.empty() && good->note.starts_with("back to ")) release.note = good->note;
  if (release.note.empty())
    release.note =
        absl::StrCat("back to ", good->number, good->note.empty() ? "" : ": ", good->note)
            .substr(0, kMaxNoteBytes);
  return {};
}

// ---- roll call ----

// Followers of 95243c0 do not respond, and count as alive.
bool Publication::has_responded(const FleetView::Host& host) const {
  return host.report.is_legacy() || (host.heard > roll_call_at_ && !host.report.has_stopped);
}

void Publication::continue_roll_call() {
  std::size_t responded = 0, missing = 0, missing_canaries = 0;
  for (const auto& [id, host] : fleet_.hosts()) {
    if (host.report.is_legacy() || host.report.has_stopped) continue;
    ++(has_responded(host) ? responded : missing);
    missing_canaries += !has_responded(host) && host.report.last_canary != 0;
  }
  const Duration timeout =
      responded == 0 || missing_canaries > 0 ? kLongRollCallTimeout : kRollCallTimeout;
  if (missing > 0 && now_ - roll_call_at_ < timeout) {
    poll_at_ =
        now_ + full_poll_interval(fleet_, std::max(kRollCallPoll, (now_ - roll_call_at_) / 2));
    return;
  }
  if (missing_canaries > 0)
    actions_.push_back(PublicationNotice{absl::StrCat(
        missing_canaries,
        missing_canaries == 1
            ? " canary of an earlier release is not responding; another host takes its place"
            : " canaries of an earlier release are not responding; other hosts take their place")});
  begin_commit();
}

// ---- commit ----

void Publication::begin_commit() {
  step_ = Step::kCommit;
  if (adds_release() && change_.release.canary) {
    std::vector<HostReport> live;
    for (const auto& [id, host] : fleet_.hosts())
      if (has_responded(host)) live.push_back(host.report);
    const ReleaseList list = merged();
    const Release* const previous = list.newest();
    // A host that fails on a good release would fail any stage.
    const auto is_sick = [&](const HostReport& host) {
      return previous != nullptr && previous == list.last_good() && !failed_ &&
             is_about(host, *previous) && host.state == FollowerState::kFailed;
    };
    if (change_.release.canary->zone.empty() && !std::ranges::all_of(live, is_sick))
      std::erase_if(live, is_sick);
    change_.release.canary->draw(
        live, change_.release.content,
        previous && previous->canary ? previous->canary->listed : std::vector<std::uint32_t>());
  }
  auto list = changed(merged());
  if (!list) return finish(list.error());
  write(*std::move(list));
}

// The highest record, with what concurrent publishers have added, and the passes that hosts report.
ReleaseList Publication::merged() const {
  ReleaseList list = top_;
  for (const ReleaseList& other : others_) {
    // Releases up to the last common one that the base lacks were dropped from it for space.
    std::uint64_t last_common = 0;
    for (const Release& release : other.releases)
      if (const Release* same = base_.find(release.number); same && same->is_same_as(release))
        last_common = release.number;
    for (const Release& release : other.releases) {
      const Release* const listed = list.find_same(release);
      const Release* const before = base_.find_same(release);
      if (listed == nullptr) {
        if (before == nullptr && release.number > last_common) list.add(release);
      } else if (before != nullptr ? before->state != release.state
                                   : listed->state != ReleaseState::kFailed) {
        if (release.state == ReleaseState::kFailed)
          list.apply(listed->tag(), ReleaseEvent::kFailed);
        else if (release.state == ReleaseState::kPromoted)
          list.apply(listed->tag(), ReleaseEvent::kPassed);
      }
    }
  }
  fleet_.apply_passes(list, now_, unix_ms() / 1000);
  return list;
}

Result<ReleaseList> Publication::changed(ReleaseList list) const {
  const Release* const subject = list.find_same(change_.release);
  if (adds_release()) {
    if (const Release* failed = failed_ ? list.find_same(*failed_) : nullptr)
      list.apply(failed->tag(), ReleaseEvent::kFailed);
    if (subject == nullptr) list.add(change_.release);
  } else if (change_.kind == Kind::kPromote) {
    if (subject == nullptr ||
        (subject != list.newest() && subject->state != ReleaseState::kPromoted))
      return lost_race(config_.name);
    list.apply(subject->tag(), ReleaseEvent::kForced);
  } else if (change_.kind == Kind::kOutcome && subject != nullptr) {
    list.apply(subject->tag(), change_.outcome);
  }
  return list;
}

void Publication::write(ReleaseList list) {
  list.confirmed_ms = unix_ms();
  list.shrink_to_fit();
  // An owner rejects a second record with the same number, so the next number makes the write a
  // compare-and-swap. If a later record may have been lost, the clock gives a number above it.
  std::uint64_t number = rank_ ? rank_->second + 1 : 0;
  if (!owners_are_steady_)
    number = std::max(number, static_cast<std::uint64_t>(list.confirmed_ms / 1000));
  if (others_.size() < kMaxMergedRecords) others_.push_back(list);
  rank_ = {config_.serial, number};
  top_ = list;
  is_split_ = has_backed_off_ = false;
  poll_at_ = now_ + kReadBackDelay;
  actions_.push_back(WriteRecord{number, std::move(list)});
}

void Publication::after_read_back() {
  // Even a change that has lost must not leave the owners with different records.
  const Result<ReleaseList> outcome = changed(merged());
  ReleaseList wanted = outcome ? *outcome : merged();
  if (!is_split_ && wanted.releases == top_.releases) {
    if (!outcome) return finish(outcome.error());
    Published published{top_, {}};
    if (const Release* release = top_.find_same(change_.release)) published.release = *release;
    return finish(std::move(published));
  }
  // Publishers that retry at the same moment would collide again.
  if (!std::exchange(has_backed_off_, true)) {
    poll_at_ = now_ + from_seconds(to_seconds(kReadBackDelay) * (1 + attempts_) * random_.unit());
    return;
  }
  if (++attempts_ >= kMaxCommitAttempts) return finish(lost_race(config_.name));
  write(std::move(wanted));
}

void Publication::finish(Result<Published> result) {
  step_ = Step::kDone;
  poll_at_ = kNever;
  actions_.push_back(PublicationEnd{std::move(result)});
}

std::optional<PublicationAction> Publication::poll_action() {
  if (actions_.empty()) return std::nullopt;
  PublicationAction action = std::move(actions_.front());
  actions_.pop_front();
  return action;
}

}  // namespace p2p
