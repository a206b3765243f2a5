#include "tracker/name_table.h"

#include <algorithm>
#include <tuple>

#include "base/rate_limiter.h"
#include "base/transformed.h"
#include "tracker/follower_state.h"

namespace p2p::tracker {
namespace {

constexpr std::uint64_t kMaxUptimeMs = std::uint64_t{1} << 40;

void keep_most_used_releases(NameView& view) {
  if (view.releases.size() <= kMaxShownReleases) return;
  std::vector<std::pair<std::size_t, std::uint64_t>> by_hosts;
  by_hosts.reserve(view.releases.size());
  for (const auto& [release, hosts] : view.releases) {
    by_hosts.emplace_back(hosts.others, release);
    for (const auto& [state, count] : hosts.states) by_hosts.back().first += count;
  }
  std::ranges::sort(by_hosts);
  by_hosts.resize(by_hosts.size() - kMaxShownReleases);
  for (const auto& [hosts, release] : by_hosts) view.releases.erase(release);
}

// An announce omits `rollout` if a full record and report leave no space for it.
bool has_moved(const ShownFollower& from, const ShownFollower& to) {
  const bool has_changed_stage =
      from.rollout && to.rollout && from.rollout->stage != to.rollout->stage;
  return from.release != to.release || from.runs != to.runs || has_changed_stage;
}

bool is_forked(const ShownFollower& host) { return host.rollout && host.rollout->is_forked; }

// Hosts learn of a passed stage one after another, so the furthest view counts.
void merge_rollout(std::optional<ShownRollout>& merged, const ShownRollout& one) {
  const auto progress = [](const ShownRollout& of) { return of.stage == 0 ? UINT8_MAX : of.stage; };
  if (!merged || progress(one) > progress(*merged)) merged = one;
  if (one.stage != merged->stage) return;
  merged->bake_left = std::max(merged->bake_left, one.bake_left);
  merged->has_failed |= one.has_failed;
}

void add_problem(NameView& view, const ShownFollower& host, const std::string& why) {
  if (view.problems.size() < kMaxShownProblems) view.problems.push_back({host.host, why});
}

void describe_rollout(NameView& view, const std::vector<const ShownFollower*>& hosts,
                      Duration still) {
  for (const ShownFollower* host : hosts)
    if (host->rollout && host->release == view.newest && !is_forked(*host))
      merge_rollout(view.rollout, *host->rollout);
  const ShownRollout rollout = view.rollout.value_or(ShownRollout());
  bool is_open = rollout.stage > 0;
  for (const ShownFollower* host : hosts) {
    const auto state = static_cast<FollowerState>(host->state);
    const bool has_problem =
        state == FollowerState::kFailed || (host->rollout && !host->rollout->why.empty());
    if (has_problem) add_problem(view, *host, host->rollout ? host->rollout->why : "failed");
    const bool is_due = rollout.stage == 0 && !rollout.has_failed;
    const bool is_catching_up = !has_problem && is_due && state == FollowerState::kFetching;
    if (is_forked(*host) || host->release != view.newest || is_catching_up)
      ++view.behind;
    else if (has_problem)
      ++view.failed;
    else
      is_open |= view.rollout && state == FollowerState::kWaiting;
  }
  if (is_open)
    view.stalled = std::max<Duration>(still - std::chrono::seconds(rollout.bake_seconds), {});
}

// `away`: canaries that have left in their bake time. They matter until another host steps in.
void note_halt(NameView& view, const std::vector<const ShownFollower*>& live,
               const std::vector<const ShownFollower*>& away) {
  if (!view.rollout || view.rollout->has_failed) return;
  std::size_t troubled = 0, waiting = 0, hosts = 0, without = 0;
  for (const ShownFollower* host : live) {
    const auto state = static_cast<FollowerState>(host->state);
    if (host->release != view.newest) continue;
    troubled += state == FollowerState::kFailed;
    without += state == FollowerState::kFailed && host->runs != host->release;
    ++(state == FollowerState::kWaiting ? waiting : hosts);
  }
  for (const ShownFollower* host : away)
    if (host->release == view.newest && host->rollout->stage == view.rollout->stage && hosts == 0) {
      add_problem(view, *host, "this canary is down");
      ++troubled;
    }
  view.is_halted = troubled * 10 > hosts && (waiting + without > 0 || view.rollout->stage > 0);
}

}  // namespace

PeerId uptime_cursor() {
  PeerId cursor;
  cursor.bytes.fill(UINT8_MAX);
  return cursor;
}

std::optional<Duration> uptime_in(const Reports& response) {
  if (response.reports.size() != 1 || response.reports[0].follower != uptime_cursor() ||
      response.reports[0].sealed.size() != sizeof(std::uint64_t))
    return std::nullopt;
  return std::chrono::milliseconds(
      std::min(get_u64(response.reports[0].sealed.data()), kMaxUptimeMs));
}

NameTable::Heard NameTable::check(const Name* known, const SwarmId& name, ByteView signed_record,
                                  std::optional<SignedRecord>& later) const {
  if (signed_record.empty() ||
      (known != nullptr && std::ranges::equal(known->signed_record, signed_record)))
    return Heard::kNothing;
  auto decoded = SignedRecord::decode(signed_record);
  if (!decoded || decoded->swarm() != name) return Heard::kFalse;
  // Signatures take time: what is older is not looked at.
  if (known != nullptr && !known->signed_record.empty() && decoded->rank() <= known->rank)
    return Heard::kNothing;
  if (!decoded->is_genuine()) return Heard::kFalse;
  later = *std::move(decoded);
  return Heard::kNews;
}

NameTable::Heard NameTable::take(Name& name, ByteView signed_record,
                                 const std::optional<SignedRecord>& later) {
  if (!later) return Heard::kNothing;
  name.signed_record.assign(signed_record.begin(), signed_record.end());
  name.rank = later->rank();
  ++changes_;
  // Running followers announce again at once. Those that are gone must not crowd out the canaries.
  name.first.clear();
  return Heard::kNews;
}

NameTable::Heard NameTable::hear(const SwarmId& name, ByteView signed_record, ConnectionId from,
                                 const std::optional<IpAddress>& founder, Time now) {
  auto found = names_.find(name);
  std::optional<SignedRecord> later;
  if (check(found == names_.end() ? nullptr : &found->second, name, signed_record, later) ==
      Heard::kFalse)
    return Heard::kFalse;
  if (found == names_.end()) {
    const auto own = founder ? names_of_.find(*founder) : names_of_.end();
    if (own != names_of_.end() && own->second >= kMaxNamesOfAddress) return Heard::kFull;
    if (!free_space(now)) return Heard::kFull;
    found = names_.try_emplace(name).first;
    found->second.founder = founder;
    found->second.moved = now;
    if (founder) ++names_of_[*founder];
  }
  found->second.spoken_of = now;
  follower_count_ += found->second.followers.insert(from).second;
  return take(found->second, signed_record, later);
}

NameTable::Heard NameTable::hear_stored(const SwarmId& name, ByteView signed_record, Time now) {
  const auto found = names_.find(name);
  if (found == names_.end()) return Heard::kNothing;
  std::optional<SignedRecord> later;
  if (check(&found->second, name, signed_record, later) == Heard::kFalse) return Heard::kFalse;
  found->second.spoken_of = now;
  return take(found->second, signed_record, later);
}

void NameTable::leave(const SwarmId& name, ConnectionId connection, const PeerId& follower) {
  const auto found = names_.find(name);
  if (found == names_.end()) return;
  follower_count_ -= found->second.followers.erase(connection);
  // A broken connection may close long after the follower has opened another.
  if (const auto report = found->second.reports.find(follower);
      report != found->second.reports.end() &&
      report->second.connection.value_or(connection) == connection)
    found->second.board.disconnect(follower);
  if (found->second.followers.empty() && found->second.signed_record.empty()) erase(name);
}

void NameTable::erase(const SwarmId& name) {
  const auto found = names_.find(name);
  if (const auto& founder = found->second.founder)
    if (--names_of_.at(*founder) == 0) names_of_.erase(*founder);
  while (!found->second.serials.empty()) erase_report(*found->second.serials.begin());
  names_.erase(found);
}

void NameTable::erase_report(Serial serial, bool is_replaced) {
  const auto [id, follower] = all_reports_.extract(serial).mapped();
  Name& name = names_.at(id);
  if (const auto& source = name.reports.at(follower).source) {
    const auto of_source = reports_of_.find(*source);
    of_source->second.erase(serial);
    if (of_source->second.empty()) reports_of_.erase(of_source);
  }
  name.serials.erase(serial);
  name.reports.erase(follower);
  name.first.erase(follower);
  if (!is_replaced) name.board.erase(follower);
}

void NameTable::report(const SwarmId& name, const PeerId& follower, const FollowerReport& report,
                       const std::optional<IpAddress>& source, Time now,
                       std::optional<ConnectionId> from) {
  const auto found = names_.find(name);
  if (found == names_.end()) return;
  Name& known = found->second;
  Time changed = now;
  if (const auto old = known.reports.find(follower); old != known.reports.end()) {
    // An agent repeats the last report of a follower that hangs.
    if (old->second.sealed == report.sealed) changed = old->second.changed;
    if (old->second.shown && report.shown && has_moved(*old->second.shown, *report.shown))
      known.moved = now;
    erase_report(old->second.serial, true);
  }
  changes_ += known.board.on_report(follower, report, known.rank.second, changed, now);
  const Serial serial = next_serial_++;
  all_reports_.emplace(serial, std::pair(name, follower));
  known.serials.insert(serial);
  known.reports[follower] = {report.sealed, now, changed, serial, source, from, report.shown};
  if (report.is_first) known.first.insert(follower);
  if (source) {
    std::set<Serial>& own = reports_of_[*source];
    own.insert(serial);
    if (own.size() > limits_.reports_per_address * (source->is_v4() ? 1 : kHostsOfNetwork))
      erase_report(*own.begin());
  }
  if (known.serials.size() > kMaxReportsOfName) erase_report(*known.serials.begin());
  if (all_reports_.size() > limits_.reports) erase_report(all_reports_.begin()->first);
}

NameTable::Retired NameTable::retire(const std::string& host, Time now) {
  Retired retired;
  for (auto next = all_reports_.begin(); next != all_reports_.end() && !host.empty();) {
    const auto [serial, place] = *next++;
    const Name& name = names_.at(place.first);
    if (const auto& shown = name.reports.at(place.second).shown; !shown || shown->host != host)
      continue;
    // The connection of a host that has lost power stays open for minutes.
    const bool is_connected = name.board.is_connected(place.second) &&
                              now - name.reports.at(place.second).changed <= kHostSilence;
    ++(is_connected ? retired.connected : retired.removed);
    if (!is_connected) erase_report(serial);
  }
  return retired;
}

bool NameTable::restore(ByteView signed_record, RolloutBoard::Outcome outcome, Time now) {
  const auto record = SignedRecord::decode(signed_record);
  if (!record || !record->is_genuine() || names_.contains(record->swarm()) || !free_space(now))
    return false;
  Name& name = names_[record->swarm()];
  name.spoken_of = name.moved = now;
  name.board.restore(std::move(outcome));
  take(name, signed_record, *record);
  return true;
}

Reports NameTable::reports(const ReportsRequest& request, Time now, const PeerId& asker) const {
  Reports answer{request.swarm, {}, RolloutStatus()};
  const auto found = names_.find(request.swarm);
  if (request.after == uptime_cursor()) {
    Bytes uptime(sizeof(std::uint64_t));
    put_u64(uptime.data(),
            static_cast<std::uint64_t>(
                std::chrono::floor<std::chrono::milliseconds>(now - started_).count()));
    answer.reports.push_back({request.after, std::move(uptime)});
    if (found == names_.end()) return answer;
    answer.status = found->second.board.status(asker, now);
    answer.outcome = found->second.board.outcome().sealed;
    return answer;
  }
  if (found == names_.end()) return answer;
  const Name& name = found->second;
  const auto add = [&](const PeerId& follower) {
    const StoredReport& stored = name.reports.at(follower);
    const auto age =
        std::chrono::floor<std::chrono::milliseconds>(std::min(now - stored.changed, kReportLife));
    const Lease lease{static_cast<std::uint32_t>(age.count()), name.board.is_connected(follower)};
    // The later report may not be among those that are read, and the host would pass for dead.
    if (now - stored.heard <= kReportLife && !name.board.is_replaced(follower))
      answer.reports.push_back({follower, stored.sealed, lease});
    return answer.reports.size() < kReportsInMessage;
  };
  if (request.only_first) {
    auto next = name.first.upper_bound(request.after);
    while (next != name.first.end() && add(*next)) ++next;
  } else {
    auto next = name.reports.upper_bound(request.after);
    while (next != name.reports.end() && add(next->first)) ++next;
  }
  return answer;
}

// Names that nobody follows go when their time is over; where that is not enough, the one that was
// spoken of longest ago.
bool NameTable::free_space(Time now) {
  if (names_.size() < kMaxNames) return true;
  std::vector<SwarmId> over;
  for (const auto& [id, name] : names_)
    if (name.followers.empty() && now - name.spoken_of > kNameLife) over.push_back(id);
  for (const SwarmId& name : over) erase(name);
  if (names_.size() < kMaxNames) return true;
  auto oldest = names_.end();
  for (auto name = names_.begin(); name != names_.end(); ++name)
    if (name->second.followers.empty() &&
        (oldest == names_.end() || name->second.spoken_of < oldest->second.spoken_of))
      oldest = name;
  if (oldest == names_.end()) return false;
  erase(SwarmId(oldest->first));
  return true;
}

std::vector<SwarmId> NameTable::all() const {
  return transformed(names_, [](const auto& each) { return each.first; });
}

NameView NameTable::view_of(const SwarmId& id, const Name& name, Time now) {
  NameView view{id, "", 0, {}};
  std::vector<const ShownFollower*> live, lost, away;
  for (const auto& [follower, stored] : name.reports) {
    if (!stored.shown) continue;
    const ShownFollower& shown = *stored.shown;
    const Duration silence = now - stored.changed;
    const bool was_starting = shown.state == static_cast<std::uint8_t>(FollowerState::kFetching) &&
                              name.board.has_turn(follower);
    const bool was_baking = shown.rollout && shown.rollout->bake_left > 0;
    if (was_baking && (!name.board.is_connected(follower) || silence > kHostSilence))
      away.push_back(&shown);
    if (was_starting && silence > kHostSilence && silence <= kReportLife)
      lost.push_back(&shown);
    else if (name.board.is_connected(follower) && silence <= kHostSilence)
      live.push_back(&shown);
    else
      continue;
    view.shown_name = shown.name;
    view.newest = std::max(view.newest, shown.release);
  }
  view.hosts = live.size();
  for (const ShownFollower* shown : live) {
    ++view.releases[shown->release].states[shown->state];
    if (shown->runs > 0 && shown->runs != shown->release) ++view.releases[shown->runs].others;
  }
  keep_most_used_releases(view);
  describe_rollout(view, live, now - name.moved);
  for (const ShownFollower* shown : lost) {
    if (shown->release != view.newest) continue;
    ++view.failed;
    add_problem(view, *shown, "it stopped responding while it started the release");
  }
  note_halt(view, live, away);
  return view;
}

std::vector<NameView> NameTable::views(std::size_t most, Time now) const {
  std::vector<NameView> views;
  for (const auto& [id, name] : names_)
    if (NameView view = view_of(id, name, now); view.hosts + view.failed > 0)
      views.push_back(std::move(view));
  std::ranges::sort(views, [](const NameView& a, const NameView& b) {
    return std::tuple(b.hosts, a.shown_name, a.name) < std::tuple(a.hosts, b.shown_name, b.name);
  });
  if (views.size() > most) views.resize(most);
  return views;
}

const Bytes& NameTable::signed_record(const SwarmId& name) const {
  static const Bytes kNone;
  const auto found = names_.find(name);
  return found == names_.end() ? kNone : found->second.signed_record;
}

const std::set<ConnectionId>& NameTable::followers(const SwarmId& name) const {
  static const std::set<ConnectionId> kNobody;
  const auto found = names_.find(name);
  return found == names_.end() ? kNobody : found->second.followers;
}

}  // namespace p2p::tracker
