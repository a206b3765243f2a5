#include "replica/holder_service.h"

#include <algorithm>
#include <climits>
#include <nlohmann/json.hpp>
#include <utility>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "base/counted.h"
#include "base/redact.h"
#include "base/units.h"
#include "base/version.h"
#include "crypto/digest.h"
#include "engine/cache/cache.h"
#include "engine/network.h"
#include "net/state/saved_state.h"
#include "os/atomic_file.h"
#include "os/host_name.h"
#include "os/private_file.h"
#include "os/state_file.h"
#include "replica/holder.h"
#include "replica/list_service.h"
#include "replica/request_service.h"

namespace p2p::replica {
namespace {

constexpr Duration kHolderTick = std::chrono::milliseconds(500);
// Summing up the store's space visits each entry, so a large store does it less often.
constexpr Duration kSpaceAgePerEntry = std::chrono::milliseconds(1);
constexpr Duration kMaxSpaceAge = std::chrono::seconds(10);
constexpr Duration kPlannerOutage = std::chrono::seconds(30);
constexpr Duration kHandoverPoll = std::chrono::milliseconds(10);
constexpr Duration kDrainCheckInterval = std::chrono::milliseconds(50);
// After their grace period, the planners get this long to order the replicas of a lost list again.
constexpr Duration kReassignTime = std::chrono::minutes(10);

std::filesystem::path corrupt_file(const engine::Catalog& catalog,
                                   const char* name = kHolderFileName) {
  return catalog.folder() / absl::StrCat(name, ".corrupt");
}

struct StoredState {
  HolderState state;
  bool was_corrupt = false;  // now or at an earlier start
};

// Fails if a file is unreadable. A corrupt one is set aside.
Result<StoredState> load_state(const engine::Catalog& catalog) {
  HolderState state;
  const auto load = [&](const char* name, const std::function<Status(ByteView)>& decode) -> Status {
    const std::filesystem::path path = catalog.folder() / name;
    const auto text = read_state_file(path, kMaxHolderFileBytes);
    if (!text && text.error().code != ErrorCode::kMalformed) return text.error();
    const Status decoded = !text ? text.error() : *text ? decode(bytes_of(**text)) : Status();
    if (decoded) return {};
    net::log_warn("ignoring ", path.string(), ": ", decoded.error().message,
                  ". The cluster will reassign the missing replicas");
    std::error_code ignored;
    std::filesystem::rename(path, corrupt_file(catalog, name), ignored);
    return {};
  };
  P2P_TRY(load(kHolderFileName, [&](ByteView bytes) -> Status {
    P2P_ASSIGN(state.requests, decode_holder_file(bytes));
    return {};
  }));
  P2P_TRY(
      load(kHolderExtrasName, [&](ByteView bytes) { return decode_holder_extras(bytes, state); }));
  P2P_ASSIGN(const bool was_corrupt, path_exists(corrupt_file(catalog)));
  return StoredState{std::move(state), was_corrupt};
}

// Without the list of replicas, any stored content may be one.
std::vector<std::shared_ptr<void>> keep_all(engine::LocalEngine& agent) {
  std::vector<std::shared_ptr<void>> marks;
  for (const engine::ContentReport& report : agent.report())
    if (!report.record.is_seeded())
      marks.push_back(agent.keep(report.record.content, "an unknown owner"));
  return marks;
}

HostClock clock_of(const engine::LocalEngine& agent) {
  return {engine::wall_clock_seconds(), agent.cache().clock().seconds(net::Loop::now())};
}

// Smaller changes of a size are not worth a message.
bool is_about(std::uint64_t bytes, std::uint64_t other) {
  constexpr std::uint64_t kPrecision = 64;
  return std::max(bytes, other) - std::min(bytes, other) <= std::min(bytes, other) / kPrecision;
}

bool is_worth_reporting(const Health& health, const Health& reported) {
  if (health.problem != reported.problem || health.pinned_bytes != reported.pinned_bytes ||
      health.limits != reported.limits)
    return true;
  return !is_about(health.free_bytes, reported.free_bytes) ||
         !is_about(health.capacity, reported.capacity) ||
         !is_about(health.roomy_capacity, reported.roomy_capacity);
}

std::string first_path_of(const std::filesystem::path& store) {
  const std::filesystem::path file = store / kFirstPathName;
  const auto saved = read_replaceable_file(file, PATH_MAX);
  if (saved && saved->value_or("").starts_with('/')) return **saved;

  const Status kept = saved ? write_private_file(file, store, Replace::kYes) : saved.error();
  if (!kept)
    net::log_warn(kept.error().message, "; with a moved store, this host counts as a new one");
  return store;
}

// The id is derived, not stored: a host that has lost its store is then recognised, and its copies
// are replaced at once.
Hello hello_of(const engine::LocalEngine& agent, const HolderConfig& config) {
  const engine::Network& network = agent.network();
  const HostLabel label{host_name(), network.addresses().front().to_string(),
                        network.config().zone};
  Hasher hasher = Hasher::derive("p2p 1 replica host");
  hasher.update(bytes_of(
      absl::StrCat(label.name, "\n", label.address, "\n", first_path_of(agent.store_folder()))));
  return {PeerId{hasher.finish().bytes},
          random_seed(),
          label,
          config.space,
          config.grace,
          0,
          kProgramVersion,
          Role::kHolder,
          config.operators,
          kMaxReplicasOfHost};
}

// The op "drain". The engine and the service must outlive the session.
class DrainSession : public agent::Session {
 public:
  DrainSession(engine::LocalEngine& engine, HolderService& service,
               const agent::DrainRequest& request, agent::Tell tell)
      : engine_(engine),
        service_(service),
        drains_(!request.undo),
        user_(request.user),
        tell_(std::move(tell)),
        replicas_(drains_ ? service.holder().count(CopyState::kComplete) : 0),
        timer_(engine.loop(), [this] { check(); }) {
    if (request.timeout > Duration::zero()) deadline_ = net::Loop::now() + request.timeout;
    service.set_draining(drains_);
    timer_.arm(net::Loop::now());
  }

