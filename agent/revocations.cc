#include "agent/revocations.h"

#include <algorithm>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"
#include "base/units.h"
#include "engine/cache/cache.h"
#include "gossip/ownership.h"
#include "net/log.h"
#include "node/link_owners.h"
#include "os/atomic_file.h"
#include "os/private_file.h"

namespace p2p::agent {
namespace {

constexpr char kRevokedFile[] = "revoked";
constexpr std::size_t kMaxRevokedFileBytes = std::size_t{16} * 1024 * 1024;
constexpr Duration kRevocationTick = std::chrono::seconds(1);

}  // namespace

Revocations::Revocations(engine::LocalEngine& engine, bool has_grant_port) : engine_(engine) {
  const auto text =
      read_whole_file(engine.cache().catalog()->folder() / kRevokedFile, kMaxRevokedFileBytes);
  if (!text && !has_grant_port) return;
  std::map<std::string, std::set<GrantId>> saved;
  for (const absl::string_view line :
       absl::StrSplit(text ? *text : std::string(), '\n', absl::SkipEmpty())) {
    const std::pair<std::string, std::string> words = absl::StrSplit(line, ' ');
    if (const auto id = GrantId::parse(words.second))
      saved[words.first].insert(*id);
    else
      net::log_warn("skipping a corrupt line in the store's list of revoked grants");
  }
  follow_keys();
  for (Followed& each : followed_) {
    each.list.add(saved[each.list.swarm().hex()], engine::wall_clock_seconds());
    each.announce();
  }
  tick();
}

void Revocations::Followed::announce() {
  for (node::AnnounceClient& client : clients) client.set_word(list.record());
}

void Revocations::follow_keys() {
  current_at_ = std::min(current_at_, net::Loop::now() + kRevocationTimeout);
  const std::vector<Secret> keys = engine_.network().config().cluster_keys.secrets();
  followed_.remove_if(
      [&](const Followed& each) { return std::ranges::count(keys, each.key) == 0; });
  for (const Secret& key : keys)
    if (std::ranges::count(followed_, key, &Followed::key) == 0)
      for (unsigned number = 0; number < kRevocationLists; ++number) follow(key, number);
}

void Revocations::follow(const Secret& key, unsigned number) {
  node::Node& node = engine_.network().node();
  Followed& added = followed_.emplace_back(Followed{key, number, {key, number}});
  const auto announce_at = [&](const std::vector<HostPort>& owners, std::size_t spread) {
    tracker::AnnouncerConfig config;
    config.swarm = added.list.swarm();
    config.spread = spread;
    added.clients.emplace_back(
        engine_.loop(), node.owner_connections(), node::rank_trackers(config.swarm, owners, key),
        config, Random(random_seed()), [](const std::vector<tracker::PeerRecord>&) {});
    added.clients.back().set_on_word(
        [this, &added](const HostPort&, const std::optional<Bytes>& record) {
          if (!record) return;
          const std::set<GrantId> before = added.list.ids();
          added.is_acknowledged |=
              record->empty() || added.list.merge(*record, engine::wall_clock_seconds());
          added.announce();
          for (const GrantId& id : added.list.ids())
            if (!before.contains(id)) net::log_info("the cluster has revoked grant " + id.hex());
          if (added.list.ids() != before) save(nullptr);
          timer_.arm(net::Loop::now());
        });
  };
  if (const auto& trackers = engine_.network().config().trackers; !trackers.empty())
    announce_at(trackers, 0);
  if (node.gossip() != nullptr) {
    announce_at({}, gossip::kOwners);
    added.members.emplace(*node.gossip(), added.list.swarm(), added.clients.back());
  }
  added.announce();
}

bool Revocations::is_current() const {
  return net::Loop::now() >= current_at_ ||
         std::ranges::all_of(followed_, [](const Followed& each) {
           return each.is_acknowledged ||
                  std::ranges::all_of(each.clients, &node::AnnounceClient::all_failed);
         });
}

Status Revocations::check(const GrantId& id) const {
  const std::int64_t now = engine::wall_clock_seconds();
  if (id.has_expired(now))
    return Error{
        ErrorCode::kRefused,
        absl::StrCat("grant ", id.hex(), " has expired; create another with `p2p grant --for`")};
  if (std::ranges::any_of(followed_,
                          [&](const Followed& each) { return each.list.ids().contains(id); }))
    return Error{
        ErrorCode::kRefused,
        absl::StrCat("grant ", id.hex(), " is revoked; create another with `p2p grant --for`")};
  return {};
}

void Revocations::revoke(const GrantId& id, engine::OnDone done) {
  pending_.push_back({id, std::move(done)});
  timer_.arm(net::Loop::now());
}

// Returns whether it has ended. An id does not tell its key, so it goes into the list of each.
bool Revocations::advance(Pending& pending) {
  const bool is_new = pending.deadline == kNever;
  if (is_new) pending.deadline = net::Loop::now() + kRevocationTimeout;
  bool is_shared = true;
  for (Followed& each : followed_) {
    if (each.number != RevocationList::number_for(pending.id)) continue;
    if (is_new && !each.list.has_space_for(pending.id, engine::wall_clock_seconds())) {
      pending.done(Error{ErrorCode::kLimit,
                         "too many grants are revoked and have not expired; rotate the cluster "
                         "key, which ends all grants"});
      return true;
    }
    if (is_new && !each.list.ids().contains(pending.id)) {
      each.list.add({pending.id}, engine::wall_clock_seconds());
      each.is_acknowledged = false;
      each.announce();
    }
    is_shared &= each.is_acknowledged || each.clients.empty();
  }
  if (!is_shared && net::Loop::now() < pending.deadline) return false;
  save([is_shared, done = pending.done](const Status& saved) {
    done(!saved || is_shared ? saved
                             : Error{ErrorCode::kUnreachable,
                                     "the grant is revoked on this host, but no tracker or member "
                                     "has confirmed that; the agent keeps trying",
                                     Cause::kTimeout});
  });
  return true;
}

void Revocations::save(engine::OnDone done) {
  std::string text;
  for (const Followed& each : followed_)
    for (const GrantId& id : each.list.ids())
      absl::StrAppend(&text, each.list.swarm().hex(), " ", id.hex(), "\n");
  engine_.cache().change(
      [text](const engine::Catalog& catalog) {
        return write_file_atomically(catalog.folder() / kRevokedFile, text);
      },
      std::move(done));
}

void Revocations::tick() {
  if (engine_.stopping()) {
    for (Followed& each : followed_)
      for (node::AnnounceClient& client : each.clients) client.stop();
    return;
  }
  timer_.arm(net::Loop::now() + kRevocationTick);
  follow_keys();
  for (Followed& each : followed_)
    if (each.members) each.members->rank(each.key);
  if (!is_current()) return;
  current_at_ = net::Loop::now();
  pending_.remove_if([this](Pending& each) { return advance(each); });
}

}  // namespace p2p::agent
