#include "node/swarm/fetcher_list.h"

#include <algorithm>
#include <utility>

namespace p2p::node {
namespace {

// A finished neighbour's announce may come this much later.
constexpr Duration kLateAnnounce = std::chrono::minutes(1);

}  // namespace

void FetcherList::on_neighbour(const PeerId& peer, Fetcher fetcher) {
  Host& host = hosts_[peer];
  // An agent may fetch a content again.
  if (!std::exchange(host.is_neighbour, true)) host.finished_at = kNever;
  host.fetcher = std::move(fetcher);
  host.has_fetched = true;
}

void FetcherList::on_parted(const PeerId& peer, Parting how, Time now) {
  const auto found = hosts_.find(peer);
  if (found == hosts_.end()) return;
  Host& host = found->second;
  host.is_neighbour = false;

  if (how == Parting::kFinished) finish(host, now);
  if (host.finished_at != kNever) return;
  if (how == Parting::kLeft)
    remove(found);
  else if (!host.is_announced)
    hosts_.erase(found);  // there is no telling how it ends
}

void FetcherList::on_announce(const PeerId& peer, const std::string& address,
                              const tracker::Announce& announce, Time now) {
  const bool is_finished =
      announce.complete || tracker::is_finished_part(announce.have_permille, announce.complete);
  const bool has_stopped = announce.event == tracker::Event::kStopped;
  const bool has_completed = announce.event == tracker::Event::kCompleted;
  const bool is_fetching = !is_finished && !has_stopped;

  auto found = hosts_.find(peer);
  if (found == hosts_.end()) {
    if (!has_completed && !is_fetching) return;
    if (hosts_.size() >= kMaxListedFetchers)
      return has_completed ? on_gone_({address, 1}, true) : void();
    found = hosts_.emplace(peer, Host{{address}}).first;
  }

  Host& host = found->second;
  host.is_announced = !has_stopped;
  if (!host.is_neighbour) {
    host.fetcher.share = static_cast<double>(announce.have_permille) / tracker::kFullPermille;
    host.has_fetched |= announce.have_permille > 0;
  }
  if (is_finished) {
    host.fetcher.of_part = !announce.complete;
    finish(host, now);
  }
  // A neighbour's last messages may still be on their way.
  if (has_stopped && !host.is_neighbour) remove(found);
}

void FetcherList::expire(const std::function<bool(const PeerId&)>& is_announced, Time now) {
  for (auto each = hosts_.begin(); each != hosts_.end();) {
    const Host& host = each->second;
    const bool awaits_announce =
        host.finished_at != kNever && now < host.finished_at + kLateAnnounce;
    const bool stays = host.is_neighbour || awaits_announce || is_announced(each->first);
    each = stays ? std::next(each) : remove(each);
  }
}

void FetcherList::finish(Host& host, Time now) {
  if (host.finished_at != kNever) return;
  host.finished_at = now;
  host.fetcher.share = 1;
  on_gone_(host.fetcher, true);
}

FetcherList::Hosts::iterator FetcherList::remove(Hosts::iterator host) {
  const Host gone = std::move(host->second);
  const auto next = hosts_.erase(host);
  if (gone.finished_at == kNever && gone.has_fetched) on_gone_(gone.fetcher, false);
  return next;
}

std::size_t FetcherList::count() const {
  return static_cast<std::size_t>(std::ranges::count_if(
      hosts_, [](const auto& each) { return each.second.finished_at == kNever; }));
}

std::vector<Fetcher> FetcherList::furthest(std::size_t most) const {
  std::vector<const Fetcher*> all;
  for (const auto& [peer, host] : hosts_)
    if (host.finished_at == kNever) all.push_back(&host.fetcher);
  std::stable_sort(all.begin(), all.end(),
                   [](const Fetcher* a, const Fetcher* b) { return a->share > b->share; });

  std::vector<Fetcher> found;
  for (std::size_t i = 0; i < std::min(most, all.size()); ++i) found.push_back(*all[i]);
  return found;
}

}  // namespace p2p::node
