#include <algorithm>
#include <span>
#include <tuple>
#include <utility>

#include "base/counted.h"
#include "content/peer_secret.h"
#include "crypto/digest.h"
#include "gossip/ownership.h"
#include "node/link_owners.h"
#include "node/lookup_client.h"
#include "node/observer.h"
#include "node/queries.h"

namespace p2p::node {
namespace {

// Without a tag, it is the first peer at the endpoint.
LookupResult::Peer& peer_at(LookupResult& result, const Endpoint& endpoint,
                            std::optional<std::uint32_t> tag) {
  for (auto [each, end] = result.peers.equal_range(endpoint); each != end; ++each)
    if (const auto& known = each->second.figures; !tag || !known || known->tag == *tag)
      return each->second;
  return result.peers.emplace(endpoint, LookupResult::Peer())->second;
}

void add_record(LookupResult::Peer& peer, const tracker::PeerRecord& record,
                const std::string& owner) {
  peer.complete |= record.complete;
  // The larger share comes from the later announce.
  peer.have_percent = std::max(peer.have_percent, record.have_percent);
  if (std::ranges::count(peer.told_by, owner) == 0) peer.told_by.push_back(owner);
}

void add_figures(LookupResult& result, const tracker::Figures& told, const std::string& owner) {
  using State = tracker::PeerFigures::State;
  const auto rank = [](const tracker::PeerFigures& of) {
    return std::tuple(of.state != State::kFetching, of.is_fresh, of.rates.has_value(), of.percent);
  };

  for (const tracker::PeerFigures& figures : told.peers) {
    LookupResult::Peer& peer = peer_at(result, figures.endpoint, figures.tag);
    if (!peer.figures || rank(figures) > rank(*peer.figures)) peer.figures = figures;
    tracker::PeerRecord record{figures.endpoint, figures.state == State::kComplete};
    if (figures.state != State::kPart) record.have_percent = figures.percent;
    add_record(peer, record, owner);
  }
}

class PeerLookup {
 public:
  PeerLookup(net::SteppedLoop& loop, const QueryConfig& config, const SwarmId& swarm,
             const Secret& owner_psk)
      : loop_(loop),
        config_(config),
        swarm_(swarm),
        owner_psk_(owner_psk),
        client_(loop.loop(), swarm) {}

  Status ask_members(std::vector<std::string>& warnings) {
    Observer observer(loop_, observer_config(config_.keys, config_.join, config_.known),
                      config_.timeout);
    P2P_TRY(observer.join(warnings));
    P2P_ASSIGN(const auto claims, observer.owners_of(swarm_));
    for (const gossip::ClaimPtr& claim : claims)
      owners_.push_back({{{claim->endpoint.address.to_string(), claim->service_port}, owner_psk_},
                         gossip::name_of(observer.table().find(claim->id)->status),
                         claim->id});
    return ask_new_owners(gossip::kAskedOwners);
  }

  Status ask_trackers(const std::vector<HostPort>& trackers) {
    for (const OwnerAddress& tracker : rank_trackers(swarm_, trackers, owner_psk_))
      owners_.push_back({tracker, "tracker"});
    return ask_new_owners(kTrackerSpread);
  }

  Status ask_seeders(const std::vector<HostPort>& seeders, const Secret& psk) {
    for (const HostPort& seeder : seeders) owners_.push_back({{seeder, psk}, "seeder"});
    return ask_new_owners(seeders.size());
  }

  bool has_owners() const { return !owners_.empty(); }

  void collect(LookupResult& result) const {
    std::size_t largest = 0;
    for (const Candidate& owner : owners_) {
      const std::string address = owner.address.where.to_string();
      result.owners.push_back({owner.member ? owner.member->hex() : address, owner.address.where,
                               owner.status, owner.request.has_value(), has_responded(owner),
                               summary(owner)});
      if (!has_responded(owner)) continue;

      const std::string name = owner.member ? owner.member->short_hex() : address;
      if (const auto& figures = client_.trace(*owner.request).figures) {
        add_figures(result, *figures, name);
        largest = std::max(largest, figures->peers.size() + figures->unlisted);
        result.unlisted = 0;
      }
      for (const tracker::PeerRecord& record : **response(owner))
        add_record(peer_at(result, record.endpoint, std::nullopt), record, name);
    }
    if (largest > result.peers.size())
      result.unlisted = static_cast<std::uint32_t>(largest - result.peers.size());
  }

