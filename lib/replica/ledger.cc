#include "replica/ledger.h"

#include <algorithm>
#include <span>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "base/counted.h"
#include "base/units.h"
#include "replica/authority.h"

namespace p2p::replica {
namespace {

constexpr std::size_t kSearchesInVain = 3;
// Further hosts with the same kind of problem are only counted.
constexpr std::size_t kNamedHosts = 3, kNamedKeepers = 8;

class HostNotes {
 public:
  void add(const Host& host, const std::string& note) {
    if (count_++ < kNamedKeepers) notes_.push_back(host.hello.label.text() + note);
  }
  std::size_t count() const { return count_; }
  void append_to(std::vector<std::string>& reasons, std::size_t most = kNamedHosts) const {
    if (count_ == 0) return;
    reasons.push_back(absl::StrJoin(std::span(notes_).first(std::min(most, count_)), "; "));
    if (count_ > most) absl::StrAppend(&reasons.back(), "; and ", count_ - most, " more");
  }

 private:
  std::vector<std::string> notes_;
  std::size_t count_ = 0;
};

// The hosts that could have a copy, but have no usable one.
struct Obstacles {
  std::size_t eligible = 0;  // all hosts that are up and eligible for the request
  HostNotes down, restarting, failed, full;
  HostNotes sourceless;  // they have space, but their fetch has timed out; they retry by themselves
};

std::string why_full(const Host& host, const Request& request) {
  const Hello& hello = host.hello;
  if (host.footprint.requests() >= hello.max_replicas)
    return absl::StrCat(" has reached its limit of ", hello.max_replicas, " replicas (",
                        kHowToWithdraw, ")");

  const std::uint64_t free = hello.space - std::min(hello.space, host.footprint.bytes());
  return absl::StrCat(" has ", format_bytes(free), " of replica space free, and ",
                      format_bytes(request.bytes()), " is needed");
}

Obstacles find_obstacles(const Ledger& ledger, const Entry& entry, Time now) {
  const Request& request = *entry.request;
  const Survivors survivors(ledger, entry);
  Obstacles found;
  for (const auto& [number, host] : ledger.hosts) {
    if (!host.is_eligible_for(request)) continue;
    const auto known = entry.copies.find(number);
    const Copy copy = known == entry.copies.end() ? Copy() : known->second;
    found.eligible += host.is_up;
    if (!host.is_up && copy.state == CopyState::kComplete) {
      const Duration left = survivors.replaced_at(request, host, now) - now;
      found.down.add(host, left > Duration::zero() ? " is down, and its copy will be replaced in " +
                                                         format_duration(left)
                                                   : " is down");
    } else if (!host.is_up) {
      if (now - host.heard < kRestartTime) found.restarting.add(host, " is down");
    } else if (has_failed(copy.state)) {
      (copy.state == CopyState::kNoSource ? found.sourceless : found.failed)
          .add(host, ": " + copy.problem);
    } else if (!copy.takes_space() && !host.footprint.has_space_for(request, host.hello)) {
      found.full.add(host, why_full(host, request));
    }
  }
  return found;
}

// True if a fetch has outlasted one that began no earlier and found no source. Without a source it
// would time out too, so the other host may only have been turned away by a full one.
bool has_outlasting_fetch(const Ledger& ledger, const Entry& entry) {
  Time first_running = kNever, last_failed = Time::min();
  for (const auto& [number, copy] : entry.copies) {
    if (!ledger.hosts.at(number).is_up) continue;
    if (copy.state == CopyState::kFetching)
      first_running = std::min(first_running, copy.fetch_began);
    if (copy.state == CopyState::kNoSource) last_failed = std::max(last_failed, copy.fetch_began);
  }
  return first_running <= last_failed;
}

// Classifies a request whose `expected` copies are fewer than it wants.
Shortage shortage_of(const Tally& tally, std::size_t expected, const Obstacles& obstacles) {
  const bool is_fetching = tally.fetching > 0;
  const std::size_t sourceless = obstacles.sourceless.count();
  if (tally.request->is_for_all() && obstacles.eligible > 0) {
    if (is_fetching) return Shortage::kPending;
    return expected + sourceless >= tally.wanted ? Shortage::kNoSource : Shortage::kNoSpace;
  }

  expected += obstacles.restarting.count();
  if (expected >= tally.wanted) return Shortage::kPending;
  if (expected + sourceless < tally.wanted) return Shortage::kNoSpace;
  // A command must not wait for ever for a host that can reach no other.
  return is_fetching ? Shortage::kPending : Shortage::kNoSource;
}

std::string too_few_hosts(const Request& request, std::size_t eligible) {
  return absl::StrCat(eligible == 0 ? "no agent" : "only " + counted(eligible, "agent"),
                      request.zone.empty() ? "" : " in zone " + request.zone,
                      eligible > 1 ? " offer" : " offers",
                      " replica space; start agents with --replica-space SIZE");
}

// A host that is being retired must not be switched off while it has such a copy.
std::string unmoved_copies(const Ledger& ledger, const Entry& entry) {
  HostNotes retiring;
  for (const auto& [number, copy] : entry.copies) {
    const Host& host = ledger.hosts.at(number);
    if (host.is_up && copy.is_kept() && host.excess.contains(entry.request->id))
      retiring.add(host, " has no replica space for its copy");
  }
  std::vector<std::string> reasons;
  retiring.append_to(reasons);
  return reasons.empty() ? "" : reasons.front() + ", which stays until another agent has taken it";
}

std::string hosts_with_purged_data(const Ledger& ledger, const Entry& entry) {
  HostNotes keeping;
  for (const auto& [number, copy] : entry.copies)
    if (!copy.problem.empty())
      keeping.add(ledger.hosts.at(number), " keeps it for " + copy.problem);
  HostNotes down;
  for (const auto& [number, host] : ledger.hosts)
    if (!host.is_up) down.add(host, " is down, and evicts it when it returns");
  std::vector<std::string> reasons;
  keeping.append_to(reasons, kNamedKeepers);
  down.append_to(reasons);
  return absl::StrJoin(reasons, "; ");
}

// `request` must be signed.
bool rejects_signer(const Host& host, const Request& request) {
  const Operators& operators = host.hello.operators;
  return !operators.empty() && std::ranges::count(operators, request.seal->signer) == 0 &&
         !Authority(operators).is_authorized(request);
}

// A command would otherwise wait for these hosts for ever.
void note_refusing_hosts(const Ledger& ledger, const Entry& entry, Tally& tally) {
  HostNotes refusing;
  for (const auto& [number, copy] : entry.copies)
    if (const Host& host = ledger.hosts.at(number);
        host.is_up && !copy.has_version && rejects_signer(host, *entry.request))
      refusing.add(host, " has another list of operators, and keeps it");
  std::vector<std::string> reasons;
  refusing.append_to(reasons);
  if (reasons.empty()) return;
  tally.shortage = Shortage::kNoSpace;
  tally.reason = reasons.front();
}

bool is_handed_over(const Host& host, const Copy& copy) {
  return host.hello.space == 0 && copy.verdict == Verdict::kRelease;
}

std::string waiting_for_reports(Duration left) {
  return "the tracker or member has restarted, and is waiting " + format_duration(left) +
         " for agents to report their copies";
}

}  // namespace

Survivors::Survivors(const Ledger& ledger, const Entry& entry) {
  for (const auto& [number, copy] : entry.copies) {
    if (!copy.is_kept()) continue;
    const Host& host = ledger.hosts.at(number);
    ++(host.stays() || host.has_left ? staying : host.is_up ? stopping : down);
  }
}

Time Survivors::replaced_at(const Request& request, const Host& host, Time now) const {
  Duration grace = host.hello.grace;
  // Without a source, a repair could only search in vain.
  if (request.is_for_all() || host.has_left || staying + stopping == 0) return host.heard + grace;
  // A closed connection is no evidence of a loss until the host has had time to reconnect. The
  // removal of a cluster key closes those of many hosts at once.
  const Duration least = std::min(grace, kQuickRestart);
  if (staying <= 1)
    grace = stopping == 0 || (staying == 1 && stopping + down == 1) ? least : Duration::zero();
  else if (staying + 1 < request.copies)
    grace = std::max(least, grace / (request.copies - 2) * (staying - 1));
  return (host.is_up ? now : host.heard) + grace;
}

Tally count_copies(const Ledger& ledger, const Entry& entry) {
  const Request& request = *entry.request;
  Tally tally{entry.request, request.copies};
  if (request.is_for_all())
    tally.wanted =
        static_cast<std::uint32_t>(std::ranges::count_if(ledger.hosts, [&](const auto& each) {
          return each.second.is_up && each.second.is_eligible_for(request);
        }));
  const bool is_for_eligible = request.is_for_all() && tally.wanted > 0;
  for (const auto& [number, copy] : entry.copies) {
    const Host& host = ledger.hosts.at(number);
    tally.witnesses += host.is_up && copy.has_version;
    // A purge is done when every host that is up has confirmed it.
    tally.fetching += request.purges && host.is_up && !copy.has_version && !copy.takes_space();
    const bool counts =
        is_for_eligible ? host.is_eligible_for(request) : host.is_in_zone_of(request);
    if (!counts || (copy.verdict == Verdict::kRelease && !request.is_withdrawn())) continue;
    // For a command that waits, a copy counts once its holder has examined it again.
    const bool is_unchecked =
        entry.is_urgent && (!copy.has_version || copy.check == Copy::Check::kOrdered);
    if (copy.state == CopyState::kComplete)
      ++(!host.is_up ? tally.down : is_unchecked ? tally.fetching : tally.complete);
    tally.fetching += host.is_up && copy.state == CopyState::kFetching;
  }
  if (request.is_for_all()) tally.wanted = std::max(tally.wanted, 1u);
  return tally;
}

bool lacks_source(const Ledger& ledger, const Entry& entry) {
  std::size_t in_vain = 0, fetching = 0;
  for (const auto& [number, copy] : entry.copies) {
    if (!ledger.hosts.at(number).is_up) continue;
    if (copy.state == CopyState::kComplete) return false;
    in_vain += copy.state == CopyState::kNoSource;
    fetching += copy.state == CopyState::kFetching;
  }
  const std::size_t enough = std::min(kSearchesInVain, std::size_t{entry.request->copies} + 1);
  return in_vain >= enough || (in_vain > 0 && fetching == 0);
}

Tally explain_copies(const Ledger& ledger, const Entry& entry, Time now) {
  const Request& request = *entry.request;
  Tally tally = count_copies(ledger, entry);
  if (tally.complete >= tally.wanted) {
    if (!request.is_withdrawn()) tally.reason = unmoved_copies(ledger, entry);
    if (request.purges) tally.reason = hosts_with_purged_data(ledger, entry);
    if (request.is_withdrawn() && request.seal) note_refusing_hosts(ledger, entry, tally);
    return tally;
  }
  tally.shortage = Shortage::kPending;
  if (now < entry.hold_until && tally.fetching == 0) {
    tally.reason = waiting_for_reports(entry.hold_until - now);
    return tally;
  }
  const Obstacles obstacles = find_obstacles(ledger, entry, now);
  std::vector<std::string> reasons;
  const bool is_lost = tally.complete + tally.down + Survivors(ledger, entry).staying == 0 &&
                       !entry.is_new && !entry.last_lost.empty();
  const bool has_searched_in_vain = lacks_source(ledger, entry);
  if (is_lost || (has_searched_in_vain && !has_outlasting_fetch(ledger, entry))) {
    tally.shortage = Shortage::kNoSource;
    reasons.push_back(absl::StrCat(
        "no reachable host has the data; seed or replicate it again, or run `p2p replicate ",
        request.id.short_hex(), " --copies 0`"));
    if (entry.is_new)
      reasons.emplace_back(
          "a source behind NAT or a firewall needs an open port, or holders that have one");
    if (is_lost) reasons.push_back(entry.last_lost + " had a copy, and is down");
    obstacles.down.append_to(reasons);
    obstacles.sourceless.append_to(reasons, 1);  // they all have the same to say
    obstacles.failed.append_to(reasons, 1);
    tally.reason = absl::StrJoin(reasons, "; ");
    return tally;
  }
  // A request for all hosts covers those that are up.
  const std::size_t down = request.is_for_all() && obstacles.eligible > 0 ? 0 : tally.down;
  const std::size_t expected = tally.complete + tally.fetching + down;
  if (tally.fetching > 0)
    reasons.push_back(counted(tally.fetching, "agent") + (tally.fetching == 1 ? " is" : " are") +
                      " fetching it");
  if (down > 0) obstacles.down.append_to(reasons);
  if (expected < tally.wanted) {
    // After searches in vain, the planner holds further orders back, whatever space there is.
    if (!has_searched_in_vain) tally.shortage = shortage_of(tally, expected, obstacles);
    if (obstacles.eligible + down < tally.wanted)
      reasons.push_back(too_few_hosts(request, obstacles.eligible + down));
    if (!request.is_for_all()) obstacles.restarting.append_to(reasons);
    obstacles.full.append_to(reasons);
    obstacles.failed.append_to(reasons);
    obstacles.sourceless.append_to(reasons, 1);
  }
  tally.reason = absl::StrJoin(reasons, "; ");
  return tally;
}

std::string explain_unmoved(const Ledger& ledger, const Entry& entry, Time now) {
  const Request& request = *entry.request;
  if (now < entry.short_hold_until) return waiting_for_reports(entry.short_hold_until - now);
  const Obstacles obstacles = find_obstacles(ledger, entry, now);
  std::vector<std::string> reasons;
  const std::size_t wanted = request.is_for_all() ? 1 : request.copies;
  if (obstacles.eligible < wanted) reasons.push_back(too_few_hosts(request, obstacles.eligible));
  for (const HostNotes* notes :
       {&obstacles.down, &obstacles.full, &obstacles.failed, &obstacles.sourceless})
    notes->append_to(reasons);
  return absl::StrCat(request.title(), " needs ", counted(wanted, "copy", "copies"), " elsewhere",
                      reasons.empty() ? "" : ": ", absl::StrJoin(reasons, "; "));
}

HostRow row_of(const Ledger& ledger, HostNumber number, Time now) {
  using State = HostRow::State;
  const Host& host = ledger.hosts.at(number);
  const Hello& hello = host.hello;
  HostRow row{
      .host = hello.label,
      .version = hello.version,
      .state = !host.is_up                     ? State::kDown
               : hello.role == Role::kDraining ? State::kDraining
               : hello.role == Role::kStopping ? State::kStopping
                                               : State::kUp,
      .silent_seconds = static_cast<std::uint64_t>(std::max(to_seconds(now - host.heard), 0.0)),
      .free_bytes = host.health.free_bytes,
      .space = hello.space,
      .used = host.footprint.bytes(),
      .problem = host.health.problem,
      .enforces = !hello.operators.empty(),
      .capacity = host.health.capacity - std::min(host.health.pinned_bytes, host.health.capacity),
      .max_replicas = hello.max_replicas,
      .limits = host.health.limits};
  for (const RequestId& id : host.requests)
    if (const Copy& copy = ledger.entries.at(id).copies.at(number); !is_handed_over(host, copy))
      row.replicas += copy.state == CopyState::kComplete;
  return row;
}

std::vector<Location> locations_of(const Ledger& ledger, const Entry& entry) {
  std::vector<Location> locations;
  for (const auto& [number, copy] : entry.copies) {
    const Host& host = ledger.hosts.at(number);
    if (is_handed_over(host, copy)) continue;
    if (copy.state == CopyState::kComplete || (host.is_up && copy.state != CopyState::kNone))
      locations.push_back({host.hello.label, copy.state, !host.is_up, copy.problem});
  }
  std::ranges::sort(locations, {}, [](const Location& each) { return each.host.text(); });
  return locations;
}

}  // namespace p2p::replica
