// Membership: who owns a swarm, of those that answer. An owner is dialled by everybody who has or
// wants the content, so nobody becomes one who was only heard of.
#include <algorithm>

#include "gossip/membership.h"
#include "gossip/ownership.h"

namespace p2p::gossip {
namespace {

constexpr int kCandidateTries = 3;
// One that did not answer in time counts for so long: where members are invented there are more.
constexpr Duration kDoubt = std::chrono::seconds(10);
// Meanwhile so many are greeted at a time.
constexpr std::size_t kAskedAround = 8;

}  // namespace

// All members are looked at only where one has changed that is, or would be, among the best: of
// many swarms a change touches few.
std::vector<ClaimPtr> Membership::best_of(Ranking& ranking, bool proven) const {
  Ranking::Best& best = proven ? ranking.of_proven_ : ranking.of_all_;
  const MemberKey self{config_.id, config_.epoch};
  const auto matters = [&](const PeerId& id) {
    return ranking.scores_.score(id.view()) >= best.least;
  };
  if (best.ranked_by != self || table_.any_changed_since(best.changes, matters)) {
    best.members =
        gossip::owners_of(table_, ranking.swarm_, ranking.count_, [&](const Member& member) {
          if (member.proven || member.claim->id == config_.id) return true;
          return !proven && !member.silent && !is_hopeless(member);
        });
    const bool is_full = !best.members.empty() && best.members.size() == ranking.count_;
    best.least = is_full ? ranking.scores_.score(best.members.back()->id.view()) : 0;
    best.ranked_by = self;
  }
  best.changes = table_.changes();
  return best.members;
}

std::vector<ClaimPtr> Membership::owners_of(Ranking& ranking, Time now) {
  advance(now);
  std::vector<ClaimPtr> owners = best_of(ranking, /*proven=*/false);
  const std::size_t asked = std::erase_if(owners, [&](const ClaimPtr& owner) {
    if (owner->id == config_.id) return false;
    Member& member = *table_.find(owner->id);
    member.is_candidate = true;
    if (!member.proven) ask_candidate(member.key(), owner->endpoint);
    return !member.proven;
  });
  return asked > 0 && is_in_doubt() ? best_of(ranking, /*proven=*/true) : owners;
}

void Membership::ask_candidate(const MemberKey& key, const Endpoint& where) {
  if (std::any_of(candidates_.begin(), candidates_.end(),
                  [&](const Candidate& candidate) { return candidate.key == key; }))
    return;
  const bool sent = ping(key, where, Purpose::kOwner) != 0;
  candidates_.push_back({key, sent ? 1 : 0, now_ + kAckTimeout});
}

void Membership::end_candidates() {
  bool is_one_late = false;
  std::erase_if(candidates_, [&](Candidate& candidate) {
    Member* member = table_.find(candidate.key.id);
    if (!member || member->key() != candidate.key || member->proven) return true;
    // One that was not pinged yet, since too many others were, is as soon as one of them answers.
    if (candidate.tries > 0 && candidate.until > now_) return false;
    is_one_late |= candidate.until <= now_;
    if (candidate.tries == kCandidateTries || is_hopeless(*member)) {
      table_.set_silent(*member);
      return true;
    }
    if (ping(candidate.key, member->claim->endpoint, Purpose::kOwner) != 0) ++candidate.tries;
    candidate.until = now_ + kAckTimeout;
    return false;
  });
  if (is_one_late) ask_around();
}

bool Membership::is_in_doubt() const { return doubted_at_ + kDoubt > now_; }

// Of members that somebody invented there may be any number, but none of them is among those whom
// others have heard answer, whom a Welcome names.
void Membership::ask_around() {
  if (doubted_at_ + kAckTimeout > now_) return;
  doubted_at_ = now_;
  table_.raise_version();  // those who have answered take their places
  for (const Member* member : random_contacts(kAskedAround, config_.id))
    greet(member->claim->endpoint);
}

void Membership::ping_named(const std::vector<News>& named) {
  if (!is_in_doubt()) return;
  for (const News& news : named) {
    const Member* member = table_.find(news.id());
    if (member && is_live(member->status) && !member->proven)
      ping(member->key(), member->claim->endpoint, Purpose::kNamed);
  }
}

}  // namespace p2p::gossip
