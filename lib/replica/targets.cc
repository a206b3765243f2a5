#include "replica/targets.h"

#include <array>

#include "crypto/rendezvous.h"
#include "replica/imports.h"

namespace p2p::replica {
namespace {

// 0: the copy leaves the disk reserve alone. 1: it fits. 2: it seems not to, but the host may have
// the data already, pinned or in use.
constexpr std::size_t kFits = 3;
std::size_t fit_of(const Host& host, const Request& request) {
  const std::uint64_t bytes = host.footprint.bytes_with(request);
  if (bytes == host.footprint.bytes() || bytes <= host.health.roomy_capacity) return 0;
  return bytes <= host.health.capacity ? 1 : 2;
}

// Requests that share data prefer the same hosts: those of different owners for one content, and
// the versions of an imported image.
SwarmId placement_key(const Request& request) {
  if (const auto content = request.content()) return {content->bytes};
  return {is_import(request) ? request_id(repository_of(request)).bytes : request.id.bytes};
}

}  // namespace

Targets choose_targets(const Ledger& ledger, const Entry& entry, const Zones& zones, Time now) {
  using Cost = Candidate::Cost;
  const Request& request = *entry.request;
  const Rendezvous scores(placement_key(request));
  const auto candidate = [&](HostNumber number, const Host& host, Cost cost) {
    Candidate made{number, host.hello.label.zone, cost};
    if (request.is_for_all()) return made;
    const bool is_shared =
        host.footprint.requests_for(request.items.front().content) > (cost == Cost::kNew ? 0 : 1);
    made.score = std::uint64_t{is_shared} << 63 | scores.score(host.hello.host.view()) >> 1;
    return made;
  };
  const auto is_improvable = [&](const std::vector<Candidate>& chosen) {
    return chosen.size() < request.copies || (request.zone.empty() && can_spread(chosen, zones));
  };

  const Survivors survivors(ledger, entry);
  std::vector<Candidate> candidates;
  for (const auto& [number, copy] : entry.copies) {
    const Host& host = ledger.hosts.at(number);
    if (!copy.takes_space() || !host.is_eligible_for(request) || host.excess.contains(request.id))
      continue;
    const bool is_complete = copy.state == CopyState::kComplete;
    if (host.stays())
      candidates.push_back(
          candidate(number, host, is_complete ? Cost::kComplete : Cost::kFetching));
    // A command that waits should not have to sit out a grace time.
    else if (is_complete && !entry.is_urgent && now < survivors.replaced_at(request, host, now))
      candidates.push_back(candidate(number, host, Cost::kDown));
  }
  std::vector<Candidate> chosen = choose_hosts(candidates, request.copies);
  if (!is_improvable(chosen)) return {std::move(chosen)};

  std::array<std::vector<Candidate>, kFits> by_fit;
  for (const auto& [number, host] : ledger.hosts) {
    if (!host.stays() || !host.is_eligible_for(request)) continue;
    const auto copy = entry.copies.find(number);
    if ((copy == entry.copies.end() || copy->second.state == CopyState::kNone) &&
        host.footprint.has_space_for(request, host.hello))
      by_fit[fit_of(host, request)].push_back(candidate(number, host, Cost::kNew));
  }
  for (const std::vector<Candidate>& more : by_fit) {
    candidates.insert(candidates.end(), more.begin(), more.end());
    chosen = choose_hosts(candidates, request.copies);
    if (chosen.size() == request.copies) break;
  }
  const bool may_improve = is_improvable(chosen);
  return {std::move(chosen), may_improve};
}

}  // namespace p2p::replica
