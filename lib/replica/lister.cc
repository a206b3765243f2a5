#include "replica/lister.h"

#include <algorithm>
#include <tuple>
#include <utility>

namespace p2p::replica {
namespace {

constexpr Duration kRelistInterval = std::chrono::milliseconds(250);
constexpr Duration kOtherPlannersTime = std::chrono::seconds(2);
constexpr Duration kSettleTime = std::chrono::seconds(4);

}  // namespace

void Lister::on_closed(SessionId id, Time now) {
  sessions_.erase(id);
  decide(now);
}

std::optional<Message> Lister::poll(SessionId id) {
  Session& session = sessions_.at(id);
  if (!std::exchange(session.owes_query, false)) return std::nullopt;
  Query query = query_;
  if (!session.listing.rows.empty()) query.id = session.listing.rows.back().tally.request->id;
  return query;
}

void Lister::on_message(SessionId id, const Message& message, Time now) {
  Session& session = sessions_.at(id);
  auto& rows = session.listing.rows;
  if (const auto* tally = std::get_if<Tally>(&message)) {
    rows.push_back({*tally});
  } else if (const auto* location = std::get_if<Location>(&message)) {
    if (!rows.empty()) rows.back().locations.push_back(*location);
  } else if (const auto* host = std::get_if<HostRow>(&message)) {
    session.listing.hosts.push_back(*host);
  } else if (const auto* limits = std::get_if<RateLimits>(&message)) {
    if (!session.listing.hosts.empty()) session.listing.hosts.back().limits = *limits;
  } else if (const auto* overview = std::get_if<Overview>(&message)) {
    const std::uint32_t retired = responses_[id].overview.retired_followers;
    (responses_[id] = {*overview, now}).overview.retired_followers += retired;
    // Requests may have been reported after their page was read.
    Overview& listed = session.listing.overview;
    const bool has_unsettled_page = listed.has_more && !listed.is_settled;
    listed = *overview;
    listed.is_settled &= !has_unsettled_page;
    session.owes_query = overview->has_more;
    if (overview->has_more) return;
    finished_[id] = std::exchange(session.listing, {});
    first_finished_ = std::min(first_finished_, now);
    next_check_ = std::min(next_check_, now + kRelistInterval);
    decide(now);
  }
}

void Lister::on_timeout(Time now) {
  if (now < next_check_) return;
  next_check_ = now + kRelistInterval;
  decide(now);
  if (outcome_) return;
  std::erase_if(finished_, [&](const auto& each) {
    const auto session = sessions_.find(each.first);
    if (each.second.overview.is_settled || session == sessions_.end()) return false;
    return session->second.owes_query = true;
  });
}

// The planner with the fewest requests finishes first, so a longer listing gets the time it needs.
bool Lister::awaits_pages(const Overview& best, Time now) const {
  return std::ranges::any_of(sessions_, [&](const auto& each) {
    const Overview& last = each.second.listing.overview;
    const bool may_be_better =
        last.hosts > best.hosts || (last.hosts == best.hosts && last.is_settled);
    return last.has_more && may_be_better &&
           now - responses_.at(each.first).received < kOtherPlannersTime;
  });
}

void Lister::decide(Time now) {
  if (outcome_ || finished_.empty()) return;
  if (sessions_.size() != planners_ && now - first_finished_ < linger_) return;
  const auto best = std::ranges::max_element(finished_, {}, [](const auto& each) {
    const Listing& listing = each.second;
    return std::tuple(!listing.hosts.empty(), listing.overview.hosts, listing.overview.is_settled,
                      listing.rows.size() + listing.hosts.size());
  });
  if (awaits_pages(best->second.overview, now)) return;
  const bool has_all = std::ranges::all_of(
      sessions_, [&](const auto& each) { return finished_.contains(each.first); });
  const Duration waited = now - first_finished_;
  // A member that is no longer a planner takes every host for dead, and may be the first to
  // respond.
  const auto& hosts = best->second.hosts;
  if (query_.extra == Query::Extra::kHosts && !hosts.empty() && waited < kOtherPlannersTime &&
      std::ranges::count(hosts, HostRow::State::kUp, &HostRow::state) == 0)
    return;
  // A cluster without holders takes long to settle, and its other agents report at the same time.
  const bool is_final = best->second.overview.is_settled ||
                        (query_.extra != Query::Extra::kNone && best->second.overview.hosts == 0);
  if (is_final ? has_all || waited >= kOtherPlannersTime : waited >= kSettleTime)
    outcome_ = std::move(best->second);
}

}  // namespace p2p::replica
