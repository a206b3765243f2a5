#include "tools/lab/sim/follow_world.h"

#include <algorithm>
#include <utility>

#include "absl/strings/str_cat.h"
#include "gossip/ownership.h"

namespace p2p::sim {
namespace {

// TCP and the handshake.
constexpr int kConnectLatencies = 4;
// TCP and IP headers, the frame's and the seal.
constexpr std::size_t kMessageOverhead = 80;
// What Linux waits at least for an acknowledgement; twice as long the next time.
constexpr Duration kFirstResend = std::chrono::milliseconds(200);
// The hosts are there within a minute.
constexpr Duration kArrival = std::chrono::minutes(1);

double seconds_since_1970(Time now) { return 1.7e9 + to_seconds(now.time_since_epoch()); }

}  // namespace

FollowWorld::FollowWorld(const FollowConfig& config,
                         std::function<bool(std::size_t, const Release&)> runs)
    : config_(config),
      runs_(std::move(runs)),
      random_(config.seed),
      publisher_(Signer::from_seed(draw_secret())),
      secret_(draw_secret()) {
  connections_.push_back({});  // 0 is none
  for (std::size_t i = 0; i < config_.owners; ++i)
    owners_.push_back({std::make_unique<tracker::Owner>(
        tracker::OwnerConfig{}, random_.fork(absl::StrCat("owner ", i)), now_)});
  hosts_.reserve(config_.hosts + 1);
  for (std::size_t i = 0; i < config_.hosts; ++i) {
    run_for(kArrival / static_cast<Duration::rep>(config_.hosts));
    add_host(config_.spread, true);
  }
  add_host(0, false);
  run_for(kArrival);
}

Secret FollowWorld::draw_secret() {
  Bytes bytes(Secret::kSize);
  for (std::uint8_t& byte : bytes) byte = static_cast<std::uint8_t>(random_.below(256));
  return *Secret::from_bytes(bytes);
}

void FollowWorld::add_host(std::size_t spread, bool follows) {
  const std::size_t number = hosts_.size();
  Host& host = hosts_.emplace_back(Host{.signer = Signer::from_seed(draw_secret())});
  host.connections.resize(config_.owners);
  host.told.resize(config_.owners);
  tracker::AnnouncerConfig config;
  config.swarm = name_.swarm();
  config.spread = spread;
  const std::uint64_t order_seed = config_.at_random && follows ? random_.next() : 0;
  for (const std::size_t owner : gossip::order_by_lot(config_.owners, order_seed))
    config.owners.push_back(static_cast<tracker::OwnerNumber>(owner));
  host.announcer = std::make_unique<tracker::Announcer>(
      config, random_.fork(absl::StrCat("host ", number)), now_);
  host.announcer->set_word({}, now_);
  if (follows) host.core.emplace(RolloutConfig{{host.signer.id(), 1}}, HostMemory(), std::nullopt);
  drain_host(number);
}

// ---- time ----

void FollowWorld::at(Time when, std::function<void()> what) {
  events_.push({when, ++orders_, std::move(what)});
}

void FollowWorld::run_for(Duration duration) {
  const Time end = now_ + duration;
  while (!events_.empty() && events_.top().at <= end) {
    const Event next = events_.top();
    events_.pop();
    now_ = std::max(now_, next.at);
    next.what();
  }
  now_ = end;
}

Duration FollowWorld::travel() {
  Duration takes = config_.latency;
  for (Duration resend = kFirstResend; random_.chance(config_.loss); resend *= 2) takes += resend;
  return takes;
}

// ---- the publisher ----

std::uint64_t FollowWorld::publish(std::optional<CanaryStage> canary) {
  Release release;
  release.time = static_cast<std::int64_t>(seconds_since_1970(now_));
  for (std::uint8_t& byte : release.content.bytes)
    byte = static_cast<std::uint8_t>(random_.below(256));
  release.canary = std::move(canary);
  release.hosts = static_cast<std::uint32_t>(config_.hosts);
  if (release.canary) {
    std::vector<HostReport> live;
    for (const Host& host : hosts_)
      if (host.core) live.push_back({{host.signer.id(), 1}});
    release.canary->draw(live, {});
  }
  releases_.confirmed_ms = release.time * 1000;
  releases_.add(release);
  said_ = now_;
  say(hosts_.back(),
      SignedRecord::sign(Appointment::make(publisher_, publisher_.id(), 1), publisher_, name_,
                         releases_.newest()->number, secret_, releases_.encode()));
  drain_host(hosts_.size() - 1);
  return releases_.newest()->number;
}

void FollowWorld::say(Host& host, SignedRecord signed_record) {
  host.signed_record = std::move(signed_record);
  host.heard = now_;
  host.announcer->set_word(host.signed_record->encode(), now_);
}

std::vector<Duration> FollowWorld::heard_after() const {
  std::vector<Duration> after;
  for (const Host& host : hosts_)
    if (host.core && host.signed_record && host.signed_record->number == releases_.newest()->number)
      after.push_back(host.heard - said_);
  std::ranges::sort(after);
  return after;
}

std::size_t FollowWorld::switched_to(std::uint64_t release) const {
  return static_cast<std::size_t>(std::ranges::count_if(hosts_, [&](const Host& host) {
    return std::ranges::find(host.switched, release) != host.switched.end();
  }));
}

std::size_t FollowWorld::canaries() const {
  const Release& last = *releases_.newest();
  return static_cast<std::size_t>(std::ranges::count_if(hosts_, [&](const Host& host) {
    return host.core && last.canary &&
           last.canary->includes({host.signer.id(), 1}, last.content, "");
  }));
}

// ---- between hosts and owners ----

void FollowWorld::connect(std::size_t host, std::size_t owner) {
  at(now_ + kConnectLatencies * config_.latency, [this, host, owner] {
    if (owners_[owner].connections >= config_.places) {
      hosts_[host].announcer->on_owner_disconnected(static_cast<tracker::OwnerNumber>(owner), now_);
      return drain_host(host);
    }
    ++owners_[owner].connections;
    const tracker::ConnectionId id = connections_.size();
    connections_.push_back({host, owner});
    hosts_[host].connections[owner] = id;
    PeerId peer;
    put_u64(peer.bytes.data(), host + 1);
    owners_[owner].core->on_connected(
        id, peer,
        *IpAddress::parse(absl::StrCat("10.", host >> 16, ".", (host >> 8) & 255, ".", host & 255)),
        now_);
    hosts_[host].announcer->on_owner_connected(static_cast<tracker::OwnerNumber>(owner), now_);
    drain_host(host);
  });
}

void FollowWorld::disconnect(std::size_t host, std::size_t owner) {
  const tracker::ConnectionId id = std::exchange(hosts_[host].connections[owner], 0);
  if (id == 0) return;
  --owners_[owner].connections;
  at(now_ + travel(), [this, id, owner] {
    owners_[owner].core->on_disconnected(id, now_);
    drain_owner(owner);
  });
}

void FollowWorld::to_owner(std::size_t host, std::size_t owner, const tracker::Message& message) {
  const tracker::ConnectionId id = hosts_[host].connections[owner];
  if (id == 0) return;
  at(now_ + travel(), [this, id, owner, message] {
    OwnerNode& node = owners_[owner];
    node.free_at = std::max(node.free_at, now_) + config_.work;
    at(node.free_at, [this, id, owner, message] {
      owners_[owner].core->on_message(id, message, now_);
      drain_owner(owner);
    });
  });
}

void FollowWorld::to_host(tracker::ConnectionId id, std::size_t owner,
                          const tracker::Message& message) {
  OwnerNode& node = owners_[owner];
  node.free_at = std::max(node.free_at, now_) + config_.work;
  const auto bytes = static_cast<double>(encode(message).size() + kMessageOverhead);
  node.link_free_at =
      std::max(node.link_free_at, node.free_at) + from_seconds(bytes / config_.bytes_per_second);
  at(node.link_free_at + travel(), [this, id, owner, message] {
    const std::size_t host = connections_[id].host;
    if (hosts_[host].connections[owner] != id) return;
    if (const auto* reports = std::get_if<tracker::Reports>(&message))
      hear(host, *reports, owner);
    else
      hosts_[host].announcer->on_message(static_cast<tracker::OwnerNumber>(owner), message, now_);
    drain_host(host);
  });
}

void FollowWorld::hear(std::size_t number, const tracker::Reports& reports, std::size_t owner) {
  Host& host = hosts_[number];
  for (const tracker::Reports::Entry& entry : reports.reports) {
    const auto [opened, is_new] = opened_reports_.try_emplace(std::string(text_of(entry.sealed)));
    if (is_new) opened->second = HostReport::open(entry.sealed, secret_);
    if (opened->second) host.core->on_report(*opened->second, now_, entry.lease);
  }
  host.told[owner] += reports.reports.size();
  if (reports.reports.size() == tracker::kReportsInMessage && host.told[owner] < kMaxJudgedHosts)
    to_owner(number, owner,
             tracker::ReportsRequest{name_.swarm(), reports.reports.back().follower,
                                     host.scope == FleetView::Scope::kCanaries});
  else
    host.core->on_reports_end(
        {.status = {.followers = static_cast<std::uint32_t>(hosts_.size() - 1),
                    .is_settled = true}},
        now_);
}

void FollowWorld::drain_owner(std::size_t number) {
  OwnerNode& node = owners_[number];
  while (const auto action = node.core->poll_action())
    if (const auto* send = std::get_if<tracker::SendMessage>(&*action))
      to_host(send->connection, number, send->message);
  const Time next = node.core->next_timeout();
  if (next >= node.wake || next == kNever) return;
  node.wake = next;
  at(next, [this, number] {
    owners_[number].wake = kNever;
    owners_[number].core->on_timeout(now_);
    drain_owner(number);
  });
}

// ---- a host ----

void FollowWorld::drain_host(std::size_t number) {
  Host& host = hosts_[number];
  while (const auto action = host.announcer->poll_action()) {
    if (const auto* up = std::get_if<tracker::ConnectOwner>(&*action)) {
      connect(number, up->owner);
    } else if (const auto* down = std::get_if<tracker::DisconnectOwner>(&*action)) {
      disconnect(number, down->owner);
    } else if (const auto* left = std::get_if<tracker::LeaveOwner>(&*action)) {
      disconnect(number, left->owner);
    } else if (const auto* send = std::get_if<tracker::SendToOwner>(&*action)) {
      to_owner(number, send->owner, send->message);
    } else if (const auto* heard = std::get_if<tracker::HeardWord>(&*action)) {
      if (!heard->word || heard->word->empty()) continue;
      auto signed_record = SignedRecord::decode(*heard->word);
      if (!signed_record || !signed_record->is_genuine() ||
          (host.signed_record && signed_record->rank() <= host.signed_record->rank()))
        continue;
      const auto releases = ReleaseList::of(*signed_record, secret_);
      say(host, *std::move(signed_record));
      if (host.core && releases)
        host.core->on_releases(host.signed_record->rank(), *releases, now_);
    }
  }
  if (host.core)
    while (const auto action = host.core->poll_action()) act(number, *action);
  const Time next =
      std::min(host.announcer->next_timeout(), host.core ? host.core->next_timeout() : kNever);
  if (next >= host.wake || next == kNever) return;
  host.wake = next;
  at(next, [this, number] {
    Host& woken = hosts_[number];
    woken.wake = kNever;
    woken.announcer->on_timeout(now_);
    if (woken.core) woken.core->on_timeout(now_);
    drain_host(number);
  });
}

void FollowWorld::act(std::size_t number, const RolloutAction& action) {
  Host& host = hosts_[number];
  if (const auto* bring = std::get_if<InstallRelease>(&action)) {
    host.staged = bring->release;
    at(now_ + config_.fetch, [this, number, turn = ++host.brings] {
      if (hosts_[number].brings != turn) return;
      hosts_[number].core->on_staged(now_);
      drain_host(number);
    });
  } else if (std::holds_alternative<SwitchRelease>(action)) {
    host.switched.push_back(host.staged.number);
    host.core->on_installed(
        runs_(number, host.staged) ? std::nullopt : std::optional(Failure{"it does not run"}), true,
        now_);
  } else if (const auto* poll = std::get_if<PollReports>(&action)) {
    host.scope = poll->scope;
    host.told.assign(owners_.size(), 0);
    const PeerId after =
        host.scope == FleetView::Scope::kStatus ? tracker::uptime_cursor() : PeerId();
    for (std::size_t owner = 0; owner < owners_.size(); ++owner)
      to_owner(
          number, owner,
          tracker::ReportsRequest{name_.swarm(), after, host.scope == FleetView::Scope::kCanaries});
  } else if (const auto* sent = std::get_if<SendReport>(&action)) {
    HostReport report = sent->report;
    report.name = absl::StrCat("host-", number);
    if (config_.at_random)
      host.announcer->set_spread(sent->to_all_owners ? 0 : config_.spread, now_);
    host.announcer->set_report({sent->is_polled, report.seal(host.signer, secret_), {}}, now_);
    // What that makes the announcer do.
    at(now_, [this, number] { drain_host(number); });
  }
}

}  // namespace p2p::sim