 private:
  void check() {
    const Holder& holder = service_.holder();
    if (holder.is_draining() != drains_)
      return tell_(exists_error("another `p2p drain` has reversed this one"));
    if (holder.role() == Role::kStopping)
      return tell_(unreachable_error("the agent is stopping, and was not drained"));
    Handover left = drains_ ? holder.handover().value_or(Handover()) : Handover();
    if (drains_ && left.remaining == 0 && service_.has_unknown_replicas())
      left = {1, 0,
              "the list of this host's replicas was corrupt, and the cluster may still be "
              "reassigning them"};
    if (left.remaining == 0 && !holder.has_unsaved_changes())
      return tell_(agent::event_of(
          "done", agent::DrainResult{replicas_, drains_, service_.can_save(), unreplicated()}));
    if (left.moving == 0 && left.reason.empty() && holder.count(CopyState::kNoSource) > 0)
      left.reason = "a copy is corrupt, and no other host has an intact one; see `p2p replicas`";
    if (const std::string problem = service_.link_problem(); !problem.empty())
      left.reason = problem;
    if (net::Loop::now() >= deadline_)
      return tell_(unreachable_error(
          Cause::kTimeout, "timed out with ", counted(left.remaining, "replica"),
          " left to hand over", left.reason.empty() ? "" : ": ", left.reason,
          ". Do not switch this host off; it goes on draining until `p2p drain --undo`"));
    const nlohmann::json event = agent::event_of(
        "progress",
        agent::DrainProgress{std::max<std::size_t>(replicas_, left.remaining), left.remaining,
                             std::min(left.moving, left.remaining), left.reason});
    if (left.remaining > 0 && std::exchange(last_event_, event) != event) tell_(event);
    timer_.arm(net::Loop::now() + kDrainCheckInterval);
  }

  std::vector<std::string> unreplicated() const {
    std::vector<std::string> titles;
    for (const engine::ContentReport& report : engine_.report())
      if (drains_ && !report.is_replica && !owners_of(report.record).empty())
        titles.push_back(engine_.is_visible(report.record.content, user_)
                             ? report.record.title()
                             : "another user's content");
    return titles;
  }