 private:
  struct Candidate {
    OwnerAddress address;
    std::string status;
    std::optional<PeerId> member = std::nullopt;
    std::optional<std::size_t> request = std::nullopt;
  };

  // Asks the owners added since the last call, in order, until `wanted` of them have responded.
  Status ask_new_owners(std::size_t wanted) {
    auto rest = std::span(owners_).subspan(std::exchange(first_new_, owners_.size()));
    while (!rest.empty() && wanted > 0) {
      const auto batch = rest.first(std::min(rest.size(), wanted));
      rest = rest.subspan(batch.size());
      for (Candidate& owner : batch)
        owner.request =
            client_.ask(owner.address, {.psks = {owner.address.psk}, .watches = config_.watches});
      P2P_TRY(loop_.run_until(net::Loop::now() + config_.timeout, [&] {
        return std::ranges::all_of(
            batch, [&](const Candidate& owner) { return response(owner).has_value(); });
      }));
      for (const Candidate& owner : batch)
        if (has_responded(owner)) --wanted;
    }
    return {};
  }

  const std::optional<LookupClient::Answer>& response(const Candidate& owner) const {
    return client_.answer(*owner.request);
  }

  bool has_responded(const Candidate& owner) const {
    return owner.request && response(owner) && response(owner)->has_value();
  }

  std::string summary(const Candidate& owner) const {
    if (!owner.request) return "not queried";
    if (!response(owner)) return "no response";
    if (!*response(owner)) return response(owner)->error().message;
    const auto& figures = client_.trace(*owner.request).figures;
    return counted(std::max((*response(owner))->size(), figures ? figures->peers.size() : 0),
                   "peer");
  }

  net::SteppedLoop& loop_;
  const QueryConfig& config_;
  SwarmId swarm_;
  Secret owner_psk_;
  LookupClient client_;
  std::vector<Candidate> owners_;
  std::size_t first_new_ = 0;
};

Result<LookupResult> look_up_under(const std::optional<Secret>& cluster_key, net::SteppedLoop& loop,
                                   const QueryConfig& config, const Link& link,
                                   const std::vector<HostPort>& host_trackers) {
  P2P_ASSIGN(const Secret psk, peer_secret(link, cluster_key));
  LookupResult result{.swarm = swarm_id_of(link.content, psk)};
  PeerLookup lookup(loop, config, result.swarm, cluster_key.value_or(open_tracker_key()));
  if (!config.join.empty() || !config.known.empty()) {
    if (const Status asked = lookup.ask_members(result.warnings); !asked) {
      const bool has_others =
          !link.trackers.empty() || !link.seeders.empty() || !host_trackers.empty();
      if (!has_others || asked.error().code != ErrorCode::kUnreachable) return asked.error();
      result.warnings.push_back(asked.error().message);
    }
  }
  P2P_TRY(lookup.ask_trackers(link.trackers));
  std::vector<HostPort> others = host_trackers;
  for (const HostPort& tracker : link.trackers) std::erase(others, tracker);
  P2P_TRY(lookup.ask_trackers(others));
  if (!lookup.has_owners() || (link.trackers.empty() && link.members.empty()))
    P2P_TRY(lookup.ask_seeders(link.seeders, psk));
  lookup.collect(result);
  return result;
}

}  // namespace

Result<LookupResult> look_up_peers(net::SteppedLoop& loop, const QueryConfig& config,
                                   const Link& link, const std::vector<HostPort>& host_trackers) {
  const Keyring& keys = config.keys;
  if (keys.empty()) return look_up_under(std::nullopt, loop, config, link, host_trackers);
  P2P_ASSIGN(LookupResult result, look_up_under(keys[0], loop, config, link, host_trackers));
  // During a key rotation, the owners or the peers may know only another key.
  for (std::size_t i = 1; i < keys.size() && result.peers.empty(); ++i) {
    P2P_ASSIGN(LookupResult other, look_up_under(keys[i], loop, config, link, host_trackers));
    if (!other.peers.empty()) result = std::move(other);
  }
  return result;
}

}  // namespace p2p::node
