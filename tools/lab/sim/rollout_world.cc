#include "tools/lab/sim/rollout_world.h"

#include <algorithm>
#include <array>
#include <deque>
#include <functional>
#include <memory>
#include <utility>

#include "absl/strings/str_cat.h"
#include "release/earlier_versions.h"

namespace p2p::sim {
namespace {

using namespace std::chrono_literals;

constexpr std::size_t kMaxOwners = 2;
constexpr std::int64_t kStartUnixMs = 1'700'000'000'000;
constexpr Duration kSettleLimit = 20min;

// An owner closes the connection of a host that has lost power after this time.
constexpr Duration kHalfOpenTime = 150s;

PeerId peer_of(std::size_t client) {
  PeerId id;
  put_u64(id.bytes.data(), client);
  return id;
}

std::uint64_t model_content(const ContentId& id) { return get_u64(id.bytes.data()); }

class RolloutWorld final : public ScriptedFleet {
 public:
  RolloutWorld(std::uint64_t seed, RolloutCounts& counts, std::ostream* trace)
      : random_(seed), counts_(counts), trace_(trace), owners_(1 + random_.below(kMaxOwners)) {}
  RolloutWorld(std::uint64_t seed, std::size_t owners, std::ostream* trace)
      : RolloutWorld(seed, own_counts_, trace) {
    owners_.resize(owners);
    is_scripted_ = true;
    has_faults_ = false;
    checker_.suspend();
  }

  void run();

  Time now() const override { return now_; }
  void add_host(bool rolls_back) override { add_host(rolls_back, false); }
  void add_broken_host() override { add_host(false, true); }
  void add_slow_host(bool rolls_back, Duration boot_time) override {
    add_host(rolls_back);
    hosts_.back().boots_until = now_ + boot_time;
  }
  void fail_checks(double share) override { failing_share_ = share; }
  void add_before(Duration longest) override { longest_before_ = longest; }
  void fail_next_command(std::size_t host) override { hosts_[host].fails_next_command = true; }
  void stop_host(std::size_t host, bool is_orderly, std::optional<Duration> restart_after) override;
  void stop_owner(std::size_t owner, bool loses_disk, Duration down_for) override;
  void fail_dependency(Duration duration) override {
    note("a dependency fails for ", to_seconds(duration), " s");
    if (dependency_outage_until_ < now_) dependency_outage_since_ = now_;
    dependency_outage_until_ = std::max(dependency_outage_until_, now_ + duration);
  }
  void fail_fetches(Duration duration) override {
    note("no release can be fetched");
    data_outage_until_ = now_ + duration;
  }
  void order(const ListChange& change, bool signs) override {
    start_command(change);
    commands_.back().waits = true;
    commands_.back().signs = signs;
  }
  RolloutProgress::Outcome outcome() const override {
    const Command& last = commands_.back();
    return clients_[last.client].is_alive ? RolloutProgress::Outcome::kRunning : last.outcome;
  }
  ReleaseList history() const override;
  const std::vector<HostFacts>& hosts() const override { return facts_; }
  bool had_blind_outage() const override { return had_blind_outage_; }
  bool had_ambiguous_outage() const override { return had_ambiguous_outage_; }

 private:
  struct Record {
    RecordRank number;
    std::uint64_t bytes = 0;  // stands for the sealed text, which breaks ties
    ReleaseList list;
  };
  using RecordPtr = std::shared_ptr<const Record>;
  using ReportPtr = std::shared_ptr<const SendReport>;
  using OnReport = std::function<void(const HostReport&, const ReportLease&)>;

  // One run of a follower or of a command.
  struct Client {
    bool is_alive = true, is_cut_off = false;
    std::optional<std::size_t> host;
    Duration latency{};
    std::array<std::uint64_t, kMaxOwners> connections{};  // 0: none
    std::array<Duration, kMaxOwners> retry{tracker::kFirstRetry, tracker::kFirstRetry};
    RecordPtr known;
    ReportPtr report;
    std::function<void(const RecordPtr&)> on_record;
    Time wake = kNever;
    std::uint64_t polls = 0;
  };
  struct StoredReport {
    ReportPtr report;
    Time changed;
    bool is_polled = false;
  };
  struct Owner {
    Time up_since = Time() - 1h;  // kNever: down
    RecordPtr record;
    ReportPtr outcome = nullptr;
    std::map<std::size_t, StoredReport> reports = {};  // by client
    tracker::RolloutBoard board = {};
  };
  struct Host {
    std::size_t client = 0;
    std::optional<HostRollout> core;
    RecordPtr record;  // on disk
    std::optional<Duration> check_interval;
    std::size_t keep = 3;
    std::vector<ContentId> retained;
    bool is_command_pending = false;
    std::uint64_t turn = 0;  // of the installation or check that counts
    Time switched_at{};
    Time partition_until = Time::min();
    Release staged;
    Time boots_until = Time::min();
    bool passes_next_check = false, fails_next_command = false;
    bool has_passed_check = false;   // on its current release
    bool has_left_fallback = false;  // by its last switch
    int flaps = 0, checks_to_pass = 0;
  };
  struct Command {
    std::size_t client = 0;
    CommandFacts facts;
    bool waits = false, is_blind = false;  // it cannot reach the last of two owners
    std::optional<Publication> core;
    std::optional<RolloutObserver> observer;
    int writes = 0;
    std::size_t machine = 0;
    std::uint64_t serial = 1;
    bool signs = true;
    RolloutProgress::Outcome outcome = RolloutProgress::Outcome::kSuperseded;  // or an error
  };
  // Of a publisher.
  struct Machine {
    RecordPtr record;
    std::int64_t clock_ahead_ms = 0;
  };
  struct Event {
    Time at;
    std::uint64_t order;
    std::function<void()> what;
    bool operator<(const Event& other) const {
      return at != other.at ? at > other.at : order > other.order;
    }
  };

  // ---- time ----

  template <typename... Parts>
  void note(const Parts&... parts) {
    if (trace_ != nullptr) *trace_ << absl::StrCat(to_seconds(now_ - Time()), " ", parts..., "\n");
  }
  Duration up_to(Duration most) { return from_seconds(to_seconds(most) * random_.unit()); }
  // Short times are as likely as long ones, so that races occur.
  Duration any_time(Duration most) { return up_to(most / (1 << (2 * random_.below(5)))); }
  double seconds() const { return to_seconds(now_ - Time()); }
  std::int64_t unix_ms() const {
    return kStartUnixMs + std::chrono::floor<std::chrono::milliseconds>(now_ - Time()).count();
  }
  void after(Duration delay, std::function<void()> what) override {
    events_.push_back({now_ + delay, ++serial_, std::move(what)});
    std::push_heap(events_.begin(), events_.end());
  }
  void run_for(Duration duration) override {
    const Time end = now_ + duration;
    while (!events_.empty() && events_.front().at <= end) {
      std::pop_heap(events_.begin(), events_.end());
      const Event next = std::move(events_.back());
      events_.pop_back();
      now_ = next.at;
      next.what();
    }
    now_ = end;
  }
  // Calls `on_due` at `when`, unless an earlier call is pending.
  void wake(std::size_t client, Time when, const std::function<void()>& on_due) {
    if (when >= clients_[client].wake) return;
    clients_[client].wake = when;
    after(std::max(when - now_, Duration::zero()), [this, client, when, on_due] {
      if (!clients_[client].is_alive || clients_[client].wake != when) return;
      clients_[client].wake = kNever;
      on_due();
    });
  }

