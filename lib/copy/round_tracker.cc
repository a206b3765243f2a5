#include "copy/round_tracker.h"

#include <algorithm>
#include <utility>

#include "absl/strings/str_cat.h"
#include "base/counted.h"

namespace p2p::copy {
namespace {

// Further files are only counted.
constexpr std::size_t kMaxNamedFiles = 20;

}  // namespace

RoundTracker::RoundTracker(Seeding first, std::size_t hosts)
    : offer_(std::move(first)), hosts_(hosts + 1) {
  hosts_.front().step = Step::kLost;
}

void RoundTracker::set_step(Host& host, Step step) {
  pending_writers_ -= host.result.has_written && host.is_pending();
  host.step = step;
  pending_writers_ += host.result.has_written && host.is_pending();
}

// A host that has finished a round needs no revision of it, since that only leaves files out.
void RoundTracker::on_offer(Seeding offer) {
  const bool is_new_round = offer.round.number != offer_.round.number;
  offer_ = std::move(offer);
  source_ = Source::kServing;
  for (Host& host : hosts_)
    if (host.step == Step::kWorking || (host.step == Step::kDone && is_new_round))
      set_step(host, Step::kNeedsJob);
}

void RoundTracker::on_stale() {
  if (source_ == Source::kServing) source_ = Source::kStale;
}

// The host checks each later offer again, so an outdated report can be ignored.
void RoundTracker::on_shrunk(const Shrunk& shrunk) {
  if (source_ == Source::kScanning || shrunk.content != offer_.link.content) return;
  earlier_sizes_.insert(shrunk.earlier_sizes.begin(), shrunk.earlier_sizes.end());
  on_stale();
}

void RoundTracker::on_done(std::size_t number, const Done& done) {
  Host& host = hosts_[number];
  if (!host.is_pending() || done.round != offer_.round.number) return;
  set_step(host, Step::kDone);

  Done& sum = host.result;
  if (sum.path.empty()) {
    sum = done;
    return;
  }
  (sum.updated ? sum.updated : sum.written) = sum.counts() + done.counts();
  sum.bytes_fetched += done.bytes_fetched;
  sum.withheld_deletions += done.withheld_deletions;
  for (const std::string& path : done.kept)
    if (std::ranges::count(sum.kept, path) == 0) sum.kept.push_back(path);
  sum.has_written |= done.has_written;
}

void RoundTracker::on_lost(std::size_t host) { set_step(hosts_[host], Step::kLost); }

bool RoundTracker::take_job(std::size_t number) {
  Host& host = hosts_[number];
  // A host that has only compared its target may share it with one that is still adding files.
  const bool must_wait = !host.result.has_written && pending_writers_ > 0;
  if (host.step != Step::kNeedsJob || must_wait) return false;
  set_step(host, Step::kWorking);
  return true;
}

std::optional<Rescan> RoundTracker::take_rescan(bool is_stalled) {
  const bool is_last = offer_.round.is_last();
  if (source_ == Source::kScanning || (source_ == Source::kServing && is_last)) return std::nullopt;

  const bool is_round_done = std::ranges::none_of(hosts_, &Host::is_pending);
  // A host that is done can supply the version that the source has lost.
  const bool may_get_on = !is_stalled && earlier_sizes_.empty() &&
                          std::ranges::count(hosts_, Step::kDone, &Host::step) > 0;
  const bool is_due = is_round_done ? !is_last : source_ == Source::kStale && !may_get_on;
  if (!is_due) return std::nullopt;

  source_ = Source::kScanning;
  return Rescan{offer_.index, is_round_done, std::exchange(earlier_sizes_, {})};
}

bool RoundTracker::is_complete(std::size_t host) const {
  return hosts_[host].step == Step::kDone && offer_.round.is_last();
}

std::string name_files(const std::vector<std::string>& paths) {
  std::string text;
  for (std::size_t i = 0; i < std::min(paths.size(), kMaxNamedFiles); ++i)
    absl::StrAppend(&text, i > 0 ? ", " : "", paths[i]);
  if (paths.size() > kMaxNamedFiles)
    absl::StrAppend(&text, " and ", paths.size() - kMaxNamedFiles, " more");
  return text;
}

std::string describe_spared(std::size_t deletions, const Round& round) {
  if (!round.deletions_stopped_by.empty())
    return absl::StrCat(counted(deletions, "deletion"), ", since a program is writing ",
                        round.deletions_stopped_by, " without appending");

  std::string kinds;
  for (const std::string& extension : round.spared_extensions)
    absl::StrAppend(&kinds, kinds.empty() ? "" : ", ", extension.starts_with('.') ? "*" : "",
                    extension.empty() ? "no extension" : extension);
  return absl::StrCat(counted(deletions, "deletion"),
                      ", to keep the earlier versions of a file that is still being written (",
                      kinds, ")");
}

}  // namespace p2p::copy
