#include "agent/revocations.h"

#include <algorithm>

#include "absl/strings/str_join.h"
#include "engine/cache/cache.h"
#include "engine/network.h"
#include "gossip/ownership.h"
#include "net/log.h"
#include "node/link_owners.h"
#include "os/state_file.h"

namespace p2p::agent {
namespace {

constexpr char kRevokedFile[] = "revoked";
// It exists from the discovery of the corruption until the list is restored, also across restarts.
constexpr char kCorruptRevokedFile[] = "revoked.corrupt";
constexpr std::size_t kMaxRevokedFileBytes = std::size_t{16} * 1024 * 1024;
constexpr Duration kRevocationTick = std::chrono::seconds(1);
// While a request waits.
constexpr Duration kRevocationPoll = std::chrono::milliseconds(20);

}  // namespace

Revocations::Revocations(engine::LocalEngine& engine, bool has_grant_port) : engine_(engine) {
  file_.emplace(engine.loop(), engine.store_folder() / kRevokedFile, kMaxRevokedFileBytes);
  file_->load([this](std::string_view text) { return decode_revoked(text, saved_); },
              [this] { on_loaded(); });
  if (file_->readable()) on_loaded();
  if (has_grant_port || is_incomplete_ || file_->found() != net::SavedState::Found::kAbsent) tick();
}

void Revocations::on_loaded() {
  using Found = net::SavedState::Found;
  const std::filesystem::path aside = file_->path().parent_path() / kCorruptRevokedFile;
  const auto exists = path_exists(aside);
  is_set_aside_ = !exists || *exists;
  is_incomplete_ = is_set_aside_ || file_->found() == Found::kCorrupt;
  is_unsaved_ |= file_->found() != Found::kAbsent;  // adds the checksum to a file of version 0.3
  if (is_incomplete_)
    net::log_warn(
        "grants are refused until a tracker or member has restored the list of revoked grants. "
        "Without one, rotate the cluster key or revoke those grants again, and then remove ",
        aside.string());
  for (Followed& each : followed_) {
    each.list.add(saved_[each.list.swarm()], engine::wall_clock_seconds());
    each.announce();
  }
}

// A record that is sent before the owner's was read could replace one with more ids.
void Revocations::Followed::announce() {
  const Bytes word = is_read ? list.record() : Bytes();
  for (node::AnnounceClient& client : clients) client.set_word(word);
  for (node::AnnounceClient& client : own) client.set_word(word);
}

bool Revocations::Followed::is_connected() const {
  for (const node::AnnounceClient& client : clients)
    for (const auto& owner : client.standings())
      if (client.is_announced_at(owner.where)) return true;
  return false;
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
  added.list.add(saved_[added.list.swarm()], engine::wall_clock_seconds());
  const SwarmId swarm = added.list.swarm();
  const auto announce_at = [&](const std::vector<node::OwnerAddress>& owners, std::size_t spread,
                               bool is_own = false) {
    auto& clients = is_own ? added.own : added.clients;
    clients.emplace_back(engine_.loop(), node.owner_connections(), owners,
                         tracker::AnnouncerConfig{.swarm = swarm, .spread = spread},
                         Random(random_seed()), [](const std::vector<tracker::PeerRecord>&) {});
    clients.back().set_on_word([this, &added, is_own](const HostPort&, const auto& record) {
      if (record) on_record(added, *record, !is_own || is_only_owner());
    });
  };
  if (const auto& trackers = engine_.network().config().trackers; !trackers.empty())
    announce_at(node::rank_trackers(swarm, trackers, key), 0);
  if (node.gossip() != nullptr) {
    announce_at({}, gossip::kOwners);
    added.members.emplace(*node.gossip(), swarm, added.clients.back());
  }
  if (node.gossip() != nullptr && file_) {
    const Endpoint& local = node.transport().local();
    const HostPort self{local.address.is_any() ? "127.0.0.1" : local.address.to_string(),
                        local.port};
    announce_at({node::OwnerAddress{self, key}}, 0, /*is_own=*/true);
  }
  added.announce();
}

// This agent is a member, and has never had reason to expect another.
bool Revocations::is_only_owner() const {
  const engine::NetworkConfig& config = engine_.network().config();
  if (!file_ || !config.gossip) return false;

  const bool expects_others =
      !config.trackers.empty() || !config.gossip->join.empty() || !config.gossip->known.empty();
  return !expects_others && engine_.network().node().gossip()->is_alone();
}

// An empty record says that the owner has none that is newer than the announced one.
void Revocations::on_record(Followed& followed, const Bytes& record, bool is_evidence) {
  const std::set<GrantId> before = followed.list.ids();
  const bool has_all =
      record.empty() ? followed.is_read : followed.list.merge(record, engine::wall_clock_seconds());
  followed.is_acknowledged |= is_evidence && has_all;
  followed.is_read |= is_evidence;
  followed.announce();
  for (const GrantId& id : followed.list.ids())
    if (file_ && !before.contains(id)) net::log_info("the cluster has revoked grant " + id.hex());
  if (followed.list.ids() != before) save(nullptr);
  timer_.arm(net::Loop::now());
}

bool Revocations::is_current() const {
  return net::Loop::now() >= current_at_ ||
         std::ranges::all_of(followed_, [](const Followed& each) {
           return each.is_read ||
                  std::ranges::all_of(each.clients, &node::AnnounceClient::all_failed);
         });
}

// Each owner has sent its list or has failed. One alone may have lost its state.
bool Revocations::have_all_responded() const {
  // A partial member table would give the wrong owners.
  if (node::GossipService* const gossip = engine_.network().node().gossip();
      gossip != nullptr && !file_ &&
      (!gossip->membership().in_step() || gossip->membership().asks_owners()))
    return false;
  for (const Followed& each : followed_)
    for (const node::AnnounceClient& client : each.clients)
      for (const auto& owner : client.standings())
        if (!owner.failed && !client.is_announced_at(owner.where)) return false;
  return true;
}

Error Revocations::owners_error() const {
  std::set<std::string> failures;
  bool all_refused = true;
  for (const Followed& each : followed_)
    for (const node::AnnounceClient& client : each.clients) {
      for (const std::string& failure : client.failures(/*needs_peers=*/false))
        if (!failure.empty()) failures.insert(failure);
      for (const auto& owner : client.standings()) all_refused &= owner.refused && !owner.answered;
    }
  return {all_refused && !failures.empty() ? ErrorCode::kRefused : ErrorCode::kUnreachable,
          "no tracker or member is available for the list of revoked grants: " +
              (failures.empty() ? "no response" : absl::StrJoin(failures, "; "))};
}

// Clients of the grant port see these messages, so they name no path.
Status Revocations::check_stored() const {
  if (file_ && !file_->readable())
    return unreachable_error(
        file_->problem().cause,
        "the agent refuses grants while it cannot read its list of revoked grants; see its log");
  if (is_incomplete_)
    return unreachable_error(
        "the agent refuses grants until its corrupt list of revoked grants is restored; "
        "see its log");
  return {};
}

Status Revocations::check_not_revoked(const GrantId& id) const {
  if (std::ranges::any_of(followed_,
                          [&](const Followed& each) { return each.list.ids().contains(id); }))
    return revoked_grant(id);
  return check_stored();
}

Status Revocations::check(const GrantId& id) const {
  if (id.has_expired(engine::wall_clock_seconds()))
    return refused_error("grant ", id.hex(), " has expired; create another with `p2p grant --for`");
  return check_not_revoked(id);
}

std::set<GrantId> Revocations::ids() const {
  std::set<GrantId> all;
  for (const Followed& each : followed_) all.insert(each.list.ids().begin(), each.list.ids().end());
  return all;
}

void Revocations::refresh(engine::OnDone done) {
  pending_.push_back({std::nullopt, std::move(done)});
  timer_.arm(net::Loop::now());
}

void Revocations::check_renewal(const GrantId& id, engine::OnDone done) {
  if (const Status known = check_not_revoked(id); !known) return done(known);
  refresh([this, id, done = std::move(done)](const Status& read) {
    if (const Status known = check_not_revoked(id); !known) return done(known);
    if (!read) return done(read.error().prefixed("cannot tell whether this grant is revoked: "));
    for (const Followed& each : followed_)
      if (each.number == RevocationList::number_for(id) &&
          each.list.may_have_dropped(id, engine::wall_clock_seconds()))
        return done(refused_error("grant ", id.hex(),
                                  " expired too long ago to tell whether it was revoked; pass "
                                  "its content's link or name instead"));
    done({});
  });
}

void Revocations::revoke(const GrantId& id, engine::OnDone done) {
  pending_.push_back({id, std::move(done)});
  timer_.arm(net::Loop::now());
}

// Returns whether it has ended.
bool Revocations::advance_refresh(const Pending& pending) {
  const bool is_connected = std::ranges::all_of(followed_, [this](const Followed& each) {
    return each.clients.empty() || each.is_connected() || (each.is_read && is_only_owner());
  });
  if (net::Loop::now() < pending.deadline && !(is_connected && have_all_responded())) return false;
  pending.done(is_connected ? check_stored() : owners_error());
  return true;
}

// Returns whether it has ended. An id does not tell its key, so it goes into the list of each.
bool Revocations::advance_revocation(Pending& pending) {
  // A command gets no second chance to merge the list of a slower owner.
  const auto awaits_lists = [this] { return !is_current() || (!file_ && !have_all_responded()); };
  if (!pending.is_added && net::Loop::now() < pending.deadline && awaits_lists()) return false;

  const bool is_new = !std::exchange(pending.is_added, true);
  if (is_new) pending.deadline = net::Loop::now() + kRevocationTimeout;
  bool is_shared = true;
  for (Followed& each : followed_) {
    if (each.number != RevocationList::number_for(pending.id.value())) continue;
    if (is_new && !each.list.has_space_for(*pending.id, engine::wall_clock_seconds())) {
      pending.done(
          limit_error("too many grants are revoked and have not expired; rotate the cluster "
                      "key, which ends all grants"));
      return true;
    }
    if (is_new && !each.list.ids().contains(*pending.id)) {
      each.list.add({*pending.id}, engine::wall_clock_seconds());
      each.is_acknowledged = false;
      each.announce();
    }
    is_shared &= each.is_acknowledged || each.clients.empty();
  }
  if (!is_shared && net::Loop::now() < pending.deadline) return false;
  Status outcome;
  if (!is_shared)
    outcome = file_ ? unreachable_error(Cause::kTimeout,
                                        "the grant is revoked on this host, but no tracker or "
                                        "member has confirmed that; the agent keeps trying")
                    : owners_error().prefixed("the grant is not revoked: ");
  save([outcome, done = pending.done](const Status& saved) {
    done(saved ? outcome : saved.error().prefixed("the agent cannot save the revocation: "));
  });
  return true;
}

// The owners restore the list, or the operator accepts it by removing the corrupt file.
void Revocations::check_restored() {
  const std::filesystem::path aside = file_->path().parent_path() / kCorruptRevokedFile;
  const bool is_restored = !followed_.empty() && have_all_responded() &&
                           std::ranges::all_of(followed_, &Followed::is_read);
  if (const auto exists = path_exists(aside);
      !is_restored && (!is_set_aside_ || !exists || *exists))
    return;
  is_incomplete_ = false;
  net::log_info("the list of revoked grants is restored; accepting grants again");
  save(nullptr);
}

void Revocations::save(engine::OnDone done) {
  if (!file_) return done ? done({}) : void();
  for (const Followed& each : followed_) saved_[each.list.swarm()] = each.list.ids();
  is_unsaved_ = false;
  // If the corrupt file could not be set aside, it is the only sign that ids are missing.
  const auto outcome =
      std::make_shared<Status>(is_incomplete_ && !is_set_aside_ ? file_->problem() : Status());
  const std::string text = encode_revoked(saved_);
  // The cache would log each failed attempt, so the outcome bypasses it.
  engine_.cache().change(
      [write = file_->writer(Bytes(text.begin(), text.end())), is_whole = !is_incomplete_,
       outcome](const engine::Catalog& catalog) {
        if (*outcome) *outcome = write();
        if (std::error_code ignored; *outcome && is_whole)
          std::filesystem::remove(catalog.folder() / kCorruptRevokedFile, ignored);
        return Status();
      },
      lifetime_.guard([this, outcome, done = std::move(done)](const Status&) {
        const Time now = net::Loop::now();
        *outcome ? saving_.on_success(now) : saving_.on_failure(outcome->error().message, now);
        is_unsaved_ |= !*outcome;
        if (done) done(*outcome);
      }));
}

void Revocations::tick() {
  if (engine_.stopping()) {
    for (Followed& each : followed_) {
      for (node::AnnounceClient& client : each.clients) client.stop();
      for (node::AnnounceClient& client : each.own) client.stop();
    }
    return;
  }
  timer_.arm(net::Loop::now() + (pending_.empty() ? kRevocationTick : kRevocationPoll));
  follow_keys();
  for (Followed& each : followed_)
    if (each.members) each.members->rank(each.key);
  if (is_incomplete_) check_restored();
  if (is_unsaved_ && file_->readable()) save(nullptr);
  if (is_current()) current_at_ = net::Loop::now();
  // An agent may be about to read a new key, but a command is not.
  if (!file_ && owners_error().code == ErrorCode::kRefused)
    for (Pending& each : pending_) each.deadline = net::Loop::now();
  pending_.remove_if(
      [this](Pending& each) { return each.id ? advance_revocation(each) : advance_refresh(each); });
}

}  // namespace p2p::agent