  // ---- owners and connections ----

  std::size_t add_client();
  void send(std::size_t client, std::size_t owner, std::function<void()> on_arrival);
  void connect(std::size_t client, std::size_t owner);
  void reconnect_later(std::size_t client, std::size_t owner);
  void disconnect(std::size_t client, std::size_t owner, bool is_silent = false);
  void store(std::size_t client, std::size_t owner, const ReportPtr& report);
  void announce(std::size_t client);
  void announce(std::size_t client, std::size_t owner, bool is_subscribed);
  void tell(std::size_t client, std::size_t owner);
  void poll(std::size_t client, FleetView::Scope scope, const OnReport& on_report,
            const std::function<void(const std::optional<OwnersPoll>&)>& on_end);
  tracker::Lease lease_of(const Owner& owner, std::size_t client) const {
    return {static_cast<std::uint32_t>((now_ - owner.reports.at(client).changed) / 1ms),
            owner.board.is_connected(peer_of(client))};
  }
  void update_facts();

  // ---- hosts ----

  void add_host(bool rolls_back, bool is_broken);
  void add_any_host(bool is_broken = false) { add_host(random_.chance(0.3), is_broken); }
  void start_from_old_folders();
  void migrate(std::size_t host);
  void take_record(std::size_t host);
  void send_report(std::size_t host, SendReport action);
  void run_command(std::size_t host);
  void set_health(std::size_t host, bool is_healthy);
  void start_host(std::size_t host);
  void drain(std::size_t host);
  void install(std::size_t host, const InstallRelease& action);
  void prepare(std::size_t host);
  void check_installed(std::size_t host, const std::optional<Installation>& told) const;
  void switch_to(std::size_t host, const Release& release);
  void check(std::size_t host);
  bool fails_by_chance(std::size_t host);
  bool flaps(std::size_t host);
  bool fails_by_outage(std::size_t host);
  void note_ambiguity(std::size_t host);
  void end_health(std::size_t host);
  // Runs `what` unless the host has stopped or turned to something else by then.
  void host_after(std::size_t host, Duration delay, const std::function<void()>& what);

  // ---- operators and faults ----

  ListChange draw_change();
  void start_command(ListChange change);
  void begin(Command& command, ListChange change);
  void drain(Command& command);
  void poll_owners(Command& command, FleetView::Scope scope);
  void write(Command& command, const WriteRecord& action);
  void end(Command& command, const Result<Published>& result);
  void observe(Command& command);
  void connect_command(const Command& command);
  void kill(std::size_t client, bool is_silent = false);
  void inject_fault();
  void inject_fleet_event();
  void settle();
  void publish_fix();