  engine::LocalEngine& engine_;
  HolderService& service_;
  const bool drains_;
  const engine::Requester user_;
  const agent::Tell tell_;
  const std::size_t replicas_;
  Time deadline_ = kNever;
  nlohmann::json last_event_;
  net::Timer timer_;
};

}  // namespace

Status check_can_hold(const engine::LocalEngine& agent) {
  const engine::NetworkConfig& network = agent.network().config();
  if (network.cluster_keys.empty())
    return usage_error(
        "--replica-space needs a --cluster-key, or anybody could fill this host's disk");
  if (network.trackers.empty() && !network.gossip)
    return usage_error(
        "--replica-space needs a --tracker, or --gossip or --join: trackers and members "
        "keep the requests");
  return {};
}

HolderService::HolderService(engine::LocalEngine& agent, HolderConfig config,
                             const HolderState& stored, bool was_corrupt)
    : agent_(agent),
      config_(std::move(config)),
      holder_(hello_of(agent, config_), stored, net::Loop::now(), clock_of(agent)),
      saved_extras_(encode_holder_extras({})),
      tick_timer_(agent.loop(), [this] { tick(); }),
      drain_timer_(agent.loop(), [this] { drain(); }) {
  if (was_corrupt) unknown_ = keep_all(agent_);
  drain();
  is_starting_ = false;
  if (holder_.is_draining()) {
    saved_extras_.clear();
    net::log_warn("this host is drained, and takes no replicas until `p2p drain --undo`");
  }
  tick();
}

void HolderService::set_space(std::uint64_t space) {
  holder_.set_space(space);
  wake();
}

void HolderService::set_draining(bool is_draining) {
  if (holder_.is_draining() != is_draining)
    net::log_info(is_draining ? "draining: handing the replicas to other hosts"
                              : "no longer draining");
  holder_.set_draining(is_draining);
  wake();
}

std::string HolderService::link_problem() const {
  return links_ && links_->connected() == 0 ? links_->problem().message : "";
}

void HolderService::stop(std::function<void()> done) {
  holder_.set_stopping();
  wake();
  stop_timer_.emplace(
      agent_.loop(), std::bind_front(&HolderService::await_handover, this, net::Loop::now(), done));
  await_handover(net::Loop::now(), done);
}

void HolderService::await_handover(Time began, const std::function<void()>& done) {
  const Time now = net::Loop::now();
  const auto handover = holder_.count(CopyState::kComplete) > 0 ? holder_.handover() : Handover();
  // A planner, or a host that can take a last copy, may be just starting.
  const bool may_improve = (!handover || handover->remaining > 0) && now - began < kHandoverTime;
  if (may_improve || (handover && handover->moving > 0 && now - began < kStopTimeout))
    return stop_timer_->arm(now + kHandoverPoll);
  if (!handover || handover->remaining > 0)
    net::log_warn(handover ? "no other running host has " +
                                 counted(handover->remaining, "replica") + " of this one"
                           : "a tracker or member did not respond, so this host may have the "
                             "last copy of a replica",
                  "; start it again, and run `p2p drain` before you discard its disk");
  is_stopped_ = true;
  if (links_)
    links_->flush();  // without the role, planners would take this for a change of planners
  links_.reset();
  tick_timer_.arm(kNever);
  done();
}

void HolderService::drain() {
  while (!is_stopped_) {
    const std::optional<HolderAction> action = holder_.poll_action();
    if (!action) break;
    if (const auto* start = std::get_if<StartCopy>(&*action)) {
      start_copy(*start);
    } else if (const auto* drop = std::get_if<DropCopy>(&*action)) {
      const auto dropped = copies_.extract(drop->id);
      if (dropped && dropped.mapped()->is_intact())
        net::log_info("no longer keeping a replica of " + dropped.mapped()->request().name);
    } else if (const auto* purge = std::get_if<Purge>(&*action)) {
      holder_.on_kept(purge->request->id, purge_items(agent_, *purge->request));
    } else if (const auto* refusal = std::get_if<Refusal>(&*action)) {
      net::log_warn("refused a change of " + refusal->request->title() +
                    ": it lacks the signature of an operator or of the request's maker");
    } else {
      save();
    }
  }
}

void HolderService::start_copy(const StartCopy& start) {
  std::unique_ptr<StoredCopy>& copy = copies_[start.request->id];
  if (!copy && !is_starting_)
    net::log_info("keeping a replica of ", start.request->name, ", ",
                  format_bytes(start.request->bytes()));
  copy = std::make_unique<StoredCopy>(
      agent_, kept_, start, std::move(copy),
      [this, request = start.request](const Status& outcome) { on_outcome(*request, outcome); });
  if (!is_starting_) return copy->fetch();
  // Otherwise a planner could prefer a download elsewhere to this copy, whose files are still being
  // examined. tick() corrects the claim if they are damaged.
  if (copy->restore()) holder_.on_complete(start.request->id);
}

void HolderService::on_outcome(const Request& request, const Status& outcome) {
  if (is_stopped_) return;
  if (outcome) {
    holder_.on_complete(request.id);
    if (request.is_image && config_.on_image) config_.on_image(request);
  } else {
    const Error why = outcome.error().reworded(redact_secrets(outcome.error().message));
    net::log_warn("cannot keep a replica of ", request.name, ": ", why.message);
    holder_.on_failed(request.id, why, net::Loop::now());
  }
  wake();
}

// The cache would log each failed attempt, so the outcome bypasses it.
void HolderService::save() {
  HolderState state = holder_.stored();
  const Bytes extras = encode_holder_extras(state);
  const auto saved = std::make_shared<Status>();
  agent_.cache().change(
      [stored = std::move(state.requests), extras = extras != saved_extras_ ? extras : Bytes(),
       saved, last = encoded_](const engine::Catalog& catalog) {
        const auto write = [&](const char* name, const Bytes& bytes) {
          if (*saved && !bytes.empty())
            *saved = write_file_atomically(catalog.folder() / name, text_of(bytes));
        };
        write(kHolderFileName, encode_holder_file(stored, last.get()));
        write(kHolderExtrasName, extras);
        return Status();
      },
      lifetime_.guard([this, saved, extras](const Status&) {
        const Time now = net::Loop::now();
        *saved ? saving_.on_success(now) : saving_.on_failure(saved->error().message, now);
        saved_extras_ = *saved ? extras : Bytes();
        holder_.on_saved(*saved, now);
        wake();
      }));
}

void HolderService::report_health(Time now) {
  if (now >= space_due_) {
    space_ = agent_.space();
    const auto entries = static_cast<Duration::rep>(agent_.totals().contents);
    space_due_ = now + std::min(entries * kSpaceAgePerEntry, kMaxSpaceAge);
  }

  std::vector<std::string> problems;
  if (!agent_.network().key_file_problem().empty())
    problems.emplace_back("its key file is invalid");
  if (saving_.is_down()) problems.push_back(saving_.warning());
  if (space_.free_bytes < space_.reserve_bytes)
    problems.emplace_back("its disk is fuller than --min-free allows");
  if (const node::OwnerService* owner = agent_.network().node().owner_service();
      owner && !owner->state_problem().empty())
    problems.push_back(owner->state_problem());
  if (const std::size_t failed = holder_.count(CopyState::kFailed); failed > 0)
    problems.push_back("it cannot store " + counted(failed, "replica"));
  const net::BandwidthLimits& limits = agent_.network().config().limits;
  const Health health{space_.free_bytes,
                      space_.capacity,
                      space_.roomy_capacity,
                      absl::StrJoin(problems, "; "),
                      space_.pinned_replica_bytes,
                      RateLimits{limits.up, limits.down, limits.peer_up, limits.peer_down}};
  if (is_worth_reporting(health, reported_)) holder_.set_health(reported_ = health);
}

void HolderService::release_unknown(Time now) {
  if (unknown_.empty()) return;
  unknown_until_ =
      links_->connected() == 0
          ? kNever
          : std::min(unknown_until_, now + std::max(config_.grace, kDefaultGrace) + kReassignTime);
  if (now < unknown_until_) return;
  unknown_.clear();
  agent_.cache().change(
      [](const engine::Catalog& catalog) {
        std::error_code ignored;
        std::filesystem::remove(corrupt_file(catalog), ignored);
        return Status();
      },
      nullptr);
}

void HolderService::tick() {
  const Time now = net::Loop::now();
  const engine::NetworkConfig& network = agent_.network().config();
  if (network.trackers.empty() && !network.gossip && copies_.empty()) return;
  tick_timer_.arm(now + kHolderTick);
  holder_.set_clock(clock_of(agent_));
  report_health(now);
  if (!links_)
    links_.emplace(agent_.network().node(), network.trackers, holder_, [this] { drain(); });
  // An agent without replicas loses nothing beside a tracker that is no planner.
  if (links_->connected() > 0 || holder_.role() == Role::kCache) {
    connected_at_ = now;
    health_.on_success(now);
  } else if (const Error problem = links_->problem();
             problem.code == ErrorCode::kRefused || now - connected_at_ > kPlannerOutage) {
    health_.on_failure(problem.message, now);
  }
  // Each item has its turn once per grace time.
  kept_.check_files(to_seconds(kHolderTick) / to_seconds(std::min(config_.grace, kDefaultGrace)));
  report_damage();
  release_unknown(now);
  wake();
}

void HolderService::report_damage() {
  const std::set<ContentId> damaged = kept_.take_damaged();
  if (damaged.empty()) return;
  for (const auto& [id, copy] : copies_)
    if (copy->has_any(damaged)) holder_.on_damaged(id);
}

agent::HolderStatus HolderService::status() const {
  return {.space_bytes = holder_.space(),
          .used_bytes = holder_.footprint().bytes(),
          .complete = holder_.count(CopyState::kComplete),
          .fetching = holder_.count(CopyState::kFetching),
          .failed = holder_.count(CopyState::kFailed) + holder_.count(CopyState::kNoSource),
          .planners = links_ ? links_->connected() : 0,
          .draining = holder_.is_draining(),
          .problem = holder_.role() == Role::kCache ? ""
                     : saving_.is_down()            ? saving_.warning()
                                                    : link_problem()};
}

void HolderService::add_metrics(http::MetricsText& metrics) const {
  const agent::HolderStatus now = status();
  metrics.gauge("p2p_agent_replicas", "Replicas assigned to this agent, by state.");
  metrics.sample(now.complete, {{"state", "complete"}});
  metrics.sample(now.fetching, {{"state", "fetching"}});
  metrics.sample(now.failed, {{"state", "failed"}});
  metrics.gauge("p2p_agent_replica_bytes", "Size of the replicas assigned to this agent.",
                now.used_bytes);
  metrics.gauge("p2p_agent_replica_space_bytes", "Replica space that this agent offers.",
                now.space_bytes);
  metrics.gauge("p2p_agent_replica_planners", "Trackers and members that this agent reports to.",
                now.planners);
  metrics.gauge("p2p_agent_draining", "1 from `p2p drain` until `p2p drain --undo`.",
                holder_.is_draining() ? 1 : 0);
}

AgentReplicas::AgentReplicas(engine::LocalEngine& agent, agent::Control& control,
                             HolderConfig config)
    : agent_(agent), config_(std::move(config)), load_timer_(agent.loop(), [this] { load(); }) {
  control.serve(ReplicateOrder::kOp, replicate_service(agent));
  control.serve(agent::ReplicasRequest::kOp, replicas_service(agent));
  control.serve(agent::HostsRequest::kOp, hosts_service(agent));
  const engine::Network& network = agent.network();
  if (network.config().gossip)
    network.node().owner_service()->keep_state(agent.store_folder() / "control");
  if (!network.config().cluster_keys.empty()) {
    if (network.config().gossip) planner_.emplace(network.node(), config_.operators);
    control.serve<agent::DrainRequest>(
        [this](const auto& request, const agent::Tell& tell) -> agent::Started {
          if (!holder_) return io_error(loading_.warning());
          return std::make_unique<DrainSession>(agent_, *holder_, request, tell);
        });
    control.serve<agent::HolderStatusRequest>([this](const auto&, const agent::Tell& tell) {
      tell(nlohmann::json(status()));
      return nullptr;
    });
  }
  load();
}

// Until the list is readable, this host reports to no planner, and so counts as down.
void AgentReplicas::load() {
  const engine::Catalog& catalog = *agent_.cache().catalog();
  const Time now = net::Loop::now();
  const auto loaded = load_state(catalog);
  if (!loaded) {
    if (!loading_.is_down()) marks_ = keep_all(agent_);
    loading_.on_failure(loaded.error().message, now);
    return load_timer_.arm(now + net::kStateRetryInterval);
  }
  loading_.on_success(now);
  const auto earlier_marks = std::exchange(marks_, {});  // kept until others replace them
  if (!agent_.network().config().cluster_keys.empty()) {
    holder_.emplace(agent_, config_, loaded->state, loaded->was_corrupt);
    return;
  }
  // A lost configuration must not make the replicas evictable.
  if (loaded->was_corrupt) marks_ = keep_all(agent_);
  for (const StoredRequest& stored : loaded->state.requests)
    for (const Item& item : stored.request->items)
      if (stored.is_held) marks_.push_back(agent_.keep(item.content, stored.request->owner_text()));
  if (!marks_.empty())
    net::log_warn(
        "this store has replicas, which are kept, but need the --cluster-key to be "
        "served. If the host has left the cluster, remove ",
        (catalog.folder() / kHolderFileName).string(), "* and restart the agent");
}

agent::HolderStatus AgentReplicas::status() const {
  if (holder_) return holder_->status();
  return {.space_bytes = config_.space, .problem = loading_.warning()};
}

void AgentReplicas::set_space(std::uint64_t space) {
  config_.space = space;
  if (holder_) holder_->set_space(space);
}

void AgentReplicas::stop(std::function<void()> done) {
  load_timer_.arm(kNever);
  holder_ ? holder_->stop(std::move(done)) : done();
}

void AgentReplicas::add_metrics(http::MetricsText& metrics) const {
  if (holder_) holder_->add_metrics(metrics);
  if (planner_ && planner_->has_hosts()) planner_->add_metrics(metrics);
}

}  // namespace p2p::replica
