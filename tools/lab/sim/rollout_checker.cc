#include "tools/lab/sim/rollout_checker.h"

#include <algorithm>

#include "absl/strings/str_cat.h"

namespace p2p::sim {
namespace {

// A host's report reaches the owners within this time.
constexpr Duration kReportDelay = std::chrono::seconds(1);

bool knows_pass(const HostFacts& host, const Release& release) {
  return host.memory.outcome.attempt == release.attempt() &&
         host.memory.outcome.stage >= kFleetStage;
}

}  // namespace

// ---- 1: no host outside the canary set runs a release before its time ----

bool RolloutChecker::is_canary(const Facts& facts, std::size_t host) const {
  const Release& release = facts.release;
  return release.canary &&
         (hosts_[host].volunteered.contains(release.nonce) ||
          release.canary->includes(hosts_[host].id, release.content, hosts_[host].zone));
}

bool RolloutChecker::is_for_all(const Facts& facts) const {
  // A canary that has left, or has turned out to be broken, is not waited for.
  const auto staying =
      static_cast<std::size_t>(std::ranges::count_if(facts.canaries, [&](std::size_t host) {
        return hosts_[host].steady_since < facts.written && !hosts_[host].memory.is_newcomer;
      }));
  return !facts.release.canary || facts.is_forced ||
         (!facts.baked.empty() && facts.baked.size() * 10 >= staying * 9);
}

// Each stage before the host's own takes the bake time. A volunteer may replace a host at once.
Time RolloutChecker::wave_time(const Facts& facts, std::size_t host) const {
  const auto& plan = facts.release.canary;
  const bool has_head_start =
      std::ranges::count(hosts_, facts.release.content, &HostFacts::cloned_with) > 0;
  if (!plan || facts.is_forced || has_head_start) return facts.written;
  const int stage = std::min(
      plan->stage_of(hosts_[host].id, facts.release.content, hosts_[host].zone), plan->stages());
  const Duration bake = std::chrono::seconds(plan->bake_seconds);
  const bool may_step_in = std::ranges::any_of(hosts_, [&](const HostFacts& one) {
    return one.is_broken || one.steady_since > facts.written;
  });
  return facts.written + std::min(stage * bake, bake + (may_step_in ? Duration() : kHostSilence));
}

void RolloutChecker::credit_health(std::size_t host, Time now) {
  if (is_suspended_) return;
  const HostFacts& one = hosts_[host];
  if (one.healthy_since == kNever) return;
  // Concurrent publishers may give the same bytes the same number, and hosts take those for one.
  for (auto& [nonce, facts] : releases_)
    if (one.current == facts.release.content && is_canary(facts, host) &&
        now - std::max(one.healthy_since, facts.written) >=
            std::chrono::seconds(facts.release.canary->bake_seconds))
      facts.baked.insert(host);
}

void RolloutChecker::on_switch(std::size_t host, const Release& release, Time now) {
  if (is_suspended_) return;
  if (release.canary && is_canary(releases_.at(release.nonce), host) &&
      releases_.at(release.nonce).written > series_began_)
    affected_.try_emplace(host, now);
  for (std::size_t other = 0; other < hosts_.size(); ++other) credit_health(other, now);
  for (const auto& [nonce, facts] : releases_)
    if ((nonce == release.nonce || facts.release.tag() == release.tag()) &&
        (is_canary(facts, host) || (is_for_all(facts) && now >= wave_time(facts, host))))
      return;
  throw RolloutViolation(1, absl::StrCat("host ", host, " runs release ", release.number,
                                         ", whose canaries have not been healthy for long enough"));
}

// ---- 2: bad releases in a row affect no more than the share ----

// No draw is larger than the share, or takes an untouched host while it leaves out an affected one
// that it could have reached.
void RolloutChecker::check_share(const CommandFacts& command, const Release& added) {
  const Time before = command.started - kReportDelay;
  std::size_t alive = 0, drawn = 0;
  std::optional<std::size_t> untouched, left_out;
  for (std::size_t host = 0; host < hosts_.size(); ++host) {
    const bool is_alive = hosts_[host].down_since >= before - kHostSilence;  // by its lease
    alive += is_alive;
    if (!is_canary(releases_.at(added.nonce), host)) {
      const auto affected = affected_.find(host);
      // A release may pass, although a concurrent publisher lists it as superseded.
      const auto runs = releases_.find(hosts_[host].running);
      const bool has_passed = runs != releases_.end() && runs->second.written > series_began_ &&
                              runs->second.release.canary && is_for_all(runs->second);
      if (affected != affected_.end() && !has_passed &&
          std::max(affected->second, hosts_[host].steady_since) < before)
        left_out = host;
      continue;
    }
    ++drawn;
    if (drawn_.insert(host).second) untouched = host;
  }
  // A zone, or a draw among unknown hosts, has no fixed size.
  if (added.canary->listed.empty()) return;
  if (drawn > std::max<std::size_t>((alive * command.permille + 500) / 1000, 1))
    throw RolloutViolation(2, absl::StrCat(drawn, " of ", alive, " hosts are more than the share"));
  if (untouched && left_out)
    throw RolloutViolation(
        2, absl::StrCat("host ", *untouched, " is drawn in place of host ", *left_out,
                        ", which has had a release since the last good one"));
}

// ---- 3: the last good release stays, and a rollback goes there ----

bool RolloutChecker::is_known_promoted(const Release& release, Time steady_by) const {
  if (release.state == ReleaseState::kPromoted) return true;
  return release.state != ReleaseState::kFailed &&
         std::ranges::any_of(hosts_, [&](const HostFacts& host) {
           return host.steady_since < steady_by && knows_pass(host, release) &&
                  host.running == release.nonce && host.healthy_since < steady_by;
         });
}

// Only newcomers judge a first release, and they may be broken.
bool RolloutChecker::has_broken_judges(const Facts& facts) const {
  return facts.is_first && std::ranges::any_of(hosts_, &HostFacts::is_broken);
}

void RolloutChecker::check_roll_back(const CommandFacts& command, const ReleaseList& before,
                                     const Release& added) const {
  for (auto one = before.releases.rbegin(); one != before.releases.rend(); ++one) {
    const Facts& facts = releases_.at(one->nonce);
    if (one->content == added.content && one->state != ReleaseState::kFailed && is_for_all(facts) &&
        (!facts.failed_everywhere || facts.is_first || one->restores != 0))
      return;
    if (one->content != before.newest()->content &&
        is_known_promoted(*one, command.started - kReportDelay) && !facts.failed_everywhere &&
        !one->is_unproven && !facts.was_marked_failed)
      break;
  }
  throw RolloutViolation(3,
                         absl::StrCat("release ", added.number, " is not the last good one again"));
}

// A good release that all hosts have long been running becomes the fallback.
void RolloutChecker::check_proof(const Release& replaced, Time by) const {
  if (replaced.is_unproven && quality_of(replaced.content) == Quality::kGood &&
      std::ranges::all_of(hosts_, [&](const HostFacts& host) {
        return host.running == replaced.nonce && host.current == replaced.content &&
               std::max({host.healthy_since, host.steady_since,
                         releases_.at(replaced.nonce).written + std::chrono::seconds(15)}) < by;
      }))
    throw RolloutViolation(3,
                           absl::StrCat("the good release ", replaced.number, " is no fallback"));
}

void RolloutChecker::on_prune(std::size_t host, const ContentId& content,
                              const ReleaseList& known) {
  if (is_suspended_) return;
  ReleaseList list = known;
  if (list.newest() != nullptr && knows_pass(hosts_[host], *list.newest()))
    list.apply(hosts_[host].memory.outcome);
  for (const auto& failure : hosts_[host].memory.failed)
    for (Release& one : list.releases)
      if (one.nonce == failure.first) one.apply(ReleaseEvent::kFailed);
  if (list.last_good() != nullptr && list.last_good()->content == content &&
      quality_of(content) == Quality::kGood)
    throw RolloutViolation(3, absl::StrCat("host ", host, " prunes the last good release"));
}

void RolloutChecker::on_write(const CommandFacts& command, const ReleaseList& before,
                              const ReleaseList& list, Time now) {
  if (is_suspended_) return;
  for (std::size_t host = 0; host < hosts_.size(); ++host) credit_health(host, now);
  for (const Release& one : list.releases) {
    // A release may pass its stage and fail on the other hosts before any record says so.
    const auto knows = [&](const HostFacts& host) { return knows_pass(host, one); };
    if (one.state != ReleaseState::kPromoted &&
        (one.state != ReleaseState::kFailed || std::ranges::none_of(hosts_, knows)))
      continue;
    const bool is_news = ever_promoted_.insert(one.nonce).second;
    if (is_news) drawn_.clear();
    if (!is_news && &one != list.newest()) continue;
    affected_.clear();
    series_began_ = now;
  }
  // A host that has joined a zone since the draw is a canary too.
  for (const ReleaseList* each : {&before, &list})
    for (std::size_t host = 0; host < hosts_.size(); ++host)
      if (const Release* last = each->newest(); last != nullptr && last->canary &&
                                                releases_.contains(last->nonce) &&
                                                is_canary(releases_.at(last->nonce), host))
        drawn_.insert(host);
  const Release* const added = list.newest();
  const Release* const replaced = before.newest();
  if (command.kind == ListChange::Kind::kPromote && added != nullptr)
    for (const Release& one : list.releases)
      if (one.state == ReleaseState::kPromoted && (&one == added || &one == list.last_good())) {
        releases_.at(one.nonce).is_forced = true;
        releases_.at(one.nonce).forced_at = now;
        releases_.at(one.nonce).failed_everywhere = false;
      }
  if (added != nullptr && !releases_.contains(added->nonce)) {
    // Commands that overlap may act on the list as it was before the other.
    const bool is_alone = replaced != nullptr &&
                          releases_.at(replaced->nonce).order + 1 == releases_.size() &&
                          releases_.at(replaced->nonce).written < command.started - kReportDelay;
    if (command.kind == ListChange::Kind::kRollBack) {
      for (auto& [nonce, facts] : releases_)
        facts.may_be_failed |=
            !is_alone || command.names_target || facts.release.content == replaced->content ||
            (before.find_same(facts.release) && before.find_same(facts.release)->is_unproven);
      if (is_alone && !command.names_target) check_roll_back(command, before, *added);
    }
    if (const Release* listed = is_alone ? list.find_same(*replaced) : nullptr)
      check_proof(*listed, command.started - kReportDelay);
    // --promote overrides the failures before it.
    if (is_alone && quality_of(replaced->content) == Quality::kFails &&
        releases_.at(replaced->nonce).forced_at < command.started - kReportDelay) {
      const auto has_failed = [&](const HostFacts& host) {
        return std::max(host.steady_since, host.failed_since) < command.started - kReportDelay &&
               host.running == replaced->nonce && !host.memory.is_newcomer;
      };
      releases_.at(replaced->nonce).failed_everywhere = std::ranges::any_of(hosts_, has_failed);
    }
    on_new_release(command, list, now);
  }
  for (const Release& one : list.releases) {
    Facts& facts = releases_.at(one.nonce);
    facts.was_marked_failed |= one.state == ReleaseState::kFailed;
    if (one.state == ReleaseState::kFailed && !facts.release.canary && !facts.may_be_failed &&
        quality_of(one.content) == Quality::kGood && !had_cause_to_fail_ &&
        !has_broken_judges(facts) && std::ranges::none_of(releases_, [&](const auto& other) {
          return other.second.may_be_failed && other.second.release.content == one.content;
        }))
      throw RolloutViolation(3,
                             absl::StrCat("the good release ", one.number, " is marked as failed"));
  }
  const Release* const good = before.last_good();
  // A release that a concurrent command has just added may be missing until the two have merged.
  if (good != nullptr && releases_.at(good->nonce).written < command.started - kReportDelay &&
      list.find_same(*good) == nullptr &&
      (list.last_good() == nullptr || list.last_good()->number < good->number) &&
      quality_of(good->content) == Quality::kGood && !releases_.at(good->nonce).may_be_failed &&
      !had_cause_to_fail_)
    throw RolloutViolation(3, absl::StrCat("the last good release ", good->number, " is dropped"));
}

void RolloutChecker::on_new_release(const CommandFacts& command, const ReleaseList& list,
                                    Time now) {
  const Release& added = *list.newest();
  Facts& facts = releases_[added.nonce] = {added, now, releases_.size()};
  facts.is_first = list.fallback() == nullptr;
  facts.may_be_failed = added.max_unavailable > 0;  // if it is replaced before any host is healthy
  for (std::size_t host = 0; host < hosts_.size(); ++host)
    if (is_canary(facts, host) && hosts_[host].steady_since < command.started - kReportDelay &&
        !hosts_[host].memory.is_newcomer)
      facts.canaries.insert(host);
  // Hosts take the same bytes under the same number for one release.
  for (auto& [nonce, other] : releases_)
    if (nonce != added.nonce && other.release.tag() == added.tag())
      other.is_forced = facts.is_forced = true;
  if (added.canary) check_share(command, added);
}

// ---- 4: a publish that reports success is in the history ----

void RolloutChecker::on_success(const CommandFacts& command, const Published& published) {
  if (is_suspended_) return;
  if (command.kind != ListChange::Kind::kPublish && command.kind != ListChange::Kind::kRollBack)
    return;
  if (!published.release) throw RolloutViolation(4, "a publish has succeeded without a release");
  releases_.at(published.release->nonce).published_as = published.release->number;
}

void RolloutChecker::on_fault(const std::vector<const ReleaseList*>& reachable) {
  for (auto& entry : releases_)
    entry.second.may_be_lost |= std::ranges::none_of(reachable, [&](const ReleaseList* list) {
      return list->find_same(entry.second.release) != nullptr;
    });
}

void RolloutChecker::check_history(const ReleaseList& list) const {
  if (is_suspended_) return;
  for (const auto& [nonce, facts] : releases_) {
    const bool has_aged_out = list.releases.size() == kMaxReleases &&
                              (releases_.size() - facts.order > kMaxReleases / 2 ||
                               list.newest()->number > facts.published_as + kMaxReleases / 2);
    if (facts.published_as != 0 && !facts.may_be_lost && !has_aged_out &&
        list.find_same(facts.release) == nullptr)
      throw RolloutViolation(4, absl::StrCat("the release first written as ", facts.release.number,
                                             " was published, and is not listed"));
  }
}

// ---- 5: hosts reach the release that they should run ----

void RolloutChecker::on_rolled_out(const Release& release, Time since) {
  if (is_suspended_) return;
  std::size_t steady = 0, behind = 0;
  for (const HostFacts& host : hosts_) {
    if (host.steady_since >= since - kReportDelay) continue;
    ++steady;
    behind += !host.ever_run.contains(release.content);
  }
  if (quality_of(release.content) == Quality::kFails || behind * 10 > hosts_.size())
    throw RolloutViolation(
        5, absl::StrCat("--wait calls release ", release.number, " rolled out, but ", behind,
                        " of ", steady, " hosts lack it, or it is bad"));
}

std::string RolloutChecker::why_unsettled(const ReleaseList& list) const {
  const Release* const newest = list.newest();
  if (newest == nullptr || is_suspended_) return "";
  const Facts& facts = releases_.at(newest->nonce);
  std::size_t canaries = 0, live_canaries = 0;
  bool is_promoted = newest->state == ReleaseState::kPromoted;
  for (std::size_t host = 0; host < hosts_.size(); ++host) {
    canaries += is_canary(facts, host);
    live_canaries += is_canary(facts, host) && hosts_[host].is_up();
    is_promoted |= newest->canary && hosts_[host].is_up() && knows_pass(hosts_[host], *newest);
  }
  const bool is_good = quality_of(newest->content) == Quality::kGood;
  const bool is_due = is_promoted || (newest->canary && newest->canary->waves.empty() &&
                                      canaries > 0 && live_canaries == canaries);
  const Release* const good = list.last_good();
  // Broken canaries count against the limit of the release before theirs.
  const bool is_at_limit = good != nullptr && good->max_unavailable > 0 && !is_good &&
                           std::ranges::count_if(hosts_, [&](const HostFacts& host) {
                             return host.is_up() && host.current == newest->content;
                           }) >= good->max_unavailable;
  for (std::size_t number = 0; number < hosts_.size(); ++number) {
    const HostFacts& host = hosts_[number];
    if (!host.is_up() || host.is_forked) continue;
    const Release* const runs = host.current ? list.find_content(*host.current) : nullptr;
    // The release may have failed on other hosts, or those may hold all turns.
    const bool may_leave = !is_good || had_cause_to_fail_ || has_broken_judges(facts);
    if (newest->canary && newest->canary->needs_volunteer() && canaries == 0 && !is_promoted)
      return "no host has volunteered as the canary";
    const bool must_run = (is_good && is_due) || newest->state == ReleaseState::kPromoted ||
                          (newest->canary && is_canary(facts, number));
    if (must_run && !may_leave && runs != newest)
      return absl::StrCat("host ", number, " does not run release ", newest->number);
    if (good == nullptr || quality_of(good->content) != Quality::kGood || had_cause_to_fail_ ||
        has_broken_judges(facts) || newest->has_waves())
      continue;
    if (runs == nullptr && host.current) continue;
    // A newcomer cannot fail the release, so it goes on trying, as after a failed command.
    const bool retries =
        host.memory.is_newcomer && !host.rolls_back && host.running == newest->nonce;
    if (retries && quality_of(newest->content) == Quality::kFailsBefore) continue;
    if (runs == nullptr || (runs->number < good->number && !is_at_limit))
      return absl::StrCat("host ", number, " is behind the last good release ", good->number);
    // A later release may have the bytes of the rollback that the host stays on.
    const auto ordered = releases_.find(host.running);
    if (host.rolls_back && quality_of(runs->content) == Quality::kFails && runs->restores == 0 &&
        (ordered == releases_.end() || ordered->second.release.restores == 0))
      return absl::StrCat("host ", number, " has not rolled back from release ", runs->number);
  }
  return "";
}

}  // namespace p2p::sim
