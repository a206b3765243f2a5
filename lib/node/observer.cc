#include "node/observer.h"

#include <algorithm>
#include <utility>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "gossip/ownership.h"
#include "net/sockets/udp_silence.h"
#include "node/member_state.h"
#include "node/node.h"

namespace p2p::node {
namespace {

// Of those that were asked, in an error text.
constexpr std::size_t kShownPlaces = 4;

}  // namespace

GossipConfig observer_config(const Keyring& keys, std::vector<HostPort> join,
                             std::vector<Endpoint> known) {
  GossipConfig config;
  config.join = std::move(join);
  config.known = std::move(known);
  config.is_closed = !keys.empty();
  config.keys = config.is_closed ? keys : Keyring::of({open_tracker_key()}).value();
  config.listen = default_listen_endpoint();
  config.observer = true;
  config.epoch = passing_member().epoch;
  return config;
}

Observer::Observer(net::SteppedLoop& loop, GossipConfig config, Duration patience)
    : loop_(loop),
      config_(config),
      patience_(patience),
      gossip_(loop.loop(), std::move(config), passing_member().identity.public_key,
              Random(random_seed()),
              {nullptr, [this](const PeerId& id) { reached_.insert(id); },
               [this](std::size_t answers) { absent_answers_ = answers; }}) {}

Status Observer::join(std::vector<std::string>& warnings) {
  P2P_TRY(gossip_.start(0));
  const auto in_step = [&] { return gossip_.membership().in_step(); };
  for (std::size_t known = 0;;) {
    P2P_ASSIGN(const bool done, loop_.run_until(net::Loop::now() + patience_, in_step));
    if (done) return {};
    const auto& heard = gossip_.membership().heard_view();
    if (!heard) return nobody_answers();
    if (table().live() <= std::exchange(known, table().live())) {
      warnings.push_back(absl::StrCat("only ", table().live(), " of ", heard->live,
                                      " members are known here: membership is changing faster than "
                                      "gossip spreads, or packets are being lost"));
      return {};
    }
  }
}

std::string Observer::asked() const {
  std::vector<std::string> asked;
  for (const HostPort& member : config_.join) asked.push_back(member.to_string());
  for (const Endpoint& member : config_.known) asked.push_back(member.to_string());
  const std::size_t more = asked.size() > kShownPlaces ? asked.size() - kShownPlaces : 0;
  asked.resize(asked.size() - more);
  return absl::StrCat(absl::StrJoin(asked, ", "),
                      more > 0 ? absl::StrCat(" and ", more, " more") : "");
}

// Members are silent to who has no key of theirs. But where nothing listens, the system says so.
Error Observer::nobody_answers() {
  std::vector<Endpoint> places = config_.known;
  std::string text = "no cluster member responded at " + asked();
  std::size_t waiting = config_.join.size();
  for (const HostPort& member : config_.join)
    loop_.loop().resolve(member, [&](Result<std::vector<Endpoint>> found) {
      --waiting;
      if (!found) return absl::StrAppend(&text, "; ", found.error().message);
      places.insert(places.end(), found->begin(), found->end());
    });
  const auto resolved = loop_.run_until(kNever, [&] { return waiting == 0; });
  if (!resolved) return resolved.error();
  if (std::any_of(places.begin(), places.end(), net::is_udp_silent)) {
    absl::StrAppend(&text, "; the cluster key may be wrong, or a firewall may block UDP. ",
                    config_.is_closed ? "Check that --cluster-key is the file that the members use."
                                      : "If the cluster has a key, pass --cluster-key FILE.");
  } else if (!places.empty()) {
    absl::StrAppend(&text,
                    "; connection refused. Check that a member is running on this UDP port.");
  }
  if (config_.join.empty())
    absl::StrAppend(&text, " Pass a member's address with --join HOST:PORT, or set P2P_JOIN");
  return Error{ErrorCode::kUnreachable, std::move(text)};
}

Status Observer::learn_absent() {
  absent_answers_.reset();
  gossip_.ask_absent();
  // It ends by itself; how long that takes depends on how many there are.
  P2P_TRY(loop_.run_until(kNever, [&] { return absent_answers_.has_value(); }));
  if (*absent_answers_ > 0) return {};
  return Error{ErrorCode::kUnreachable,
               "no member responded to the query for dead and departed members; try again"};
}

Result<std::vector<gossip::ClaimPtr>> Observer::owners_of(const SwarmId& swarm) {
  gossip::Ranking ranking(swarm, gossip::kOwners);
  std::vector<gossip::ClaimPtr> owners;
  P2P_TRY(loop_.run_until(net::Loop::now() + patience_, [&] {
    owners = gossip_.owners_of(ranking);
    return !gossip_.membership().asks_owners();
  }));
  return gossip::owners_to_ask(table(), std::move(owners));
}

// False: all have answered meanwhile.
Result<bool> Observer::ping_all(const std::set<PeerId>& members) {
  const Time start = net::Loop::now();
  auto next = members.begin();
  double sent = 0;
  P2P_TRY(loop_.run_until(kNever, [&] {
    const double due = 1 + to_seconds(net::Loop::now() - start) * kReachPerSecond;
    for (; next != members.end() && sent < due; ++next) {
      if (reached_.contains(*next)) continue;
      gossip_.reach(*next);
      ++sent;
    }
    return next == members.end();
  }));
  const auto all_answered = [&] {
    return std::includes(reached_.begin(), reached_.end(), members.begin(), members.end());
  };
  return loop_.run_until(net::Loop::now() + kReachInterval, all_answered);
}

Result<std::set<PeerId>> Observer::find_silent(std::set<PeerId> members) {
  reached_.clear();
  for (int i = 0; i < kReachTries; ++i) {
    P2P_ASSIGN(const bool all, ping_all(members));
    if (all) break;
  }
  for (const PeerId& id : reached_) members.erase(id);
  return members;
}

}  // namespace p2p::node
