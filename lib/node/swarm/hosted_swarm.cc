#include "node/swarm/hosted_swarm.h"

#include <algorithm>

#include "gossip/ownership.h"
#include "node/node.h"

namespace p2p::node {
namespace {

constexpr Duration kMaxSpan = 3 * tracker::kReportInterval;
// Beyond this many connections to owners, complete contents leave their seeders.
constexpr std::size_t kMaxIdleOwners = 64;

std::uint64_t rate(std::uint64_t bytes, Duration span) {
  return std::min(static_cast<std::uint64_t>(static_cast<double>(bytes) / to_seconds(span)),
                  tracker::kMaxReportedRate);
}

bool has_tracker_outage(const OwnerConnections& owners) {
  return std::ranges::any_of(owners.tracker_checks(),
                             [](const auto& each) { return each.second && !each.second->empty(); });
}

bool can_name_no_peer(const AnnounceClient& announcer) {
  return announcer.knows_nobody() || announcer.all_failed();
}

}  // namespace

HostedSwarm::HostedSwarm(net::Loop& loop, net::Transport& transport, OwnerConnections& owners,
                         SessionScheduler& scheduler, SessionConfig config,
                         SessionHandlers handlers, Random random)
    : loop_(loop),
      transport_(transport),
      owners_(owners),
      random_(random),
      session_(loop, transport, scheduler, std::move(config), std::move(handlers),
               random.fork("session")) {}

void HostedSwarm::announce(const LinkOwners& owners, GossipService* gossip) {
  announced_at_ = owners;
  gossip_ = gossip;
  for (const Secret& psk : session_.psks()) add_listing(psk);
}

void HostedSwarm::seek_peers(std::size_t count) {
  sought_peers_ = count;
  if (count == 0) return;
  refresh(nullptr);
  for (AnnounceClient& announcer : announcers_) announcer.announce_now();
}

bool HostedSwarm::has_responses() const {
  return std::ranges::all_of(announcers_, &AnnounceClient::has_response);
}

void HostedSwarm::on_keys_changed() {
  own_entry_.reset();
  if (!announced_at_) return;
  std::vector<Secret> unlisted = session_.psks();
  for (auto listing = listings_.begin(); listing != listings_.end();) {
    if (std::erase(unlisted, listing->psk) > 0) {
      for (AnnounceClient* const client : listing->trackers) client->set_psk(owner_psk(*listing));
      ++listing;
      continue;
    }
    for (AnnounceClient* const client : listing->clients) {
      client->stop();
      announcers_.remove_if([client](const AnnounceClient& each) { return &each == client; });
    }
    listing = listings_.erase(listing);
  }
  rank_members();
  for (const Secret& psk : unlisted) add_listing(psk);
}

// Each cluster key has its own connection to a tracker or member. So removing one key does not
// interrupt the announces under another, and the limit of swarms on a connection is not halved.
Secret HostedSwarm::owner_psk(const Listing& listing) const {
  const net::ClusterKeys& keys = transport_.cluster_keys();
  if (keys.is_current(listing.psk)) return listing.psk;
  return keys.equivalents(announced_at_->tracker_psk).front();
}

void HostedSwarm::add_listing(const Secret& psk) {
  const LinkOwners& owners = *announced_at_;
  Listing& listing = listings_.emplace_back(Listing{psk, {}, {}, {}});
  const SwarmId id = session_.id_under(psk);
  for (const std::vector<HostPort>& trackers :
       {owners.trackers, new_trackers(owners.trackers, owners.more_trackers)})
    if (!trackers.empty())
      listing.trackers.push_back(
          &add_client(listing, rank_trackers(id, trackers, owner_psk(listing)), kTrackerSpread));
  update_seeders(listing);
  if (gossip_ == nullptr) return;
  listing.members.emplace(*gossip_, id, add_client(listing, {}, gossip::kOwners));
  listing.members->rank(owner_psk(listing));
}

// Under a link's own secret, each content needs a connection of its own to each seeder. That is
// saved where it costs most, if a tracker or a member lists the content too.
void HostedSwarm::update_seeders(Listing& listing) {
  if (!announced_at_ || announced_at_->seeders.empty()) return;
  const bool is_done = session_.core().running() && session_.core().swarm().is_done();
  const bool is_costly = session_.core().is_ramping() ||
                         (is_done && owners_.size() > kMaxIdleOwners / (listing.seeders ? 1 : 2));
  const bool is_wanted = !is_costly || (listing.trackers.empty() && gossip_ == nullptr) ||
                         transport_.cluster_keys().is_current(listing.psk);
  if (is_wanted == (listing.seeders != nullptr)) return;
  if (AnnounceClient* const client = std::exchange(listing.seeders, nullptr)) {
    client->stop();
    std::erase(listing.clients, client);
    announcers_.remove_if([client](const AnnounceClient& each) { return &each == client; });
    return;
  }
  std::vector<OwnerAddress> seeders;
  for (const HostPort& seeder : announced_at_->seeders) seeders.push_back({seeder, listing.psk});
  listing.seeders = &add_client(listing, seeders, 0);
}

AnnounceClient& HostedSwarm::add_client(Listing& listing, const std::vector<OwnerAddress>& ranked,
                                        std::size_t spread) {
  tracker::AnnouncerConfig config{.swarm = session_.id_under(listing.psk),
                                  .spread = spread,
                                  .listen_port = session_.config().listen_port,
                                  .zone = session_.config().zone,
                                  .advertised = session_.config().advertised};
  AnnounceClient& added = announcers_.emplace_back(
      loop_, owners_, ranked, std::move(config),
      random_.fork("announcer " + std::to_string(announcers_.size())),
      [this](const std::vector<tracker::PeerRecord>& found) { peer_handler_->add_found(found); });
  added.set_on_report([this](bool trusted) { return report(trusted); });
  // A download waits for a tracker that has only just failed, since it may be restarting. But an
  // outage must not delay each further download that has an origin.
  const bool skips_failed =
      session_.config().may_read_origin.value_or(false) && has_tracker_outage(owners_);
  added.set_on_news([this, skips_failed] {
    if (skips_failed && std::ranges::all_of(announcers_, can_name_no_peer))
      session_.on_alone();
    else
      tell_whether_alone();
    peer_handler_->on_announced();
  });
  listing.clients.push_back(&added);
  return added;
}

PayloadBytes HostedSwarm::payload() const {
  return {session_.core().received_bytes(), session_.core().stats().sent_bytes};
}

tracker::Report HostedSwarm::report(bool with_name) {
  const net::ContentIo* content = session_.content();
  if (!session_.core().running() || content == nullptr) return {};
  const peer::Swarm& swarm = session_.core().swarm();
  tracker::Report report =
      report_.make(swarm.have(), content->layout.total_bytes, session_.core().received_bytes(),
                   swarm.stats().sent_bytes, net::Loop::now());
  const std::string& name =
      session_.core().is_blob() ? session_.config().shown_name : content->manifest->name;
  if (with_name && name.size() <= tracker::kMaxReportNameBytes) report.name = name;
  if (with_name) report.added = session_.config().added;
  return report;
}

void HostedSwarm::rank_members() {
  if (!announced_at_) return;
  for (Listing& listing : listings_)
    if (listing.members) listing.members->rank(owner_psk(listing));
}

void HostedSwarm::refresh(OwnerService* own_table) {
  for (Listing& listing : listings_) update_seeders(listing);
  const peer::Standing standing = session_.core().standing();
  for (AnnounceClient& announcer : announcers_) {
    announcer.set_reachable(standing.is_reachable);
    if (sought_peers_ > 0) {
      announcer.set_progress(0, false);
      announcer.set_wanted(sought_peers_, true);
      continue;
    }
    if (session_.core().running()) announcer.set_progress(standing.permille, standing.is_complete);
    announcer.set_wanted(standing.wanted_peers, standing.is_starving);
  }
  if (own_table) tell_own_table(*own_table, standing);
}

void HostedSwarm::expire_fetchers(const OwnerService* own_table) {
  FetcherList* const fetchers = session_.fetchers();
  if (fetchers == nullptr) return;
  const auto is_announced = [&](const PeerId& peer) {
    return own_table != nullptr && std::ranges::any_of(session_.psks(), [&](const Secret& psk) {
             return own_table->owner().table().find(session_.id_under(psk), peer).has_value();
           });
  };
  fetchers->expire(is_announced, net::Loop::now());
}

bool HostedSwarm::has_pending_result() const {
  return std::ranges::any_of(announcers_, &AnnounceClient::has_pending_result);
}

void HostedSwarm::tell_own_table(OwnerService& table, const peer::Standing& standing) {
  const bool complete = standing.is_complete;
  // In steps of a percent, as owners tell it.
  const std::uint16_t have = standing.permille;
  if (own_entry_ == std::pair(complete, have / 10)) return;
  own_entry_ = {complete, have / 10};
  if (own_endpoints_.empty()) own_endpoints_ = session_.config().advertised;
  if (own_endpoints_.empty()) own_endpoints_ = reachable_endpoints(transport_.local());
  for (const Secret& psk : session_.psks())
    table.set_self(session_.id_under(psk), own_endpoints_, complete, session_.config().zone, have);
}

void HostedSwarm::tell_whether_alone() {
  if (!session_.core().is_blob()) return;
  for (const AnnounceClient& announcer : announcers_)
    if (!announcer.knows_nobody()) return;
  session_.on_alone();
}

void HostedSwarm::stop() {
  stop_announcing();
  peer_handler_->stop();
}

void HostedSwarm::stop_announcing() {
  announced_at_.reset();
  for (AnnounceClient& announcer : announcers_) announcer.stop();
}

Bytes columns_of(const Bitfield& have) {
  const std::uint64_t chunks = have.size();
  const std::uint64_t columns = tracker::column_count(have.size());
  if (have.all()) return Bytes(columns, tracker::kFullColumn);
  Bytes shares;
  ChunkIndex next = have.next_set(0);
  for (std::uint64_t column = 0; column < columns; ++column) {
    const std::uint64_t first = column * chunks / columns, end = (column + 1) * chunks / columns;
    std::uint64_t held = 0;
    for (; next < end; next = have.next_set(next + 1)) ++held;
    shares.push_back(static_cast<std::uint8_t>(held * tracker::kFullColumn / (end - first)));
  }
  return shares;
}

tracker::Report SwarmReport::make(const Bitfield& have, std::uint64_t total_bytes,
                                  std::uint64_t received, std::uint64_t sent, Time now) {
  const bool fresh = at_ != Time::min() && now - at_ <= kMaxSpan;
  if (fresh && now - at_ >= tracker::kMinReportGap) {
    down_rate_ = rate(received - received_, now - at_);
    up_rate_ = rate(sent - sent_, now - at_);
  } else if (!fresh) {
    down_rate_ = up_rate_ = 0;
  }
  if (!fresh || now - at_ >= tracker::kMinReportGap) at_ = now, received_ = received, sent_ = sent;
  return {.bytes = std::min(total_bytes, tracker::kMaxReportedBytes),
          .chunks = have.size(),
          .have_chunks = have.count(),
          .down_rate = down_rate_,
          .up_rate = up_rate_,
          .columns = columns_of(have)};
}

}  // namespace p2p::node