  Random random_;
  RolloutCounts own_counts_;
  RolloutCounts& counts_;
  std::ostream* trace_;
  Time now_{};
  std::uint64_t serial_ = 0;
  std::vector<Event> events_;
  std::vector<Owner> owners_;
  std::deque<Client> clients_;
  std::deque<Host> hosts_;
  std::vector<HostFacts> facts_;
  std::deque<Command> commands_;
  RolloutChecker checker_{facts_};
  RolloutModel model_;
  std::array<Machine, 3> machines_;
  std::uint64_t key_serial_ = 1;
  bool had_disk_loss_ = false;
  bool has_old_folders_ = random_.chance(0.15);
  bool signs_old_lists_ = false;
  double waves_share_ = random_.chance(0.5) ? 0.5 : 0;
  std::vector<ContentId> contents_;
  std::uint16_t usual_permille_ = static_cast<std::uint16_t>(100 * (1 + random_.below(5)));
  double bad_share_ = random_.unit(), staged_share_ = 0.4 + 0.6 * random_.unit();
  Time data_outage_until_{}, dependency_outage_since_{}, dependency_outage_until_{};
  std::optional<Duration> longest_before_;  // none: the hosts have no --before
  double failing_share_ = 0;
  std::optional<std::size_t> flapping_host_;
  bool has_faults_ = true, is_scripted_ = false;
  bool had_blind_outage_ = false, had_ambiguous_outage_ = false;
};

// ---- owners and connections ----

std::size_t RolloutWorld::add_client() {
  clients_.emplace_back().latency = 1ms + any_time(100ms);
  return clients_.size() - 1;
}

// In either direction. A connection keeps the order of its messages, and loses them if it breaks.
void RolloutWorld::send(std::size_t client, std::size_t owner, std::function<void()> on_arrival) {
  const std::uint64_t connection = clients_[client].connections[owner];
  if (connection == 0) return;
  after(clients_[client].latency, [this, client, owner, connection, what = std::move(on_arrival)] {
    if (clients_[client].connections[owner] == connection) what();
  });
}

void RolloutWorld::connect(std::size_t client, std::size_t owner) {
  Client& one = clients_[client];
  if (!one.is_alive || one.connections[owner] != 0) return;
  if (one.is_cut_off || owners_[owner].up_since == kNever) return reconnect_later(client, owner);
  one.connections[owner] = ++serial_;
  one.retry[owner] = tracker::kFirstRetry;
  announce(client, owner, false);
  if (one.host) update_facts();
}

// As tracker::Announcer does. A command connects again when it polls.
void RolloutWorld::reconnect_later(std::size_t client, std::size_t owner) {
  if (!clients_[client].host) return;
  Duration& retry = clients_[client].retry[owner];
  after(retry / 2 + up_to(retry / 2), [this, client, owner] { connect(client, owner); });
  retry = std::min(2 * retry, tracker::kLastRetry);
}

void RolloutWorld::disconnect(std::size_t client, std::size_t owner, bool is_silent) {
  if (std::exchange(clients_[client].connections[owner], 0) == 0) return;
  after(is_silent ? kHalfOpenTime : 0s, [this, client, owner] {
    if (clients_[client].connections[owner] == 0) owners_[owner].board.disconnect(peer_of(client));
  });
  if (clients_[client].is_alive) reconnect_later(client, owner);
}

void RolloutWorld::store(std::size_t client, std::size_t owner, const ReportPtr& report) {
  Owner& one = owners_[owner];
  StoredReport& stored = one.reports[client];
  stored = {report, stored.report == report ? stored.changed : now_, report->is_polled};
  if (one.board.on_report(peer_of(client), {.mark = report->mark},
                          one.record ? one.record->number.second : 0, stored.changed, now_))
    one.outcome = report;
}

void RolloutWorld::stop_owner(std::size_t owner, bool loses_disk, Duration down_for) {
  if (owners_[owner].up_since == kNever) return;
  note("owner ", owner, " crashes", loses_disk ? " and loses its disk" : "");
  const Owner before = std::exchange(owners_[owner], {kNever});
  had_disk_loss_ |= loses_disk;
  if (!loses_disk) {
    owners_[owner] = {kNever, before.record, before.outcome};
    owners_[owner].board.restore(before.board.outcome());
  }
  for (std::size_t client = 0; client < clients_.size(); ++client) disconnect(client, owner);
  for (std::size_t host = 0; host < hosts_.size(); ++host)
    model_.hosts[host].is_hidden |=
        !facts_[host].is_up() || clients_[hosts_[host].client].is_cut_off;
  after(down_for, [this, owner] {
    note("owner ", owner, " starts");
    owners_[owner].up_since = now_;
    update_facts();
  });
  update_facts();
}

void RolloutWorld::announce(std::size_t client) {
  for (std::size_t owner = 0; owner < owners_.size(); ++owner) announce(client, owner, true);
}

// As tracker::NameTable does.
void RolloutWorld::announce(std::size_t client, std::size_t owner, bool is_subscribed) {
  send(client, owner,
       [this, client, owner, is_subscribed, record = clients_[client].known,
        report = clients_[client].report] {
         Owner& one = owners_[owner];
         if (record && (!one.record || record->number > one.record->number)) {
           one.record = record;
           for (auto& entry : one.reports) entry.second.is_polled = false;
           if (!report && is_subscribed) one.board.on_publisher();
           for (std::size_t other = 0; other < clients_.size(); ++other)
             if (other != client) tell(other, owner);
         } else if (one.record != record) {
           tell(client, owner);
         }
         if (report) store(client, owner, report);
       });
}

// As release::NameClient does.
void RolloutWorld::tell(std::size_t client, std::size_t owner) {
  send(client, owner, [this, client, record = owners_[owner].record] {
    Client& one = clients_[client];
    if (record == one.known) return;
    if (!one.known || record->number > one.known->number) {
      one.known = record;
      announce(client);
    }
    one.on_record(record);
  });
}

// `on_end` gets nothing if no owner has responded.
void RolloutWorld::poll(std::size_t client, FleetView::Scope scope, const OnReport& on_report,
                        const std::function<void(const std::optional<OwnersPoll>&)>& on_end) {
  using Reports = std::vector<std::pair<ReportPtr, ReportLease>>;
  struct Round {
    Reports reports;
    std::size_t responses = 0;
    std::optional<OwnersPoll> end;
  };
  const auto round = std::make_shared<Round>();
  for (std::size_t owner = 0; owner < owners_.size(); ++owner)
    send(client, owner, [this, client, owner, scope, round] {
      using enum FleetView::Scope;
      const Owner& one = owners_[owner];
      if (one.outcome) round->reports.emplace_back(one.outcome, std::nullopt);
      std::size_t left = scope == kAll ? SIZE_MAX : scope == kStatus ? 0 : kMaxJudgedHosts;
      for (const auto& [from, stored] : one.reports) {
        if (left == 0) break;
        if ((scope == kCanaries && !stored.is_polled) || one.board.is_replaced(peer_of(from)))
          continue;
        round->reports.emplace_back(stored.report, lease_of(one, from));
        --left;
      }
      add_response(round->end, now_ - one.up_since, one.board.status(peer_of(client), now_));
      send(client, owner, [round] { ++round->responses; });
    });
  after(2 * clients_[client].latency + 1us,
        [this, client, round, on_report, on_end, number = ++clients_[client].polls] {
          if (!clients_[client].is_alive || clients_[client].polls != number) return;
          if (round->responses == 0) return on_end(std::nullopt);
          for (const auto& [report, lease] : round->reports) on_report(report->report, lease);
          round->end->is_complete = round->responses == owners_.size();
          on_end(round->end);
        });
}

void RolloutWorld::update_facts() {
  std::vector<const ReleaseList*> reachable;
  // A blind command sees only the first owner.
  if (owners_[0].record && owners_[0].up_since != kNever)
    reachable.push_back(&owners_[0].record->list);
  for (std::size_t host = 0; host < hosts_.size(); ++host) {
    const Client& client = clients_[hosts_[host].client];
    bool is_steady = client.is_alive && owners_[0].up_since != kNever;
    for (std::size_t owner = 0; owner < owners_.size(); ++owner)
      is_steady &= client.connections[owner] != 0 || owners_[owner].up_since == kNever;
    Time& since = facts_[host].steady_since;
    since = is_steady ? std::min(since, now_) : kNever;
    if (client.is_alive && !client.is_cut_off && client.known &&
        client.known == hosts_[host].record)
      reachable.push_back(&client.known->list);
  }
  checker_.on_fault(reachable);
}

// ---- hosts ----

void RolloutWorld::add_host(bool rolls_back, bool is_broken) {
  Host& host = hosts_.emplace_back();
  HostFacts facts{{{}, static_cast<std::uint32_t>(hosts_.size())},
                  random_.chance(0.3) ? "first" : ""};
  put_u64(facts.id.key.bytes.data(), random_.next());
  facts.rolls_back = rolls_back;
  host.keep = 1 + random_.below(3);
  if (is_scripted_ || random_.chance(0.3)) host.check_interval = 5s;
  facts.is_broken = is_broken;
  if (!facts_.empty() && !is_scripted_ && random_.chance(0.3)) {  // a clone of another host's disk
    const std::size_t original = random_.below(facts_.size());
    facts.id.key = facts_[original].id.key;
    facts.memory = facts_[original].memory;
    facts.current = facts.cloned_with = facts_[original].current;
    facts.kept = facts_[original].kept;
    facts.ever_run = facts_[original].ever_run;
    host.record = hosts_[original].record;
    model_.hosts[facts_.size()] = {.order = model_.hosts[original].order,
                                   .failed_here = model_.hosts[original].failed_here};
    host.is_command_pending = hosts_[original].is_command_pending;
  }
  facts_.push_back(std::move(facts));
  start_host(hosts_.size() - 1);
}

// The hosts have run some releases of a list without an origin, as before version 0.3.
void RolloutWorld::start_from_old_folders() {
  has_faults_ = false;
  signs_old_lists_ = true;
  for (std::uint64_t releases = 1 + random_.below(3); releases > 0; --releases) {
    ListChange change{ListChange::Kind::kPublish};
    put_u64(change.release.content.bytes.data(), random_.next());
    contents_.push_back(change.release.content);
    start_command(change);
    run_for(1min + longest_before_.value_or(0s));
  }
  signs_old_lists_ = false;
  has_faults_ = true;

  for (std::size_t host = 0; host < hosts_.size(); ++host) {
    stop_host(host, true, any_time(5s));
    migrate(host);
  }
}

// Cuts the memory down to that of version 0.2, or to none as in 0.1, and migrates the folder.
void RolloutWorld::migrate(std::size_t number) {
  note("the folder of host ", number, " is migrated");
  ++counts_.migrations;
  HostFacts& facts = facts_[number];
  FolderFacts folder{facts.id, facts.zone, hosts_[number].record->list, facts.current.value()};
  if (facts.kept.size() > 1) folder.previous = facts.kept.end()[-2];
  const std::uint64_t run = facts.memory.run;
  if (random_.chance(0.5))
    folder.memory = {.machine = facts.memory.machine, .outcome = facts.memory.outcome};
  facts.memory = migrated_memory(folder);
  facts.memory.run = run;  // a follower takes it from the clock
}

void RolloutWorld::take_record(std::size_t number) {
  Host& host = hosts_[number];
  for (const Release& release : host.record->list.releases)
    if (release.state == ReleaseState::kFailed)
      model_.hosts[number].told_failed.insert(release.nonce);
  host.core->on_releases(host.record->number, host.record->list, now_);
}

void RolloutWorld::start_host(std::size_t number) {
  Host& host = hosts_[number];
  HostFacts& facts = facts_[number];
  note("host ", number, " starts, zone '", facts.zone, "', rollback ", facts.rolls_back,
       facts.is_broken ? ", broken" : "");
  model_.hosts[number].was_killed = false;
  facts.started = now_;
  facts.down_since = kNever;
  host.client = add_client();
  host.switched_at = now_;
  host.retained.clear();
  Client& client = clients_[host.client];
  client.host = number;
  client.known = host.record;
  client.on_record = [this, number](const RecordPtr& record) {
    Host& one = hosts_[number];
    if (one.record && std::pair(record->number, record->bytes) <=
                          std::pair(one.record->number, one.record->bytes))
      return;
    if (!one.record || one.record->list.releases.empty()) facts_[number].started = now_;
    one.record = record;
    take_record(number);
    drain(number);
  };
  HostMemory memory = *HostMemory::decode(facts.memory.encode());
  ++memory.run;
  host.core.emplace(RolloutConfig{facts.id, facts.zone, host.check_interval, facts.rolls_back},
                    std::move(memory), facts.current);
  if (host.record) take_record(number);
  drain(number);
  for (std::size_t owner = 0; owner < owners_.size(); ++owner) connect(host.client, owner);
}

void RolloutWorld::stop_host(std::size_t number, bool is_orderly,
                             std::optional<Duration> restart_after) {
  Host& host = hosts_[number];
  if (!facts_[number].is_up()) return;
  note("host ", number, is_orderly ? " stops" : " crashes", restart_after ? "" : " for good");
  if (is_orderly) {
    host.core->stop(now_);
    drain(number);
    for (std::size_t owner = 0; owner < owners_.size(); ++owner)
      if (const Client& client = clients_[host.client]; client.connections[owner] != 0)
        store(host.client, owner, client.report);
  }
  const HostReport& last = clients_[host.client].report->report;
  if ((last.state != FollowerState::kCurrent || last.is_canary || now_ - host.switched_at < 5s ||
       std::ranges::any_of(
           commands_,
           [&](const Command& one) { return one.waits && clients_[one.client].is_alive; })) &&
      !facts_[number].is_broken)
    checker_.on_cause_to_fail();
  model_.hosts[number].is_hidden |= facts_[number].steady_since > host.switched_at - 2s ||
                                    std::ranges::any_of(owners_, [&](const Owner& one) {
                                      return one.up_since > host.switched_at - 2s;
                                    });
  // The turn of a host that was shut down ends with its lease.
  model_.hosts[number].is_hidden |= is_orderly && restart_after.value_or(1h) > kHostSilence - 1s;
  end_health(number);
  ++host.turn;
  facts_[number].down_since = now_;
  kill(host.client, !is_orderly && random_.chance(0.5));
  if (restart_after && !facts_[number].is_broken)
    after(*restart_after, [this, number] { start_host(number); });
}

void RolloutWorld::host_after(std::size_t host, Duration delay, const std::function<void()>& what) {
  after(delay, [this, host, turn = hosts_[host].turn, what] {
    if (hosts_[host].turn != turn) return;
    what();
    if (facts_[host].is_up()) drain(host);
  });
}

void RolloutWorld::end_health(std::size_t host) {
  checker_.credit_health(host, now_);
  facts_[host].healthy_since = facts_[host].failed_since = kNever;
  for (auto& [content, until] : model_.hosts[host].healthy_until)
    until = std::min(until, seconds());
}

void RolloutWorld::set_health(std::size_t host, bool is_healthy) {
  RolloutModel::Host& model = model_.hosts[host];
  const std::uint64_t content = model_content(*facts_[host].current);
  model.is_down = !is_healthy ||
                  (model.is_down && hosts_[host].check_interval && hosts_[host].is_command_pending);
  if (!is_healthy) {
    model.failed_here.insert(content);
    return;
  }
  model.healthy_until[content] = RolloutModel::kUnknown;
  model.is_unavailable = false;
}

void RolloutWorld::send_report(std::size_t number, SendReport action) {
  const Host& host = hosts_[number];
  HostReport& report = action.report;
  report.name = absl::StrCat("h", number);
  if (trace_ != nullptr)
    note("host ", number, " reports ", report.number, " ", state_text(report), ", stage ",
         +report.outcome.stage, ", needed ", report.outcome.needed, ", turn ",
         static_cast<int>(action.mark.turn.state), " ", report.why);
  if (report.state == FollowerState::kFetching) facts_[number].failed_since = kNever;
  counts_.forks += !std::exchange(facts_[number].is_forked, report.is_forked) && report.is_forked;
  const ReportPtr& last = clients_[host.client].report;
  report.since = last && last->report.state == report.state && last->report.number == report.number
                     ? last->report.since
                     : unix_ms() / 1000;
  clients_[host.client].report = std::make_shared<const SendReport>(std::move(action));
  announce(host.client);
}

void RolloutWorld::drain(std::size_t number) {
  Host& host = hosts_[number];
  while (auto action = host.core->poll_action()) {
    if (const auto* installation = std::get_if<InstallRelease>(&*action)) {
      install(number, *installation);
    } else if (std::holds_alternative<SwitchRelease>(*action)) {
      prepare(number);
    } else if (const auto* retain = std::get_if<RetainReleases>(&*action)) {
      host.retained = retain->contents;
    } else if (std::holds_alternative<CancelInstall>(*action)) {
      ++host.turn;
    } else if (const auto* probe = std::get_if<RunCheck>(&*action)) {
      check_installed(number, probe->installed);
      check(number);
    } else if (const auto* save = std::get_if<SaveMemory>(&*action)) {
      if (save->memory.outcome.stage == kFleetStage &&
          facts_[number].memory.outcome.stage < kFleetStage &&
          save->memory.outcome.attempt == facts_[number].memory.outcome.attempt) {
        ++counts_.passed_stages;
        note("host ", number, " knows that the stage has passed");
      }
      facts_[number].memory = save->memory;
      if (const Release* newest = host.record ? host.record->list.newest() : nullptr;
          newest != nullptr && newest->tag() == save->memory.canary_tag &&
          save->memory.canary_stage == 0)
        facts_[number].volunteered.insert(newest->nonce);
    } else if (auto* report = std::get_if<SendReport>(&*action)) {
      if (report->report.has_rejected && is_scripted_ && facts_[number].current &&
          quality_of(*facts_[number].current) == Quality::kGood)
        note_ambiguity(number);
      send_report(number, std::move(*report));
    } else if (const auto* request = std::get_if<PollReports>(&*action)) {
      poll(
          host.client, request->scope,
          [this, &host](const HostReport& one, const ReportLease& lease) {
            host.core->on_report(one, now_, lease);
          },
          [this, number](const std::optional<OwnersPoll>& end) {
            if (!end) return;
            hosts_[number].core->on_reports_end(*end, now_);
            drain(number);
          });
    }
  }
  wake(host.client, host.core->next_timeout(), [this, number] {
    hosts_[number].core->on_timeout(now_);
    drain(number);
  });
}

// As release::Deployment does.
void RolloutWorld::install(std::size_t number, const InstallRelease& action) {
  ++hosts_[number].turn;
  if (facts_[number].current != action.release.content) check_installed(number, action.previous);
  // A host that is down anyway gives up its turn, to queue for the next release.
  if (RolloutModel::Host& model = model_.hosts[number];
      model.order != action.release.nonce && facts_[number].current)
    model.is_hidden |= model.failed_here.contains(model_content(*facts_[number].current)) ||
                       action.release.max_unavailable == 0 ||
                       hosts_[number].switched_at <= facts_[number].started;
  if (std::exchange(facts_[number].running, action.release.nonce) != action.release.nonce)
    facts_[number].failed_since = kNever;
  host_after(number, any_time(5s), [this, number, action] {
    Host& host = hosts_[number];
    const ContentId& content = action.release.content;
    if (now_ < data_outage_until_ && std::ranges::count(facts_[number].kept, content) == 0)
      return host.core->on_installed(Failure{"no peer"}, false, now_);
    host.staged = action.release;
    facts_[number].current != content ? host.core->on_staged(now_) : run_command(number);
  });
}

void RolloutWorld::check_installed(std::size_t number,
                                   const std::optional<Installation>& told) const {
  if (told && told->content != facts_[number].current)
    throw RolloutViolation(
        11, absl::StrCat("host ", number, " tells a hook that it runs release ", told->number));
}

// Runs --before unless the release is kept, and then switches.
void RolloutWorld::prepare(std::size_t number) {
  const auto activate = [this, number] {
    switch_to(number, hosts_[number].staged);
    run_command(number);
  };
  const ContentId content = hosts_[number].staged.content;
  if (!longest_before_ || std::ranges::count(facts_[number].kept, content) > 0) return activate();

  note("host ", number, " runs --before of release ", hosts_[number].staged.number);
  facts_[number].ever_prepared.insert(content);
  host_after(number, any_time(*longest_before_), [this, number, content, activate] {
    Host& host = hosts_[number];
    const bool fails = std::exchange(host.fails_next_command, false) ||
                       quality_of(content) == Quality::kFailsBefore || fails_by_outage(number);
    if (!fails) return activate();
    ++counts_.failed_preparations;
    host.core->on_installed(Failure{"its --before failed"}, false, now_);
  });
}

void RolloutWorld::run_command(std::size_t number) {
  Host& host = hosts_[number];
  const Quality quality = quality_of(*facts_[number].current);
  if (host.is_command_pending) host.core->on_switched(now_);
  host_after(number, host.is_command_pending ? any_time(8s) : 0s, [this, number, quality] {
    HostFacts& facts = facts_[number];
    if (quality == Quality::kPanics && has_faults_ && number % 4 != 0 && !facts.is_broken &&
        hosts_[number].is_command_pending) {
      model_.hosts[number].was_killed =
          model_.hosts[number].is_unavailable && !facts.memory.is_newcomer;
      return stop_host(number, false,
                       random_.chance(0.5) ? std::optional(up_to(100s)) : std::nullopt);
    }
    const bool fails = quality == Quality::kFails || facts.is_broken ||
                       (hosts_[number].is_command_pending && fails_by_outage(number));
    if (hosts_[number].is_command_pending &&
        std::exchange(hosts_[number].fails_next_command, false) && !fails)
      return hosts_[number].core->on_installed(Failure{"failed once"}, true, now_);
    set_health(number, !fails);
    if (fails) {
      // Nobody can tell a broken machine from a bad release if it is drawn, or if no host was
      // healthy.
      const bool is_first = hosts_[number].staged.number == 1 || hosts_[number].staged.hosts == 0;
      if (facts.is_broken && (is_first || hosts_[number].staged.canary))
        checker_.on_cause_to_fail();
      facts.failed_since = std::min(facts.failed_since, now_);
      return hosts_[number].core->on_installed(Failure{"failed"}, true, now_);
    }
    hosts_[number].is_command_pending = false;
    facts.healthy_since = std::min(facts.healthy_since, now_);
    hosts_[number].core->on_installed(std::nullopt, true, now_);
    if (quality != Quality::kKills) return;
    host_after(number, up_to(20s), [this, number] {
      if (has_faults_) stop_host(number, false, any_time(100s));
    });
  });
}

void RolloutWorld::switch_to(std::size_t number, const Release& release) {
  Host& host = hosts_[number];
  HostFacts& facts = facts_[number];
  note("host ", number, " switches to release ", release.number, ":",
       release.content.hex().substr(0, 3));
  ++counts_.switches;
  counts_.limited_switches += release.max_unavailable > 0;
  RolloutModel::Host& model = model_.hosts[number];
  model.is_hidden = now_ < host.partition_until || model.is_down || facts.memory.is_newcomer;
  if (host.record->list.newest() != nullptr) {
    ReleaseList earlier = host.record->list;
    earlier.releases.pop_back();
    for (Release& one : earlier.releases)
      one.is_unproven &= one.number != host.record->list.newest()->restores;
    const Release* const fallback = earlier.last_good();
    model_.check_target(number, release.nonce, host.record->list.newest()->nonce,
                        fallback != nullptr ? fallback->nonce : 0);
  }
  model_.check_switch(number, release.nonce, facts.rolls_back);
  model.is_unavailable =
      facts.current &&
      !(facts.rolls_back && model.failed_here.contains(model_content(*facts.current)));
  model.order = release.nonce;
  model.is_down = true;
  checker_.on_switch(number, release, now_);
  end_health(number);
  std::erase(facts.kept, release.content);
  for (auto old = facts.kept.begin(); old != facts.kept.end() && facts.kept.size() >= host.keep;) {
    if (std::ranges::count(host.retained, *old) > 0) {
      ++old;
      continue;
    }
    checker_.on_prune(number, *old, host.record->list);
    old = facts.kept.erase(old);
  }
  facts.kept.push_back(release.content);
  const Release* const fallback = host.record->list.fallback();
  host.has_left_fallback = fallback != nullptr && facts.current == fallback->content;
  host.has_passed_check = facts.was_healthy = false;
  host.checks_to_pass = 0;
  facts.current = release.content;
  facts.ever_run.insert(release.content);
  host.is_command_pending = true;
  host.switched_at = now_;
  // The outage may be over, but the host's last check has failed by it.
  if (quality_of(release.content) != Quality::kGood && host.has_left_fallback &&
      now_ < dependency_outage_until_ + 10s)
    note_ambiguity(number);
}

void RolloutWorld::check(std::size_t number) {
  after(0s, [this, number, client = hosts_[number].client, switched = hosts_[number].switched_at] {
    if (!clients_[client].is_alive || hosts_[number].switched_at != switched) return;
    const bool fails =
        (quality_of(*facts_[number].current) == Quality::kDegrades && now_ - switched > 7s) ||
        fails_by_outage(number) || flaps(number) || fails_by_chance(number);
    if (fails) end_health(number);
    if (!fails) facts_[number].healthy_since = std::min(facts_[number].healthy_since, now_);
    hosts_[number].has_passed_check |= !fails;
    int& checks_to_pass = hosts_[number].checks_to_pass;
    checks_to_pass = fails ? kFailedChecks : std::max(checks_to_pass - 1, 0);
    facts_[number].was_healthy |= checks_to_pass == 0;
    set_health(number, !fails);
    hosts_[number].core->on_checked(fails ? std::optional(Failure{"unwell"}) : std::nullopt, now_);
    drain(number);
  });
}

bool RolloutWorld::fails_by_chance(std::size_t number) {
  Host& host = hosts_[number];
  if (std::exchange(host.passes_next_check, false)) return false;
  if (now_ < host.boots_until) return true;
  return host.passes_next_check = failing_share_ > 0 && random_.chance(failing_share_);
}

bool RolloutWorld::flaps(std::size_t number) {
  if (quality_of(*facts_[number].current) != Quality::kFlaps) return false;
  if (!flapping_host_) flapping_host_ = number;
  const auto is_in_later_stage = [&](const HostFacts& host) {
    return host.current == facts_[number].current && host.memory.canary_stage > 0;
  };
  return flapping_host_ == number && std::ranges::any_of(facts_, is_in_later_stage) &&
         ++hosts_[number].flaps % 3 != 0;
}

bool RolloutWorld::fails_by_outage(std::size_t number) {
  if (now_ >= dependency_outage_until_) return false;
  note_ambiguity(number);
  return true;
}

// The host fails by an outage, or compares that failure, while no control group is left.
void RolloutWorld::note_ambiguity(std::size_t number) {
  const ReleaseList& list = hosts_[number].record->list;
  const Release& newest = *list.newest();
  const HostFacts& own = facts_[number];
  const Time ordered = Time() + std::chrono::milliseconds(1000 * newest.time - kStartUnixMs);
  if (own.current != newest.content || now_ - ordered > 12min) return;
  const bool is_last_stage =
      !newest.canary || std::ranges::any_of(facts_, [&](const HostFacts& host) {
        return host.memory.outcome.attempt == newest.attempt() &&
               host.memory.outcome.stage >= kFleetStage;
      });
  const bool has_others = std::ranges::any_of(facts_, [&](const HostFacts& host) {
    const Release* const runs = host.current ? list.find_content(*host.current) : nullptr;
    return host.is_up() && runs != nullptr && runs->content != newest.content &&
           runs->state != ReleaseState::kFailed && !host.memory.is_newcomer &&
           quality_of(runs->content) == Quality::kGood;
  });
  if (has_others && (!is_last_stage || newest.max_unavailable > 0)) return;
  had_blind_outage_ = true;
  std::size_t up = 0, proven = 0;
  for (std::size_t host = 0; host < facts_.size(); ++host) {
    up += facts_[host].is_up();
    proven +=
        facts_[host].is_up() && facts_[host].was_healthy && facts_[host].current == newest.content;
  }
  // Hosts that failed on the fallback before the order blame no release, good or bad.
  const bool was_down = std::max(dependency_outage_since_, own.started) < ordered - 16s &&
                        quality_of(newest.content) == Quality::kGood && !newest.canary &&
                        newest.max_unavailable == 0 && newest.restores == 0 &&
                        hosts_[number].has_left_fallback && !hosts_[number].has_passed_check;
  had_ambiguous_outage_ |= !was_down && (own.rolls_back || 2 * proven <= up || !is_last_stage);
}

// ---- operators ----

ReleaseList RolloutWorld::history() const {
  const Owner* best = &owners_[0];
  FleetView fleet;
  for (const Owner& owner : owners_) {
    if (owner.record && (!best->record || owner.record->number > best->record->number))
      best = &owner;
    if (owner.outcome) fleet.add(owner.outcome->report, now_, std::nullopt);
    for (const auto& [from, stored] : owner.reports)
      fleet.add(stored.report->report, now_, lease_of(owner, from));
  }
  return best->record ? fleet.assess(best->record->list, now_) : ReleaseList();
}

ListChange RolloutWorld::draw_change() {
  using enum ListChange::Kind;
  const std::array kinds = {kPublish, kPublish, kPublish, kPublish,  kPublish, kPublish,
                            kPublish, kConfirm, kPromote, kRollBack, kRollBack};
  ListChange change{commands_.empty() ? kPublish : kinds[random_.below(kinds.size())]};
  if (change.kind == kPublish) {
    if (contents_.empty() || random_.chance(0.85)) {
      ContentId& content = contents_.emplace_back();
      put_u64(content.bytes.data(), random_.next());
      if (contents_.size() > 1 && random_.chance(bad_share_))
        content.bytes.back() =
            static_cast<std::uint8_t>(std::max<std::uint64_t>(random_.below(5), 1));
      if (longest_before_ && quality_of(content) != Quality::kGood && random_.chance(0.5))
        content.bytes.back() = static_cast<std::uint8_t>(Quality::kFailsBefore);
      change.release.content = content;
    } else {
      change.release.content = contents_[random_.below(contents_.size())];
    }
  }
  if (random_.chance(change.kind == kPublish && !commands_.empty() ? staged_share_ : 0.1)) {
    const auto bake = static_cast<std::uint32_t>(random_.below(4) * 8);
    change.release.canary = random_.chance(0.15) ? CanaryStage{0, "first", bake}
                                                 : CanaryStage{usual_permille_, "", bake};
    if (random_.chance(waves_share_)) change.wave_permilles = {600, 800};
  }
  if (change.kind != kPromote && random_.chance(waves_share_))
    change.release.max_unavailable = static_cast<std::uint32_t>(1 + random_.below(3));
  if (const RecordPtr& seen = owners_[0].record;
      seen && seen->list.newest() != nullptr &&
      (change.kind == kPromote || change.kind == kRollBack) && random_.chance(0.5))
    change.target = seen->list.newest()->number -
                    random_.below(std::min<std::uint64_t>(seen->list.newest()->number, 3));
  change.starts_over = change.kind == kPublish && random_.chance(0.01);
  return change;
}

// The first machine is a fresh one each time. The others keep the record that they signed last.
void RolloutWorld::start_command(ListChange change) {
  ++counts_.commands;
  Command& command = commands_.emplace_back();
  command.client = add_client();
  command.facts = {change.kind,
                   change.release.canary ? change.release.canary->permille : std::uint16_t{0}, now_,
                   change.target != 0};
  command.machine = has_faults_ ? random_.below(machines_.size()) : 0;
  command.serial = key_serial_;
  clients_[command.client].known = machines_[command.machine].record;
  if (change.starts_over) checker_.suspend();
  command.waits = has_faults_ && random_.chance(0.3);
  command.is_blind = has_faults_ && owners_.size() > 1 && random_.chance(0.1);
  note("command ", command.client, " of kind ", static_cast<int>(change.kind), " begins, quality ",
       change.release.content.bytes.back(), command.is_blind ? ", blind" : "", ", machine ",
       command.machine, ", target ", change.target, change.starts_over ? ", starting over" : "");
  clients_[command.client].on_record = [this, &command](const RecordPtr& record) {
    if (command.observer && record == clients_[command.client].known)
      command.observer->on_releases(record->list);
    if (command.core) command.core->on_record(record->number, record->list);
  };
  begin(command, std::move(change));
  // Either the machine is lost, or its --timeout ends the command.
  if (is_scripted_) return;
  after(has_faults_ && random_.chance(0.1) ? any_time(10s) : 90s,
        [this, &command] { kill(command.client); });
}

void RolloutWorld::begin(Command& command, ListChange change) {
  command.writes = 0;
  command.core.emplace(PublicationConfig{"app", command.serial, now_,
                                         unix_ms() + machines_[command.machine].clock_ahead_ms},
                       std::move(change), Random(random_.next()), now_);
  if (const RecordPtr& known = clients_[command.client].known)
    command.core->on_record(known->number, known->list);
  drain(command);
}

void RolloutWorld::connect_command(const Command& command) {
  for (std::size_t owner = 0; owner < owners_.size() - command.is_blind; ++owner)
    connect(command.client, owner);
}

// The commands of a script wait for an owner without a limit.
void RolloutWorld::poll_owners(Command& command, FleetView::Scope scope) {
  connect_command(command);
  poll(
      command.client, scope,
      [this, &command](const HostReport& one, const ReportLease& lease) {
        command.core->on_report(one, now_, lease);
      },
      [this, &command, scope](const std::optional<OwnersPoll>& poll_end) {
        if (!poll_end && is_scripted_)
          return after(1s, [this, &command, scope] { poll_owners(command, scope); });
        if (!poll_end) return end(command, Error{ErrorCode::kUnreachable, "no owner"});
        command.core->on_poll_end(*poll_end, now_);
        drain(command);
      });
}

void RolloutWorld::drain(Command& command) {
  while (const auto action = command.core->poll_action()) {
    if (const auto* request = std::get_if<PollOwners>(&*action)) {
      poll_owners(command, request->scope);
    } else if (const auto* record = std::get_if<WriteRecord>(&*action)) {
      write(command, *record);
    } else if (const auto* last = std::get_if<PublicationEnd>(&*action)) {
      return end(command, last->result);
    }
  }
  wake(command.client, command.core->next_timeout(), [this, &command] {
    command.core->on_timeout(now_);
    drain(command);
  });
}

void RolloutWorld::write(Command& command, const WriteRecord& action) {
  Client& client = clients_[command.client];
  ReleaseList list = action.releases;
  if (signs_old_lists_) list.origin.reset();
  const auto record = std::make_shared<const Record>(Record{
      {command.serial, action.number}, random_.next(), ReleaseList::decode(list.encode()).value()});
  for (const Release& one : record->list.releases) {
    const auto [order, is_new] = model_.orders.try_emplace(one.nonce);
    if (is_new)
      order->second = {.content = model_content(one.content),
                       .began = to_seconds(command.facts.started - Time())};
    // A rollback whose record was lost gets the same id when an operator orders it again.
    if (command.facts.kind == ListChange::Kind::kRollBack && &one == record->list.newest() &&
        client.known && client.known->list.find_same(one) == nullptr)
      order->second.succeeded = RolloutModel::kUnknown;
    // Concurrent rollbacks may differ in the limit.
    order->second.max_unavailable =
        is_new || order->second.max_unavailable == one.max_unavailable ? one.max_unavailable : 0;
    // Hosts take the same bytes under the same number for one release, with either limit.
    order->second.number = one.number;
    for (auto& [id, twin] : model_.orders)
      if (twin.content == order->second.content && twin.number == one.number &&
          twin.max_unavailable != order->second.max_unavailable)
        twin.max_unavailable = order->second.max_unavailable = 0;
    order->second.has_failed |= one.state == ReleaseState::kFailed;
    order->second.is_forced |=
        command.facts.kind == ListChange::Kind::kPromote && &one == record->list.newest();
  }
  if (trace_ != nullptr) {
    std::string text;
    for (const Release& one : record->list.releases)
      absl::StrAppend(&text, " ", one.number, ":", one.content.hex().substr(0, 3), "/",
                      one.content.bytes.back(), ":", text_of(one.state), one.is_unproven ? "?" : "",
                      one.max_unavailable > 0 ? absl::StrCat("<=", one.max_unavailable) : "");
    const Release* const newest = record->list.newest();
    for (std::size_t host = 0; newest != nullptr && newest->canary && host < facts_.size(); ++host)
      if (newest->canary->includes(facts_[host].id, newest->content, facts_[host].zone))
        absl::StrAppend(&text, " host", host, "/", newest->canary->bake_seconds, "s");
    note("command ", command.client, " writes ", command.serial, "/", action.number, text);
  }
  // A lost record from a clock that was ahead displaces this one when a host brings it back.
  if (had_disk_loss_ && machines_[1].clock_ahead_ms > 0) checker_.suspend();
  counts_.rewrites += ++command.writes > 1;
  checker_.on_write(command.facts, client.known ? client.known->list : ReleaseList(), record->list,
                    now_);
  client.known = record;
  announce(command.client);
}

void RolloutWorld::end(Command& command, const Result<Published>& result) {
  note("command ", command.client, " ends: ", result ? "success" : result.error().message);
  counts_.failed_commands += !result;
  command.core.reset();
  if (result && command.machine != 0)
    machines_[command.machine].record = clients_[command.client].known;
  if (result && result->release && command.facts.kind != ListChange::Kind::kOutcome) {
    double& succeeded = model_.orders[result->release->nonce].succeeded;
    succeeded = std::min(succeeded, seconds());
  }
  if (result) checker_.on_success(command.facts, *result);
  if (!result || !result->release || !command.waits) return kill(command.client);
  command.facts.kind = ListChange::Kind::kOutcome;
  if (!command.observer) command.observer.emplace(result->releases, *result->release, now_);
  command.observer->on_releases(result->releases);
  observe(command);
}

// As `publish --wait` does.
void RolloutWorld::observe(Command& command) {
  connect_command(command);
  poll(
      command.client, FleetView::Scope::kAll,
      [this, &command](const HostReport& one, const ReportLease& lease) {
        command.observer->on_report(one, now_, lease);
      },
      [this, &command](const std::optional<OwnersPoll>& poll_end) {
        using enum RolloutProgress::Outcome;
        RolloutProgress progress;
        if (poll_end) progress = command.observer->on_poll_end(*poll_end, now_, unix_ms() / 1000);
        command.waits = progress.outcome == kRunning;
        counts_.rolled_out += progress.outcome == kRolledOut;
        counts_.failed_rollouts += progress.outcome == kFailed;
        if (!command.waits) note("command ", command.client, " has waited: ", progress.text);
        if (progress.outcome == kRolledOut) {
          model_.check_rolled_out(progress.release.nonce, progress.current, seconds());
          checker_.on_rolled_out(progress.release, command.facts.started);
        }
        command.outcome = progress.outcome;
        if (progress.unsigned_event && command.signs)
          return begin(command,
                       {ListChange::Kind::kOutcome, progress.release, *progress.unsigned_event});
        if (!command.waits) return kill(command.client);
        wake(command.client, now_ + 3s, [this, &command] { observe(command); });
      });
}

// ---- faults ----

void RolloutWorld::kill(std::size_t client, bool is_silent) {
  clients_[client].is_alive = false;
  for (std::size_t owner = 0; owner < owners_.size(); ++owner) disconnect(client, owner, is_silent);
  if (clients_[client].host) update_facts();
}

void RolloutWorld::inject_fault() {
  ++counts_.faults;
  const std::size_t host = random_.below(hosts_.size());
  const std::uint64_t kind = random_.below(10);
  if (kind < 4) {
    stop_host(host, random_.chance(0.5), kind == 0 ? std::nullopt : std::optional(any_time(100s)));
  } else if (kind == 4) {
    add_any_host();
  } else if (kind == 5) {
    const std::size_t client = hosts_[host].client;
    note("host ", host, " is cut off");
    clients_[client].is_cut_off = true;
    for (std::size_t owner = 0; owner < owners_.size(); ++owner) disconnect(client, owner);
    update_facts();
    const Duration length = any_time(60s);
    hosts_[host].partition_until =
        std::max(hosts_[host].partition_until, now_ + length + kReconnectTime);
    model_.hosts[host].is_hidden = true;
    checker_.on_cause_to_fail();
    after(length, [this, client] { clients_[client].is_cut_off = false; });
  } else if (kind == 6) {
    checker_.on_cause_to_fail();
    fail_fetches(any_time(40s));
  } else {
    const std::size_t one = random_.below(owners_.size());
    const bool loses_disk = random_.chance(0.3);
    for (std::size_t owner = 0; owner < owners_.size(); ++owner)
      if (kind == 7 || owner == one) stop_owner(owner, loses_disk, any_time(60s));
  }
}

void RolloutWorld::inject_fleet_event() {
  ++counts_.faults;
  const std::size_t host = random_.below(hosts_.size());
  switch (random_.below(5)) {
    case 0:
      stop_host(host, true, std::nullopt);
      return add_any_host();
    case 1:
      note("an autoscaler tries broken machines");
      for (std::uint64_t count = 1 + random_.below(3); count > 0; --count) {
        add_any_host(true);
        after(up_to(20s), [this, added = hosts_.size() - 1] {
          stop_host(added, random_.chance(0.5), std::nullopt);
        });
      }
      return;
    case 2: {
      note("the power fails");
      const bool loses_disks = random_.chance(0.3);
      for (const Command& command : commands_) kill(command.client);
      for (std::size_t each = 0; each < hosts_.size(); ++each) stop_host(each, false, up_to(100s));
      for (std::size_t owner = 0; owner < owners_.size(); ++owner)
        stop_owner(owner, loses_disks, any_time(60s));
      return;
    }
    case 3:
      note("the publisher key is replaced");
      ++key_serial_;
      // The new key overrules a command that still runs with the old one.
      for (const Command& command : commands_)
        if (clients_[command.client].is_alive) checker_.suspend();
      return;
    default:
      note("the clock of machine 1 is a year ahead");
      machines_[1].clock_ahead_ms = 365 * 24h / 1ms;
  }
}

void RolloutWorld::run() {
  for (std::uint64_t hosts = 1 + random_.below(8); hosts > 0; --hosts) add_any_host();
  if (has_old_folders_) start_from_old_folders();
  const double fault_share = random_.unit() * 0.6;
  for (std::uint64_t steps = 4 + random_.below(14); steps > 0; --steps) {
    run_for(random_.chance(0.3) ? up_to(40s) : any_time(20s));
    if (random_.chance(fault_share)) {
      random_.chance(0.6) ? inject_fault() : inject_fleet_event();
      continue;
    }
    start_command(draw_change());
    if (!random_.chance(0.1)) continue;
    run_for(any_time(200ms));
    start_command(draw_change());
  }
  has_faults_ = false;
  settle();
  publish_fix();
}

// Whatever has happened, an operator can bring all hosts to a good release, one at a time.
void RolloutWorld::publish_fix() {
  checker_.suspend();
  ListChange change{ListChange::Kind::kPublish};
  put_u64(change.release.content.bytes.data(), random_.next());
  change.release.max_unavailable = random_.chance(waves_share_);
  start_command(change);
  for (const Time limit = now_ + kSettleLimit;;) {
    run_for(5s);
    std::optional<std::size_t> behind;
    bool is_forked = false;
    for (std::size_t host = 0; host < hosts_.size(); ++host) {
      if (!facts_[host].is_up() || facts_[host].current == change.release.content) continue;
      behind = host;
      is_forked |= facts_[host].is_forked || hosts_[host].record == nullptr ||
                   hosts_[host].record->list.find_content(change.release.content) == nullptr;
    }
    if (!behind) return;
    if (now_ > limit)
      throw RolloutViolation(5, absl::StrCat("host ", *behind, " does not get the fix"));
    change.starts_over = true;
    if (is_forked && !clients_[commands_.back().client].is_alive) start_command(change);
  }
}

void RolloutWorld::settle() {
  const Time limit = now_ + kSettleLimit;
  for (std::string why;;) {
    run_for(10s);
    const bool is_quiet =
        std::ranges::none_of(commands_,
                             [&](const Command& one) { return clients_[one.client].is_alive; }) &&
        std::ranges::none_of(facts_,
                             [](const HostFacts& one) { return one.is_broken && one.is_up(); }) &&
        std::ranges::none_of(owners_, [](const Owner& one) { return one.up_since == kNever; });
    if (!is_quiet) continue;
    RecordPtr last = owners_[0].record;
    for (std::size_t host = 0; host < hosts_.size(); ++host)
      if (const RecordPtr& own = hosts_[host].record;
          facts_[host].is_up() && own && (!last || own->number >= last->number))
        last = own;
    if (!last) return;
    why = checker_.why_unsettled(last->list);
    // With a clock that was ahead, a lost record and its successor may get the same number.
    const bool may_tie = had_disk_loss_ && machines_[1].clock_ahead_ms > 0;
    for (std::size_t host = 0; host < hosts_.size(); ++host)
      if (const RecordPtr& own = hosts_[host].record;
          facts_[host].is_up() && own != last && !(may_tie && own && own->number == last->number))
        why = absl::StrCat("host ", host, " has another record");
    if (why.empty()) return checker_.check_history(last->list);
    if (now_ > limit) throw RolloutViolation(5, why);
  }
}

}  // namespace

std::unique_ptr<ScriptedFleet> make_fleet(std::uint64_t seed, std::size_t owners,
                                          std::ostream* trace) {
  return std::make_unique<RolloutWorld>(seed, owners, trace);
}

void run_rollout_history(std::uint64_t seed, RolloutCounts& counts, std::ostream* trace) {
  RolloutWorld world(seed, counts, trace);
  if (seed % 16 < 4) world.add_before(2min);
  world.run();
}

}  // namespace p2p::sim
