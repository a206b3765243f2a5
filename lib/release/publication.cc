#include "release/publication.h"

#include <algorithm>

#include "absl/strings/str_cat.h"
#include "base/take_front.h"
#include "base/units.h"

namespace p2p {
namespace {

using Kind = ListChange::Kind;

constexpr Duration kSettlePoll = std::chrono::seconds(2);
constexpr Duration kPollTimePerHost = std::chrono::milliseconds(2);
// Time for a handshake and an announce.
constexpr Duration kConnectTime = std::chrono::milliseconds(250);
constexpr std::size_t kMaxMergedRecords = 64;
// A thief of the key may have used up the release numbers. Starting over ignores all from this on.
constexpr std::uint64_t kMaxPlausibleRelease = std::uint64_t{1} << 31;

Error not_listed(const std::string& name, std::uint64_t number) {
  return usage_error(Cause::kNotFound, "release ", number, " of ", name,
                     " was not found; `p2p releases` lists the available releases");
}

Error lost_race(const std::string& name) {
  return exists_error("another process published ", name,
                      " at the same time; check `p2p releases`, and run this again");
}

// A host without a check counts only if it has rejected `release`, and so has tried both.
bool is_healthy_on_other_release(const HostReport& host, const Release& release) {
  const bool runs_other = is_about(host, release) && host.runs != host.number;
  const bool is_tested = host.has_rejected || host.checked_ms != HostReport::kNoCheck;
  const bool is_unhealthy =
      host.is_newcomer || host.is_failing || host.checked_ms == HostReport::kCheckFails;
  return runs_other && is_tested && !is_unhealthy;
}

// Whether a rollback from `newest` to `target` also marks the release `earlier` as failed.
bool is_failed_by_rollback(const Release& earlier, const Release& newest, const Release& target) {
  if (earlier.state != ReleaseState::kPromoted || earlier.content == target.content) return false;
  if (earlier.number > target.number) return true;
  return earlier.content == newest.content && newest.state == ReleaseState::kPromoted;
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
  return change_.kind == Kind::kPublish || (change_.kind == Kind::kRollBack && !is_repeated_);
}

void Publication::on_record(Rank rank, const ReleaseList& releases) {
  if (step_ == Step::kDone || (rank == rank_ && releases == top_)) return;
  if (rank.first > config_.serial)
    return finish(refused_error("this --key no longer signs for " + config_.name +
                                ": the root key has since appointed another key"));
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
  if (step_ == Step::kRead) return after_read(poll);
  if (step_ == Step::kCommit) after_read_back();
}

// ---- read ----

// A restarted owner hears the record and the reports again when the hosts' backoff ends, which is
// at most twice as long as the outage. Whatever is missing is younger than the known record and the
// key, so their age bounds the outage. Hence a new name with a new key does not wait.
Duration Publication::time_to_settle(const OwnersPoll& poll) const {
  const Duration watched = now_ - *config_.watching_since;
  const std::int64_t known_ms =
      std::max(top_.confirmed_ms, static_cast<std::int64_t>(config_.serial / 1000));
  const std::int64_t age_ms = unix_ms() - known_ms;
  Duration needed = config_.reconnect_time;
  if (age_ms >= 0) {
    const Duration outage = std::chrono::milliseconds(age_ms) - poll.uptime;
    needed = outage <= Duration::zero()
                 ? Duration::zero()
                 : std::min(needed, 2 * outage + tracker::kFirstRetry + kConnectTime);
  }
  return std::max(needed - poll.uptime, rank_ ? Duration::zero() : kSharedStoreDelay - watched);
}

void Publication::after_read(const OwnersPoll& poll) {
  fleet_.end_poll();
  if (!config_.watching_since) config_.watching_since = now_;
  if (const Duration wait = time_to_settle(poll); wait > Duration::zero()) {
    if (wait > kSettlePoll && !std::exchange(has_announced_wait_, true))
      actions_.push_back(PublicationNotice{
          absl::StrCat("a tracker or member may have just restarted; waiting up to ",
                       format_duration(wait), " for hosts to announce ", config_.name, " again")});
    poll_at_ = now_ + std::min(wait, full_poll_interval(fleet_, kSettlePoll));
    return;
  }
  if (!rank_ && has_announced_wait_ && !config_.has_own_record)
    actions_.push_back(PublicationNotice{absl::StrCat(
        "no earlier release of ", config_.name, " was found, so a publish begins a new history")});
  base_ = top_;
  const bool is_signed_by_this_key = rank_ && rank_->first == config_.serial;
  owners_are_steady_ =
      is_signed_by_this_key && poll.is_complete &&
      std::chrono::milliseconds(std::abs(unix_ms() - top_.confirmed_ms)) < poll.uptime;
  if (change_.kind == Kind::kNone) return finish(Published{top_, {}});
  if (const auto fork = find_fork()) {
    forked_at_ = std::min(forked_at_, now_);
    if (now_ - forked_at_ >= kForkTimeout) return finish(*fork);
    poll_at_ = now_ + full_poll_interval(fleet_, kReadBackDelay);
    return;
  }
  if (const Status prepared = prepare(poll); !prepared) return finish(prepared.error());
  if (change_.is_dry_run)
    return finish(
        Published{top_, change_.release, is_repeated_, may_be_on_hosts(), contents_in_use()});
  step_ = Step::kCommit;
  if (adds_release() && change_.release.canary) draw_canaries();
  auto list = changed(merged());
  list ? write(*std::move(list)) : finish(list.error());
}

// If a release has taken all hosts down, the rollback must be in place before they return.
bool Publication::may_be_on_hosts() const {
  bool are_all_down = !fleet_.hosts().empty();
  for (const auto& [id, host] : fleet_.hosts()) {
    if (!fleet_.is_live(host, now_)) continue;
    are_all_down = false;
    const Release* const runs = top_.find(host.report.runs);
    if (runs != nullptr && runs->content == change_.release.content) return true;
  }
  return are_all_down && adds_release();
}

// A host whose follower is silent or has stopped may still run its release, so every report counts.
std::set<ContentId> Publication::contents_in_use() const {
  std::set<ContentId> contents;
  for (const auto& [id, host] : fleet_.hosts())
    if (const Release* const runs = top_.find(host.report.runs)) contents.insert(runs->content);
  if (const auto next = changed(merged()); next && next->newest() != nullptr)
    for (const Release* kept : {next->fallback(), next->last_proven()})
      if (kept != nullptr) contents.insert(kept->content);
  return contents;
}

// An order that names its release is right whatever the history lacks.
std::optional<Error> Publication::find_fork() const {
  if (!adds_release() || change_.starts_over || change_.target != 0) return std::nullopt;
  for (const auto& [id, host] : fleet_.hosts())
    if (host.report.is_forked && fleet_.is_live(host, now_))
      return exists_error("nothing was published: the history of ", config_.name,
                          " has forked, and lacks the release that ", host.report.name,
                          " runs. See `p2p releases`. To move all hosts to a new release, "
                          "publish it with --start-over");
  return std::nullopt;
}

// Fixes what the change refers to, so that a retry on another publisher's record means the same.
Status Publication::prepare(const OwnersPoll& poll) {
  Release& release = change_.release;
  if (adds_release() || change_.kind == Kind::kPromote) P2P_TRY(prepare_plan(poll));

  const ReleaseList list = merged();
  const Release* const newest = list.newest();
  is_stable_ = newest != nullptr && fleet_.is_established(list, *newest, now_) != false;
  for (const Release& one : list.releases)
    if (one.state == ReleaseState::kPromoted &&
        (one.is_good() || list.find_content(one.content)->state == one.state) &&
        fleet_.is_established(list, one, now_) == true)
      established_ = one;
  if (adds_release()) {
    release.time = unix_ms() / 1000;
    release.nonce = static_cast<std::uint32_t>(1 + random_.below(UINT32_MAX));
    if (change_.kind == Kind::kRollBack) return prepare_roll_back(list);
    const StageTally tally = newest != nullptr ? fleet_.tally(list, now_) : StageTally();
    if (tally.has_failed) {
      // A host that is healthy on another release shows that there is no outage.
      const bool is_compared = std::ranges::any_of(fleet_.hosts(), [&](const auto& one) {
        return is_healthy_on_other_release(one.second.report, *newest) &&
               fleet_.is_live(one.second, now_);
      });
      if (established_ != *newest || is_compared) failed_ = {*newest};
      if (newest->state == ReleaseState::kPromoted)
        notify(absl::StrCat("release ", newest->number, " fails on its hosts, ",
                            failed_.empty()
                                ? "but stays the fallback: most run it, and were healthy on it. If "
                                  "it is at fault, roll back to an earlier release by number"
                                : "and this publish makes that final"));
    }
    const Release* const same = change_.starts_over ? nullptr : list.find_content(release.content);
    if (same != nullptr && same->state == ReleaseState::kFailed)
      notify(absl::StrCat("release ", same->number, " of ", config_.name,
                          " had the same content, and has failed or was rolled back"));
    else if (same == newest && tally.probation_left && !tally.has_failed && list.advised_rollback())
      notify(absl::StrCat("release ", same->number,
                          " has the same content and becomes the fallback, so hosts no longer "
                          "leave that content by themselves"));
    return {};
  }
  if (newest == nullptr)
    return usage_error(Cause::kNotFound, "nothing has been published as ", config_.name, " yet");
  if (change_.kind == Kind::kPromote) return prepare_promotion(list);
  if (change_.kind == Kind::kConfirm) release = *newest;
  return {};
}

Status Publication::prepare_plan(const OwnersPoll& poll) {
  set_limit();

  const bool may_lack_orders =
      !poll.is_complete && change_.release.hosts == 0 && !change_.starts_over;
  const std::chrono::milliseconds clock_lag(top_.confirmed_ms - unix_ms());
  if (may_lack_orders && clock_lag > kReconnectTime)
    return unreachable_error(
        "nothing was published: the last order is dated in this machine's future, and a "
        "tracker that does not respond may have a later one. Correct the clock, or wait "
        "for that tracker or for a host");
  return {};
}

void Publication::set_limit() {
  Release& release = change_.release;
  std::uint32_t known = 0;
  for (const auto& [id, host] : fleet_.hosts()) {
    known += !host.report.has_stopped && !host.report.is_newcomer;
    release.hosts += fleet_.is_live(host, now_);
  }
  if (change_.unavailable_permille > 0)
    release.max_unavailable = std::max(release.hosts * change_.unavailable_permille / 1000, 1u);
  // Owners forget a silent majority when they restart, and --wait must not.
  if (release.hosts > 0 && known > 2 * release.hosts) release.hosts = known;
}

// The real run repeats the steps of the dry run.
void Publication::notify(std::string text) {
  if (!change_.is_dry_run) actions_.push_back(PublicationNotice{std::move(text)});
}

Status Publication::prepare_promotion(const ReleaseList& list) {
  const Release* const subject = change_.target == 0 ? list.newest() : list.find(change_.target);
  if (subject == nullptr) return not_listed(config_.name, change_.target);
  if (change_.release.content != ContentId() && change_.release.content != subject->content)
    return lost_race(config_.name);
  const bool is_promoted = subject->state == ReleaseState::kPromoted;
  if (subject != list.newest() && !is_promoted)
    return exists_error("release ", subject->number, " of ", config_.name,
                        " cannot be promoted, since release ", list.newest()->number,
                        " has replaced it");
  const std::uint32_t limit = change_.release.max_unavailable > 0 ? change_.release.max_unavailable
                                                                  : subject->max_unavailable;
  // A retry must not undo a failure that came after the promotion.
  const bool is_retry =
      change_.target != 0 && subject->promotions > 0 && limit == subject->max_unavailable;
  if (is_retry && subject == list.newest() && fleet_.tally(list, now_).has_failed)
    return exists_error("release ", subject->number, " of ", config_.name,
                        " was promoted, and has failed since. To override that too, pass "
                        "--promote without a number");
  change_.release = *subject;
  is_repeated_ = is_retry || subject != list.newest();
  if (is_repeated_) return {};
  ++change_.release.promotions;
  change_.release.max_unavailable = limit;
  return {};
}

Status Publication::prepare_roll_back(const ReleaseList& list) {
  const Release* const newest = list.newest();
  const Release* good = change_.target == 0 ? list.last_good() : list.find(change_.target);
  if (change_.target == 0 && good != nullptr && good == newest)
    good = list.last_good(newest->content);
  if (change_.target == 0 && fleet_.assess(list, now_).has_failed_rollback(good))
    return exists_error(
        "the rollback to release ", good->number,
        " has failed. To undo it, publish the later files again; to retry it, pass --rollback ",
        good->number);

  const bool keeps_content = good != nullptr && good->content == newest->content;
  if (keeps_content && good != newest && list.advised_rollback())
    notify(
        absl::StrCat("release ", good->number, " has the same content as release ", newest->number,
                     ", so this rollback changes no file. To leave that content, pass --rollback ",
                     list.advised_rollback()->number));

  if (change_.target != 0 && newest != nullptr) {
    const bool has_failed = fleet_.tally(list, now_).has_failed;
    const bool is_there = newest->restores == change_.target || keeps_content;
    const bool repeats_canary_rollback =
        newest->canary && change_.release.canary && newest->restores != 0;
    is_repeated_ =
        is_there && (newest->state == ReleaseState::kPromoted || repeats_canary_rollback);
    is_repeated_ &= !has_failed || newest->restores != change_.target;  // it gets another try
    if (is_repeated_ && has_failed)
      return exists_error(
          "the content of release ", change_.target, " is that of the newest release of ",
          config_.name,
          ", which has failed; roll back to another one, or pass --promote to try it again");
    if (is_repeated_) {
      if (newest->max_unavailable != change_.release.max_unavailable && newest->max_unavailable > 0)
        notify(absl::StrCat("release ", newest->number,
                            " keeps its limit; to change that, pass --promote ", newest->number,
                            " with --max-unavailable"));
      change_.release = *newest;
      return {};
    }
    // This may be the late retry of a job, which must not undo a fix.
    for (auto one = list.releases.rbegin(); one != list.releases.rend() && !has_failed; ++one)
      if (one->restores == change_.target && one->state == ReleaseState::kPromoted)
        return exists_error(config_.name, " was rolled back to release ", change_.target,
                            " already, and release ", newest->number,
                            " was published since. To roll that back too, pass --rollback ",
                            one->number);
    if (good == nullptr) return not_listed(config_.name, change_.target);
  }
  if (good == nullptr)
    return usage_error(Cause::kNotFound,
                       "there is no release of " + config_.name + " to roll back to");
  if (good->state != ReleaseState::kPromoted)
    return usage_error("cannot roll back to release ", good->number, " of ", config_.name,
                       ", which ",
                       good->state == ReleaseState::kFailed ? "has failed or was rolled back"
                                                            : "was never promoted",
                       "; to run it anyway, publish its files again");
  if (good->secret && !newest->secret)
    notify(absl::StrCat(
        "release ", good->number,
        " is from before the cluster had a key. Hosts that lack it can fetch it only where it is "
        "still open; publish its folder again to protect it with the key"));
  if (newest->max_unavailable > 0 && change_.release.max_unavailable == 0)
    notify(absl::StrCat("the limit of release ", newest->number,
                        " does not carry over, so all hosts roll back at once. To keep it, pass "
                        "--max-unavailable ",
                        newest->max_unavailable, " with --rollback"));
  for (const Release& one : list.releases)
    if (&one == newest || is_failed_by_rollback(one, *newest, *good)) failed_.push_back(one);
  Release& release = change_.release;
  release.restores = good->number;
  // Concurrent commands that give the same order add one release.
  if (!release.canary)
    release.nonce = std::max(
        static_cast<std::uint32_t>(mixed(mixed(newest->tag() ^ newest->nonce) + good->tag())), 1u);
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

// ---- commit ----

// Other hosts step in for a canary that turns out to be down.
void Publication::draw_canaries() {
  const ReleaseList list = merged();
  const Release* const previous = list.newest();
  std::vector<HostReport> live;
  for (const auto& [id, host] : fleet_.hosts())
    if (fleet_.is_live(host, now_) ||
        (host.report.last_canary != 0 && fleet_.is_expected_back(host, now_)))
      live.push_back(host.report);

  // A host that fails on a good release would fail any stage. If most do, it is an outage.
  const bool is_previous_good = is_stable_ && previous == list.last_good() && failed_.empty();
  const auto is_sick = [&](const HostReport& host) {
    return is_previous_good && is_about(host, *previous) && host.state == FollowerState::kFailed;
  };
  CanaryStage& stage = *change_.release.canary;
  if (stage.zone.empty() && !is_most(std::ranges::count_if(live, is_sick), live.size()))
    std::erase_if(live, is_sick);
  stage.draw(
      live, previous && previous->canary ? previous->canary->listed : std::vector<std::uint32_t>());
  // The first release of a name that nobody follows has no hosts to protect.
  if (!live.empty() || previous != nullptr)
    stage.draw_waves(live, change_.release.content, change_.wave_permilles);
}

// Whether this command found no history, although `other` was signed well before it began.
bool Publication::is_lost_history(const ReleaseList& other) const {
  if (!base_.releases.empty() || change_.starts_over || other.releases.empty()) return false;
  return std::chrono::milliseconds(config_.epoch_unix_ms - other.confirmed_ms) > kForkTimeout;
}

// The highest record, with what concurrent publishers have added, and the passes that hosts report.
ReleaseList Publication::merged() const {
  ReleaseList list = top_;
  for (const ReleaseList& other : others_) {
    // A lost history that turns up while a new one begins comes before it.
    const bool is_recovered = is_lost_history(other) && list.find_same(*other.newest()) == nullptr;
    if (is_recovered || (list.origin && other.origin > list.origin && other.origin > base_.origin))
      list = other;
  }
  ReleaseList seen = list;  // also those that have to make room below
  for (const ReleaseList& other : others_) {
    if (other.origin.value_or(base_.origin.value_or(Rank())) < list.origin)
      continue;  // it was dropped
    // Releases up to the last common one that the base lacks were dropped from it for space.
    std::uint64_t last_common = 0;
    for (const Release& release : other.releases)
      if (const Release* same = base_.find(release.number); same && same->is_same_as(release))
        last_common = release.number;
    for (const Release& release : other.releases) {
      const Release* const listed = list.find_same(release);
      const Release* const before = base_.find_same(release);
      if (listed == nullptr) {
        // So were those in the gaps of the highest record, if it is far ahead of the base.
        const bool is_in_gap = top_.newest() != nullptr && release.number < top_.newest()->number &&
                               top_.find(release.number) == nullptr;
        if (before != nullptr || release.number <= last_common || is_in_gap ||
            seen.find_same(release))
          continue;
        append(list, seen.releases.emplace_back(release));
      } else if (list.origin && other.origin && release.promotions != listed->promotions) {
        if (release.promotions > listed->promotions && listed == list.newest()) list.force(release);
      } else if (before != nullptr ? before->state != release.state
                                   : listed->state != ReleaseState::kFailed) {
        if (release.state == ReleaseState::kFailed)
          list.apply(listed->tag(), ReleaseEvent::kFailed);
        else if (release.state == ReleaseState::kPromoted)
          list.apply(listed->tag(), ReleaseEvent::kPassed);
      }
    }
  }
  if (list.newest() != nullptr) fleet_.apply_progress(list, now_);
  return list;
}

// Any release is a better fallback than none. One that a concurrent publisher has just added is
// healthy nowhere yet.
void Publication::append(ReleaseList& list, Release release) const {
  const Release* const established = established_ ? list.find_same(*established_) : nullptr;
  const Release* const fallback = list.fallback();
  // Hosts go on with an unfinished rollback.
  const bool may_be_unproven =
      fallback != nullptr && !(fallback->is_good() && fallback->number == list.newest()->restores);
  for (Release& one : list.releases) {
    one.has_passed_probation |= fleet_.outcome(one).stage == kRolloutComplete;
    if (&one == list.newest() && may_be_unproven)
      one.is_unproven = base_.find_same(one) != nullptr ? !is_stable_ : one.hosts > 0;
    else if (established != nullptr && established->state == ReleaseState::kPromoted &&
             &one >= established)
      one.is_unproven = &one != established;
    one.is_unproven &= one.state == ReleaseState::kPromoted && !one.has_passed_probation;
  }
  list.add(std::move(release));
}

Result<ReleaseList> Publication::changed(ReleaseList list) const {
  const Release* const subject = list.find_same(change_.release);
  if (adds_release()) {
    for (const Release& one : failed_)
      if (const Release* failed = list.find_same(one))
        list.apply(failed->tag(), ReleaseEvent::kFailed);
    if (subject != nullptr) return list;
    if (list.origin > base_.origin.value_or(Rank())) return lost_race(config_.name);
    Release added = change_.release;
    if (change_.starts_over) {
      if (const Release* last = list.newest();
          last != nullptr && last->number < kMaxPlausibleRelease)
        added.number = last->number + 1;
      list = {0, {}, next_rank()};
    }
    append(list, std::move(added));
  } else if (change_.kind == Kind::kPromote) {
    if (subject != nullptr && subject == list.newest() &&
        subject->promotions < change_.release.promotions) {
      Release forced = change_.release;
      forced.apply(ReleaseEvent::kForced);
      list.force(forced);
    }
    if (subject == nullptr || subject->state != ReleaseState::kPromoted)
      return lost_race(config_.name);
  } else if (change_.kind == Kind::kOutcome && subject != nullptr &&
             subject->promotions == change_.release.promotions) {
    list.apply(subject->tag(), change_.outcome);
  }
  return list;
}

// An owner rejects a second record with the same number, so the next number makes the write a
// compare-and-swap. If a later record may have been lost, the clock gives a number above it; so
// does the record's age, after a wrong clock has put the numbers ahead.
Publication::Rank Publication::next_rank() const {
  const std::uint64_t last = rank_ && rank_->first == config_.serial ? rank_->second : 0;
  if (owners_are_steady_) return {config_.serial, last + 1};
  const auto clock = static_cast<std::uint64_t>(unix_ms() / 1000);
  const auto age = static_cast<std::uint64_t>(std::abs(unix_ms() - top_.confirmed_ms) / 1000);
  return {config_.serial, last < clock ? clock : last + 1 + age};
}

void Publication::write(ReleaseList list) {
  list.confirmed_ms = unix_ms();
  if (!list.origin) list.origin.emplace();
  list.shrink_to_fit();
  if (others_.size() < kMaxMergedRecords) others_.push_back(list);
  rank_ = next_rank();
  top_ = list;
  is_split_ = has_backed_off_ = false;
  poll_at_ = now_ + kReadBackDelay;
  actions_.push_back(WriteRecord{rank_->second, std::move(list)});
}

void Publication::after_read_back() {
  // Even a change that has lost must not leave the owners with different records.
  const Result<ReleaseList> outcome = changed(merged());
  ReleaseList wanted = outcome ? *outcome : merged();
  if (!is_split_ && wanted.releases == top_.releases) {
    if (!outcome) return finish(outcome.error());
    Published published{top_, {}, is_repeated_};
    if (const Release* release = top_.find_same(change_.release)) published.release = *release;
    if (is_repeated_ && !published.release) return finish(lost_race(config_.name));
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

std::optional<PublicationAction> Publication::poll_action() { return take_front(actions_); }

}  // namespace p2p
