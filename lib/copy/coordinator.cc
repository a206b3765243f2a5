#include "copy/coordinator.h"

#include <algorithm>
#include <filesystem>
#include <tuple>
#include <utility>

#include "absl/strings/escaping.h"
#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "base/counted.h"
#include "base/exit_code.h"
#include "base/units.h"

namespace p2p::copy {
namespace {

// At the source, the number of a stream has that of its host in these upper bits.
constexpr int kHostShift = 32;
constexpr std::size_t kObjectsPerMessageBytes = kMaxFramePayloadBytes / 8;

// A file that the user has named is copied in spite of --exclude-from.
std::vector<std::string> excludes_for(const SeedJob& seed, const Seeding& source) {
  const std::vector<std::string>& all = seed.tree.excludes;
  if (source.is_folder) return all;
  if (seed.is_one_of_several) return {};
  return {all.begin() + static_cast<std::ptrdiff_t>(seed.excludes_from_files), all.end()};
}

FetchJob job_for(FetchJob job, const SeedJob& seed, const Seeding& source) {
  job.source = source;
  job.has_slash = seed.has_slash;
  job.is_one_of_several = seed.is_one_of_several;
  job.excludes = excludes_for(seed, source);
  job.excludes_from_files = source.is_folder ? seed.excludes_from_files : 0;
  job.dereferences = seed.tree.dereference;
  job.doubts = seed.doubts;
  // As in rsync, what is excluded is not deleted either. Only an update can keep it.
  const bool defers_deletions = source.is_folder && !source.round.is_last();
  const bool keeps_excluded = !job.placement.deletes_excluded;
  if ((job.placement.deletes || job.overwrite) && keeps_excluded && !defers_deletions)
    job.part.except.insert(job.part.except.begin(), job.excludes.begin(), job.excludes.end());
  const bool has_rounds = source.is_folder && source.round.kind != Round::Kind::kWhole;
  const bool has_patterns = !job.part.empty() || seed.excludes_from_files > 0 || seed.gitignore;
  if (job.overwrite && (job.dry_run || has_patterns || has_rounds)) {
    job.overwrite = false;
    job.placement.updates = job.placement.deletes = true;
  }
  return job;
}

}  // namespace

Coordinator::Coordinator(Plan plan, Handlers handlers, Time now)
    : plan_(std::move(plan)),
      handlers_(std::move(handlers)),
      members_(plan_.names.size()),
      now_(now),
      next_ping_(now),
      progressed_(now),
      received_(now) {
  for (SeedJob& seed : plan_.seeds) {
    seed.deletes = plan_.fetch.placement.deletes || plan_.fetch.overwrite;
    seed.uses_agent = plan_.fetch.uses_agent;
    seed.tree.cuts_at_files = true;
  }
}

void Coordinator::on_timeout(Time now) {
  now_ = now;
  const bool pings = now >= next_ping_;
  if (pings) next_ping_ = now + kPingInterval;
  const Duration timeout = plan_.timeout;
  const bool is_cut_off = pings && now - progressed_ > timeout && handlers_.is_cut_off();
  for (std::size_t number = 0; number < logins_.started(); ++number) {
    const Member& member = members_[number];
    if (pings) send(number, {});
    if (timeout == Duration::zero() || member.state == State::kClosed ||
        member.state == State::kQueued)
      continue;
    const auto give_up = [&](const char* what, Duration time) {
      on_closed(number, {ErrorCode::kUnreachable, what + format_duration(time), Cause::kTimeout},
                LoginFailure::kTimedOut);
    };
    const bool has_job = source_ && number > 0;
    const bool is_receiving = has_job && member.state == State::kReady && !member.is_done;
    if (now - std::max(member.heard, logins_.last_advance(number)) > timeout)
      give_up(member.state == State::kStarting ? "its shell did not start p2p, and was silent for "
                                               : "no response for ",
              timeout);
    else if (is_receiving && is_cut_off && member.progress.bytes + member.progress.received == 0)
      give_up("it has received nothing for ", timeout);
    else if (is_receiving && now - progressed_ > kStuckTimeouts * timeout)
      give_up(
          "its disk or network may hang, or another process is writing the target: no progress "
          "for ",
          kStuckTimeouts * timeout);
  }
  advance_rounds(now);
  start_more(now);
}

void Coordinator::start_more(Time now) {
  while (const auto number = source_failure_ ? std::nullopt : logins_.next(now)) {
    members_[*number] = {.state = State::kStarting, .heard = now};
    handlers_.start(*number);
  }
}

void Coordinator::on_activity(std::size_t number, Time now) {
  members_[number].heard = now;
  logins_.on_activity(number, now);
}

void Coordinator::on_ready(std::size_t number, Time now) {
  if (members_[number].state != State::kStarting) return;

  logins_.on_ready(number);
  members_[number].state = State::kReady;
  const std::string_view objects = number > 0 && plan_.objects ? text_of(*plan_.objects) : "";
  for (std::size_t at = 0; at < objects.size(); at += kObjectsPerMessageBytes)
    send(number, frame_of(Objects{absl::Base64Escape(
                     std::string(objects.substr(at, kObjectsPerMessageBytes)))}));
  if (number > 0) send_jobs(number, now);
  if (number == 0)
    for (const SeedJob& job : plan_.seeds) send(0, frame_of(job));
  start_more(now);
}

void Coordinator::send_jobs(std::size_t number, Time now) {
  if (!source_) return;
  for (RoundTracker& source : seeded_) send_job(number, source, now);
}

void Coordinator::send_job(std::size_t number, RoundTracker& source, Time now) {
  const Member& member = members_[number];
  if (member.state != State::kReady || !source.take_job(number)) return;

  const Seeding& offer = source.offer();
  plan_.fetch.host = plan_.names[number].substr(plan_.names[number].rfind('@') + 1);
  plan_.fetch.namesakes = namesakes_[offer.name];
  FetchJob job = job_for(plan_.fetch, plan_.seeds[offer.index], offer);
  if (moved_) job.source.link.seeders = moved_->seeders;
  send(number, frame_of(job));
  progressed_ = received_ = now;
}

void Coordinator::advance_rounds(Time now) {
  if (!source_) return;
  for (RoundTracker& source : seeded_) {
    if (source.offer().round.kind != Round::Kind::kWhole)
      for (std::size_t number = 1; number < logins_.started(); ++number)
        send_job(number, source, now);
    if (const auto rescan = source.take_rescan(now - received_ >= kRevisionDelay))
      send(0, frame_of(*rescan));
  }
}

void Coordinator::send(std::size_t number, const Frame& frame) {
  if (members_[number].state == State::kReady) handlers_.send(number, frame);
}

void Coordinator::on_frame(std::size_t number, Frame frame, Time now) {
  if (members_[number].state != State::kReady || frame.type == Frame::Type::kPing) return;
  if (frame.type != Frame::Type::kMessage) return forward(number, std::move(frame));
  const auto handle = [&](const auto& message) { on_message(number, message, now); };
  const Status handled = number == 0
                             ? dispatch<Seeding, Vanished, Stale, Progress, Marker, Kept, LeftAgent,
                                        Moved, Warning, Failed>(frame, handle)
                             : dispatch<Progress, Listening, Probed, Marker, PendingChange, Shrunk,
                                        Copies, Done, LeftAgent, Warning, Failed>(frame, handle);
  if (!handled) on_closed(number, handled.error());
}

void Coordinator::forward(std::size_t number, Frame frame) {
  const std::size_t host = number == 0 ? frame.stream >> kHostShift : number;
  const auto stream = static_cast<std::uint32_t>(frame.stream);
  if (host == 0 || host >= members_.size()) return;
  if (frame.type == Frame::Type::kOpen) members_[host].streams.insert(stream);
  if (frame.type == Frame::Type::kClose) members_[host].streams.erase(stream);
  frame.stream = std::uint64_t{number} << kHostShift | stream;
  send(number == 0 ? host : 0, frame);
}

void Coordinator::on_message(std::size_t, const Seeding& seeding, Time now) {
  if (source_) return on_later_offer(seeding, now);
  if (!namesakes_.try_emplace(seeding.name).second)
    return on_closed(0, {ErrorCode::kUsage, "two sources are named " + seeding.name +
                                                ", and one would replace the other"});
  if (seeding.index != seeded_.size())
    return on_closed(0, malformed_error("the source has numbered its contents wrongly"));
  if (plan_.seeds.front().gitignore && !seeding.gitignore)
    return on_closed(0, usage_error("the p2p there lacks --gitignore; upgrade it"));
  RoundTracker& source = seeded_.emplace_back(seeding, members_.size() - 1);
  for (std::size_t number = 1; number < logins_.started(); ++number)
    if (members_[number].state == State::kClosed) source.on_lost(number);
  begin_copy(now);
}

void Coordinator::on_message(std::size_t, const Vanished& vanished, Time now) {
  if (source_) return;
  unreadable_sources_ += vanished.is_unreadable;
  if (!vanished.is_unreadable) vanished_sources_.push_back(vanished.path);
  if (plan_.seeds.size() == 1)
    return on_closed(0, corrupt_error(Cause::kSourceChanged, unreadable_sources_ > 0
                                                                 ? "no source is readable"
                                                                 : "all sources have vanished"));
  plan_.seeds.erase(plan_.seeds.begin() + std::ssize(seeded_));
  begin_copy(now);
}

void Coordinator::on_message(std::size_t, const Stale& stale, Time now) {
  if (stale.index < seeded_.size()) seeded_[stale.index].on_stale();
  advance_rounds(now);
}

void Coordinator::on_message(std::size_t, const Shrunk& shrunk, Time now) {
  if (shrunk.index < seeded_.size()) seeded_[shrunk.index].on_shrunk(shrunk);
  advance_rounds(now);
}

void Coordinator::on_message(std::size_t number, const Copies& copies, Time) {
  Copies numbered = copies;
  numbered.host = number;
  send(0, frame_of(numbered));
}

void Coordinator::on_message(std::size_t, const Kept& kept, Time) {
  if (kept.host > 0 && kept.host < members_.size()) send(kept.host, frame_of(kept));
}

// Hosts that were done take part again, so that all get the same versions.
void Coordinator::on_later_offer(const Seeding& offer, Time now) {
  if (offer.index >= seeded_.size()) return;
  RoundTracker& source = seeded_[offer.index];
  for (std::size_t number = 1; number < logins_.started(); ++number) {
    Member& member = members_[number];
    if (!source.is_complete(number)) continue;
    --member.complete_sources;
    ended_ -= std::exchange(member.is_done, false);
  }
  source_->bytes -= std::min(source_->bytes, offer.round.vanished_bytes);
  source.on_offer(offer);
  advance_rounds(now);
}

// Once all sources are seeded.
void Coordinator::begin_copy(Time now) {
  if (seeded_.size() < plan_.seeds.size()) return;
  source_ = seeded_.size() == 1 ? seeded_.front().offer()
                                : Seeding{.name = absl::StrCat(seeded_.size(), " sources")};
  source_->bytes = 0;
  source_->unreadable = unreadable_sources_;
  for (const RoundTracker& source : seeded_) {
    const Seeding& each = source.offer();
    source_->bytes += each.bytes;
    source_->unreadable += each.unreadable;
    for (const std::filesystem::path& name : std::filesystem::path(each.path))
      if (const auto other = namesakes_.find(name); other != namesakes_.end() && name != each.name)
        other->second.emplace_back(each.path, each.inode);
  }

  // A host's copy of a skipped file would look like a surplus.
  if (FetchJob& job = plan_.fetch; source_->unreadable > 0) {
    job.placement.updates |= std::exchange(job.overwrite, false);
    job.placement.deletes = false;
  }
  for (std::size_t number = 1; number < logins_.started(); ++number) send_jobs(number, now);
}

void Coordinator::on_message(std::size_t number, const Progress& progress, Time now) {
  Member& member = members_[number];
  const Progress& before = member.progress;
  if (number > 0 && (progress.bytes != before.bytes || progress.received != before.received))
    received_ = now;
  if (std::exchange(member.progress, progress) != progress && !member.is_done) progressed_ = now;
}

void Coordinator::on_message(std::size_t number, const Listening& listening, Time) {
  members_[number].is_tunnelled = listening.is_tunnelled;
  if (!first_ || members_[first_->first].state != State::kReady)
    first_ = {number, listening};
  else if (!has_warned_ && probing_.insert(number).second)
    send(number, frame_of(Probe{first_->second.address}));
}

void Coordinator::on_message(std::size_t number, const LeftAgent& left, Time) {
  if (handlers_.on_left_agent) handlers_.on_left_agent(number, left.reason);
}

void Coordinator::on_message(std::size_t, const Moved& moved, Time now) {
  moved_ = moved;
  progressed_ = now;
  for (std::size_t number = 1; number < logins_.started(); ++number) send(number, frame_of(moved));
}

void Coordinator::on_message(std::size_t number, const Probed& probed, Time) {
  if (probing_.erase(number) == 0 || probed.is_reachable ||
      members_[first_->first].state != State::kReady)
    return;
  has_warned_ = true;
  probing_.clear();
  handlers_.warn(
      std::nullopt,
      absl::StrCat(
          plan_.names[number], " cannot reach ", plan_.names[first_->first], " at ",
          first_->second.address.to_string(), ", so hosts may each get a whole copy ",
          members_[number].is_tunnelled ? "through ssh" : "from the source",
          first_->second.is_agent
              ? ". Open that port of the agents, or pass --no-agent and another open one as --port"
              : ". They need one open and unused TCP port, which you pass as --port"));
}

void Coordinator::on_message(std::size_t number, const PendingChange& change, Time) {
  handlers_.on_change(number, change);
}

void Coordinator::on_message(std::size_t number, const Marker& marker, Time) {
  if (const std::size_t to = number == 0 ? marker.host : 0; to < members_.size())
    send(to, frame_of(Marker{marker.id, marker.folder, number, marker.backing}));
}

void Coordinator::on_message(std::size_t number, const Done& done, Time now) {
  Member& member = members_[number];
  const std::size_t index = done.index;
  if (!source_ || index >= seeded_.size()) return;
  RoundTracker& source = seeded_[index];
  if (member.is_done || source.is_complete(number)) return;

  progressed_ = now;
  source.on_done(number, done);
  if (source.is_complete(number) && ++member.complete_sources == seeded_.size()) finish(number);
}

Result<std::vector<Done>> Coordinator::outcome_of(std::size_t host) const {
  const bool is_as_is = plan_.seeds.front().as_is;
  std::vector<Done> results;
  std::vector<std::string> writing, missing;
  std::size_t withheld = 0;
  if (!vanished_sources_.empty() && !is_as_is)
    missing.push_back(name_files(vanished_sources_) + " vanished");

  for (const RoundTracker& source : seeded_) {
    const Round& round = source.offer().round;
    const Done& done = results.emplace_back(source.result(host));
    if (!done.kept.empty())
      writing.push_back(
          "kept the earlier copy of " + name_files(done.kept) +
          ", since a file that is being written without appending may only extend it");
    if (!round.empty_or_binary.empty() && !plan_.fetch.dry_run)
      writing.push_back("open for writing, and binary, so perhaps half saved: " +
                        round.empty_or_binary);

    if (round.spared_extensions.empty() && round.deletions_stopped_by.empty())
      withheld += done.withheld_deletions;
    else if (done.withheld_deletions > 0)
      writing.push_back("withheld " + describe_spared(done.withheld_deletions, round));

    if (!round.failure.empty()) missing.push_back(round.failure);
  }

  if (withheld > 0)
    missing.push_back(
        "withheld " + counted(withheld, "deletion") +
        (missing.empty() ? ", since a file that vanished may have been renamed" : ""));
  if (writing.empty() && missing.empty()) return results;

  const char* const remedy =
      missing.empty()
          ? "; run it again once that file is saved, exclude it, or let the job append to it"
          : "; run it again with --update, or exclude such files";
  writing.insert(writing.end(), missing.begin(), missing.end());
  return corrupt_error(Cause::kSourceChanged, absl::StrJoin(writing, "; "), remedy,
                       is_as_is ? "" : kAsIsAdvice);
}

void Coordinator::finish(std::size_t number) {
  Member& member = members_[number];
  const auto outcome = outcome_of(number);
  if (!outcome) return on_closed(number, outcome.error());

  member.is_done = true;
  ++ended_;
  if (!std::exchange(member.has_outcome, true)) handlers_.on_outcome(number, outcome);
}

void Coordinator::on_message(std::size_t number, const Warning& warning, Time) {
  handlers_.warn(number, warning.message);
}

void Coordinator::on_message(std::size_t number, const Failed& failed, Time) {
  on_closed(number, {error_code_of(failed.exit_code), failed.message, parse_cause(failed.cause)});
}

void Coordinator::on_closed(std::size_t number, const Error& why, LoginFailure login) {
  Member& member = members_[number];
  if (std::exchange(member.state, State::kClosed) == State::kClosed) return;
  handlers_.kill(number);
  if (logins_.on_failed(number, login, now_)) {
    member.state = State::kQueued;
    return;
  }
  // The source then gives the chunks that it has promised this host to others.
  for (const std::uint32_t stream : std::exchange(member.streams, {}))
    send(0, {Frame::Type::kClose, std::uint64_t{number} << kHostShift | stream});
  probing_.erase(number);
  for (RoundTracker& source : seeded_) source.on_lost(number);
  if (number == 0 && ended_ + 1 < members_.size()) source_failure_ = why;
  if (number == 0 || member.is_done) return;
  member.has_failed = true;
  ++ended_;
  handlers_.on_outcome(number, why);
}

bool Coordinator::is_finished() const {
  return source_failure_ || (ended_ + 1 == members_.size() && probing_.empty());
}

Coordinator::Totals Coordinator::totals() const {
  Totals totals{members_.size() - 1};
  std::uint64_t most_lacking = 0;
  for (std::size_t number = 1; number < members_.size(); ++number) {
    const Member& member = members_[number];
    totals.done += member.is_done;
    totals.failed += member.has_failed;
    if (member.has_failed || !source_) continue;
    const std::uint64_t total = member.progress.total > 0 && plan_.seeds.size() == 1
                                    ? member.progress.total
                                    : source_->bytes;
    totals.total += total;
    const std::uint64_t lacking =
        member.is_done ? 0 : total - std::min(member.progress.bytes, total);
    totals.bytes += total - lacking;
    if (lacking > most_lacking) std::tie(most_lacking, totals.slowest) = std::pair(lacking, number);
  }
  if (!source_)
    totals.bytes = members_[0].progress.bytes, totals.total = members_[0].progress.total;
  return totals;
}

}  // namespace p2p::copy
