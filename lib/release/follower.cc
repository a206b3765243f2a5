#include "release/follower.h"

#include <algorithm>
#include <fstream>
#include <utility>

#include "absl/strings/str_cat.h"
#include "base/exit_code.h"
#include "base/units.h"
#include "crypto/digest.h"
#include "net/log.h"
#include "os/host_name.h"
#include "os/private_file.h"
#include "os/state_file.h"
#include "release/earlier_versions.h"
#include "release/service_access.h"

namespace p2p::release {
namespace {

constexpr const char* kRecordFile = ".last-word";
constexpr const char* kHostKeyFile = ".host-key";
constexpr const char* kMemoryFile = ".rollout";
constexpr const char* kLockFile = ".follow-lock";
constexpr std::size_t kMaxHostKeyBytes = 100;
constexpr Duration kHealthCheck = std::chrono::seconds(3);
constexpr Duration kStalenessCheck = std::chrono::hours(24);

// Clones of an image differ in at least one of these. The last file is readable only by root.
std::uint32_t machine_of(const ReleasesFolder& folder) {
  std::error_code ignored;
  std::string facts =
      absl::StrCat(host_name(), "\n", std::filesystem::canonical(folder.path(), ignored).string());
  for (const char* file : {"/etc/machine-id", "/sys/class/dmi/id/product_uuid"}) {
    std::string line;
    std::getline(std::ifstream(file), line);
    absl::StrAppend(&facts, "\n", line);
  }
  return std::max(
      static_cast<std::uint32_t>(
          get_u64(Hasher::derive("p2p 1 machine").update(bytes_of(facts)).finish().bytes.data())),
      1u);
}

HostId host_of(const FollowedFolder& folder) {
  return {folder.host_key.id(), machine_of(folder.releases)};
}

Result<std::optional<HostMemory>> load_memory(const std::filesystem::path& file) {
  P2P_ASSIGN(const auto stored, read_replaceable_file(file, kMaxHostMemoryBytes));
  if (!stored) return std::optional<HostMemory>();
  const auto decoded = HostMemory::decode(bytes_of(*stored));
  if (!decoded) net::log_warn(file.string() + " is corrupt, and is replaced");
  return std::optional(decoded.value_or(HostMemory()));
}

Status write_memory(const ReleasesFolder& folder, const HostMemory& memory) {
  return write_private_file(folder.path() / kMemoryFile, std::string(text_of(memory.encode())),
                            Replace::kYes);
}

HostRollout make_rollout(FollowedFolder& folder, const FollowerConfig& config) {
  // A full disk must not keep the host from a rollback.
  if (const Status migrated = folder.migrate(config.zone); !migrated)
    net::log_warn(migrated.error().message);

  HostMemory memory = folder.memory.value_or(HostMemory());
  // An operator removes the record to let the folder follow another name, or another history.
  if (!folder.record.exists) memory = {.run = memory.run};
  // The clock keeps the number rising even if the file was lost.
  memory.run = std::max(memory.run + 1, static_cast<std::uint64_t>(unix_time()));
  RolloutConfig rollout{host_of(folder), config.zone};
  if (!config.check.empty()) rollout.check_interval = config.check_interval;
  rollout.rolls_back = config.rolls_back;
  return {std::move(rollout), std::move(memory), folder.releases.current()};
}

// Not P2P_RELEASE, which would change what a `p2p fetch` in the command gets.
void set_variables(CommandOptions& options, const ReleasesFolder& folder, const Installation& own,
                   const std::optional<Installation>& previous) {
  auto& variables = options.child.environment;
  variables["P2P_RELEASE_NUMBER"] = absl::StrCat(own.number);
  variables["P2P_RELEASE_PATH"] = folder.path_of(own.content).string();
  variables["P2P_PREVIOUS_RELEASE_NUMBER"] =
      previous && previous->number != 0 ? absl::StrCat(previous->number) : "";
  variables["P2P_PREVIOUS_RELEASE_PATH"] =
      previous ? folder.path_of(previous->content).string() : "";
}

Failure failure_of(const char* what, const CommandResult& result) {
  return {absl::StrCat("its ", what, result.exit_code ? " failed" : " timed out"), result.output};
}

// Reports are short and go to other hosts, so they carry only the kind of an error.
std::string summary_of(const Error& error) {
  if (error.code == ErrorCode::kDiskFull) return "a disk is full";
  for (const ExitMeaning& meaning : kExitMeanings)
    if (meaning.code == exit_code_of(error.code)) return meaning.text;
  return "failed";
}

// False on other errors than a missing file, since fetching the release again would not cure those.
bool is_current_gone(const ReleasesFolder& folder) {
  std::error_code failure;
  return !std::filesystem::exists(folder.path() / "current", failure) && !failure;
}

Result<Signer> load_or_create_host_key(const std::filesystem::path& path) {
  P2P_ASSIGN(const auto text, read_replaceable_file(path, kMaxHostKeyBytes));
  if (text) {
    if (const auto seed = Secret::parse(text->substr(0, text->find('\n'))))
      return Signer::from_seed(*seed);
    net::log_warn(path.string() + " is corrupt; this follower reports as a new host");
  }
  const Secret seed = Secret::random();
  P2P_TRY(write_private_file(path, seed.reveal() + "\n", Replace::kYes));
  return Signer::from_seed(seed);
}

}  // namespace

Result<FollowedFolder> FollowedFolder::claim(const std::filesystem::path& path,
                                             const NameLink& link) {
  std::error_code failure;
  const std::filesystem::path folder = std::filesystem::absolute(path, failure).lexically_normal();
  if (!failure) std::filesystem::create_directories(folder, failure);
  if (failure) return system_error("create", path, failure.value());
  Result<Fd> lock = lock_file(folder / kLockFile);
  if (!lock && lock.error().code == ErrorCode::kExists)
    return exists_error(Cause::kInUse, "another `p2p follow` is running for " + folder.string());
  if (!lock) return lock.error();
  P2P_ASSIGN(StoredRecord record, load_record(folder / kRecordFile, link));
  if (record.is_of_other_name)
    return exists_error(folder.string(),
                        " already follows another name; use another folder, or remove ",
                        (folder / kRecordFile).string(), " to let it follow ", link.name);
  P2P_TRY(ReleasesFolder(folder).previous());
  P2P_ASSIGN(auto memory, load_memory(folder / kMemoryFile));
  P2P_ASSIGN(const Signer key, load_or_create_host_key(folder / kHostKeyFile));
  return FollowedFolder{ReleasesFolder(folder), link, key, *std::move(lock), std::move(record),
                        std::move(memory)};
}

Status FollowedFolder::migrate(const std::string& zone) {
  const std::optional<ContentId> current = releases.current();
  if (!record.verified || !current) return {};

  FolderFacts facts{host_of(*this), zone, record.verified->releases, *current, {}, memory};
  P2P_ASSIGN(const std::vector<ContentId> history, releases.previous());
  if (!history.empty()) facts.previous = history.back();
  // Later versions keep records of their releases. Their lost memory must not pass a canary stage.
  if (!memory && may_exist(releases.records())) facts.memory.emplace();

  const HostMemory migrated = migrated_memory(facts);
  if (std::exchange(memory, migrated) == migrated) return {};
  return write_memory(releases, migrated);
}

Follower::Follower(net::Loop& loop, FollowedFolder folder, FollowerConfig config)
    : loop_(loop),
      folder_(std::move(folder)),
      config_(std::move(config)),
      newest_(folder_.record.verified),
      rollout_(make_rollout(folder_, config_)),
      lookup_health_("the lookup of " + folder_.link.name),
      rollout_timer_(loop,
                     [this] {
                       rollout_.see_current(folder_.releases.current());
                       rollout_.on_timeout(net::Loop::now());
                       drain();
                     }),
      seeder_(std::in_place, loop, thread_, folder_.releases, config_.backend, folder_.link) {
  SessionRequest request{.link = folder_.link, .follows = true, .trackers = config_.trackers};
  if (newest_) request.known = newest_->record;
  session_ = config_.open_session(loop, std::move(request), session_events());
  // The previous run may have been killed before it had installed the stored record's release.
  newest_ ? apply_record() : drain();
  check_staleness();
  health_timer_.arm(net::Loop::now() + kHealthCheck);
}

Duration Follower::stop() {
  lifetime_.end();
  seeder_.reset();
  rollout_.stop(net::Loop::now());
  drain();
  cancel_deployment();
  check_.reset();
  for (net::Timer* timer : {&rollout_timer_, &health_timer_, &staleness_timer_, &draining_timer_})
    timer->arm(kNever);
  return session_->stop();
}

SessionEvents Follower::session_events() {
  SessionEvents events;
  events.on_record = std::bind_front(&Follower::take_record, this);
  events.on_report = [this](ByteView sealed, const ReportLease& lease) {
    if (const auto report = HostReport::open(sealed, folder_.link.secret))
      rollout_.on_report(*report, net::Loop::now(), lease);
  };
  events.on_reports_end = [this](const OwnersPoll& poll) {
    rollout_.on_reports_end(poll, net::Loop::now());
    drain();
  };
  return events;
}

// If two publishers were interrupted, owners may hold different records of the same rank. All hosts
// then choose the same one.
void Follower::take_record(const VerifiedRecord& heard) {
  const auto order = [](const SignedRecord& of) { return std::pair(of.rank(), of.sealed); };
  if (newest_ && order(heard.record) <= order(newest_->record)) return;
  thread_.post([file = folder_.releases.path() / kRecordFile, record = heard.record] {
    save_record(file, record);
  });
  has_reached_owner_ = true;
  newest_ = heard;
  apply_record();
}

void Follower::apply_record() {
  seeder_->update(*newest_);
  rollout_.on_releases(newest_->record.rank(), newest_->releases, net::Loop::now());
  drain();
}

void Follower::drain() {
  while (const auto action = rollout_.poll_action())
    std::visit([this](const auto& one) { act(one); }, *action);
  rollout_timer_.arm(rollout_.next_timeout());
}

void Follower::act(const CancelInstall& action) {
  if (!defer(action, action.is_ordered)) cancel_deployment();
}

// A migration that is cut off may leave a schema on which no release works. Returns false if no
// --before is running.
bool Follower::defer(const RolloutAction& action, bool starts_grace_period) {
  if (!draining_ && !(deployment_ && deployment_->abandon_after_before())) return false;
  const bool is_first = !draining_;
  if (is_first) draining_ = Draining();
  draining_->next = action;

  const std::string hook = "the --before command of release " + deployment_->release().short_hex();
  if (!starts_grace_period) {
    draining_->deadline = kNever;
    if (is_first) net::log_info("letting ", hook, " finish");
  } else if (draining_->deadline == kNever) {
    draining_->deadline = net::Loop::now() + config_.before_grace_period;
    net::log_info("letting ", hook, " finish, for up to ",
                  format_duration(config_.before_grace_period), "; that release is superseded");
  }
  // The rollout may have further actions that replace this one.
  draining_timer_.arm(net::Loop::now());
  return true;
}

void Follower::on_draining_timer() {
  if (!draining_) return;
  if (net::Loop::now() >= draining_->deadline) {
    net::log_warn("cancelling the --before command of release ", deployment_->release().short_hex(),
                  ", which has not finished within ", format_duration(config_.before_grace_period),
                  " of a new order");
    return end_draining();
  }
  draining_timer_.arm(draining_->deadline);

  // A release that is running already needs no change of the folder.
  const ReleasesFolder& releases = folder_.releases;
  const auto* const install =
      draining_->next ? std::get_if<InstallRelease>(&*draining_->next) : nullptr;
  if (install == nullptr || releases.current() != install->release.content) return;
  if (is_current_gone(releases) ||
      (!config_.deploy.command.empty() && releases.is_command_pending()))
    return;
  draining_->next.reset();
  rollout_.on_installed(std::nullopt, true, net::Loop::now());
  drain();
}

void Follower::end_draining() {
  const std::optional<RolloutAction> next = std::move(draining_->next);
  cancel_deployment();
  if (next) std::visit([this](const auto& one) { act(one); }, *next);
}

void Follower::cancel_deployment() {
  draining_.reset();
  if (!deployment_) return;
  deployment_.reset();
  // The deployment may have been about to switch.
  thread_.post([] {}, lifetime_.guard([this] {
    if (const auto id = folder_.releases.current(); id && folder_.releases.has(*id))
      rollout_.set_current(*id);
  }));
}

// With --keep 1 the last good release is replaced, unless the new one is still on trial.
std::vector<ContentId> Follower::retained() const {
  return config_.deploy.keep > 1 || is_on_trial_ ? retained_ : std::vector<ContentId>();
}

void Follower::act(const RetainReleases& action) {
  retained_ = action.contents;
  if (deployment_) deployment_->set_retained(retained());
}

void Follower::act(const InstallRelease& action) {
  const ContentId id = action.release.content;
  const bool needs_same_hook = deployment_ && deployment_->release() == id;
  if (defer(action, action.is_ordered && !needs_same_hook)) return;

  cancel_deployment();
  is_on_trial_ = action.release.canary || config_.rolls_back || !config_.check.empty();
  set_variables(config_.deploy.command_options, folder_.releases, {id, action.release.number},
                action.previous);
  start_deployment([this, id](const Result<Outcome>& outcome) { on_deployed(id, outcome); });
  deployment_->install(action.release.link(folder_.link));
}

void Follower::act(const SwitchRelease&) {
  check_.reset();
  deployment_->resume();
}

void Follower::act(const PrefetchRelease& action) {
  if (draining_) {
    draining_->next = action;
    return;
  }

  start_deployment([this](const Result<Outcome>& outcome) {
    if (!outcome) net::log_warn("cannot prefetch the next release: " + outcome.error().message);
    rollout_.on_prefetched(outcome.has_value(), net::Loop::now());
    deployment_.reset();
    drain();
  });
  if (const auto current = folder_.releases.current()) deployment_->set_retained({*current});
  deployment_->prefetch(action.release.link(folder_.link));
}

void Follower::start_deployment(std::function<void(const Result<Outcome>&)> on_done) {
  DeployOptions options = config_.deploy;
  options.retain = retained();
  options.allows_empty = true;  // `publish` has asked its user
  DeployEvents events{std::move(on_done)};
  events.on_invalidate = [this](const ContentId& content) { seeder_->close(content); };
  events.on_moved = [this](const ContentId& content) { seeder_->reopen(content); };
  events.on_fetched = [this](std::unique_ptr<engine::Handle> handle,
                             const engine::FetchProgress& progress) {
    net::log_info("fetched ", progress.name, ": ", format_bytes(progress.bytes_total), " in ",
                  format_duration(progress.elapsed), "; downloaded ",
                  format_bytes(progress.bytes_fetched));
    seeder_->adopt(std::move(handle), *newest_);
  };
  // The deployment goes on after these calls, so the actions are left to the timer.
  events.on_staged = [this] {
    rollout_.on_staged(net::Loop::now());
    rollout_timer_.arm(net::Loop::now());
  };
  events.on_command = [this] {
    rollout_.on_switched(net::Loop::now());
    rollout_timer_.arm(net::Loop::now());
  };
  deployment_.emplace(loop_, thread_, folder_.releases, config_.backend, std::move(options),
                      std::move(events));
}

void Follower::on_deployed(const ContentId& id, const Result<Outcome>& outcome) {
  if (!outcome) net::log_warn(outcome.error().message);
  if (draining_) {
    if (outcome) net::log_info("the --before command of release ", id.short_hex(), " has finished");
    return end_draining();
  }

  std::optional<Failure> failure;
  if (!outcome) {
    const std::optional<CommandResult>& command = deployment_->failed_command();
    const char* const hook = folder_.releases.current() == id ? "command" : "--before command";
    failure = command ? failure_of(hook, *command) : Failure{summary_of(outcome.error())};
    if (deployment_->has_failed_to_link())
      failure = {"its shared paths cannot be linked; see its log"};
    if (deployment_->has_skipped_command())
      failure = {"its command was skipped, since files that it changes cannot be restored"};
  }
  deployment_.reset();
  seeder_->update(*newest_);
  rollout_.on_installed(failure,
                        folder_.releases.current() == id && !is_current_gone(folder_.releases),
                        net::Loop::now());
  drain();
}

// It must not overtake the report with a claim.
void Follower::act(const PollReports& action) {
  thread_.post([] {}, lifetime_.guard([this, action] { session_->request_reports(action.scope); }));
}

void Follower::act(const RunCheck& action) {
  CommandOptions options = config_.deploy.command_options;
  set_variables(options, folder_.releases, action.installed, action.previous);
  options.output = CommandOptions::Output::kCapture;
  if (options.timeout == Duration::zero() || options.timeout > kCheckTimeout)
    options.timeout = kCheckTimeout;
  check_.emplace(loop_, thread_, options,
                 [this](const CommandResult& result) { on_checked(result); });
  if (const Status started = check_->start(config_.check); !started)
    rollout_.on_checked(Failure{"its check could not be started", started.error().message},
                        net::Loop::now());
}

void Follower::on_checked(const CommandResult& result) {
  std::optional<Failure> failure;
  if (!result.has_succeeded()) failure = failure_of("check", result);
  rollout_.see_current(folder_.releases.current());
  rollout_.on_checked(failure, net::Loop::now());
  drain();
}

void Follower::act(const SaveMemory& action) {
  thread_.post([folder = folder_.releases, memory = action.memory] {
    if (const Status saved = write_memory(folder, memory); !saved)
      net::log_warn(saved.error().message);
  });
}

void Follower::act(const SendReport& action) {
  HostReport report = action.report;
  report.name = host_name();
  report.is_root_only = is_current_root_only(folder_.releases);
  const bool is_same_state = reported_.since != 0 && report.release == reported_.release &&
                             report.state == reported_.state;
  report.since = is_same_state ? reported_.since : unix_time();
  reported_ = report;
  if (config_.on_report) config_.on_report(report);
  tracker::FollowerReport sent{action.is_polled,
                               report.seal(folder_.host_key, folder_.link.secret)};
  if (report.number != 0)
    sent.shown = {
        folder_.link.name, report.number, static_cast<std::uint8_t>(report.state), report.runs, "",
        action.shown};
  sent.mark = action.mark;
  // Without it, a host on trial would seem to have died of the release once its agent is stopped.
  const Bytes last =
      action.is_polled || action.mark.turn.state == tracker::Turn::State::kSwitching
          ? as_stopped(report, action.shown).seal(folder_.host_key, folder_.link.secret)
          : Bytes();
  const auto send = [this, sent, action, last] {
    session_->report(sent, action.to_all_owners, last);
  };
  // A report follows the saved memory that it depends on. The last one cannot wait for that.
  seeder_ ? thread_.post([] {}, lifetime_.guard(send)) : send();
}

void Follower::act(const RolloutNews& news) {
  const std::string& name = folder_.link.name;
  const std::string release = absl::StrCat("release ", news.release.number, " of ", name);
  switch (news.kind) {
    case RolloutNews::Kind::kNewRelease:
      return net::log_info("found ", release, news.release.note.empty() ? "" : ": ",
                           news.release.note);
    case RolloutNews::Kind::kHealthy:
      net::log_info(release + " is current in " + folder_.releases.path().string());
      if (config_.on_current) config_.on_current();
      return;
    case RolloutNews::Kind::kFailed:
      if (const auto reason = rollout_.newcomer_reason(); reason && news.is_current)
        net::log_info("this host's health is no evidence against a release, since ",
                      describe(*reason));
      return net::log_warn(
          release, news.is_current ? " is current, but " : " could not be installed: ", news.why,
          news.retry ? ". Retrying in " + format_duration(*news.retry) : "");
    case RolloutNews::Kind::kRollingBack:
      return net::log_warn("rolling back to " + release);
    case RolloutNews::Kind::kWaiting:
      return net::log_info("waiting for the canaries: " + news.why);
    case RolloutNews::Kind::kQueued:
      return net::log_info(release, " is on this host, and ", news.why);
    case RolloutNews::Kind::kStaying:
      return net::log_warn("keeping the current release: " + news.why);
  }
}

void Follower::check_health() {
  health_timer_.arm(net::Loop::now() + kHealthCheck);
  check_owners();
  if (deployment_ || !is_current_gone(folder_.releases) ||
      !rollout_.on_current_lost(net::Loop::now()))
    return;
  net::log_warn("the current release of ", folder_.link.name, " has disappeared from ",
                folder_.releases.path().string());
  drain();
}

void Follower::check_owners() {
  const Time now = net::Loop::now();
  const OwnerStatus status = session_->status();
  tracker_health_.update({status.trackers.begin(), status.trackers.end()}, now);
  if (!status.problem.empty()) return lookup_health_.on_failure(status.problem, now);
  has_reached_owner_ = true;
  if (lookup_health_.state() == net::ServiceHealth::State::kUp) return;
  lookup_health_.on_success(now);
  if (!newest_)
    net::log_info("nothing has been published as " + folder_.link.name +
                  " yet; waiting for the first release");
}

void Follower::check_staleness() {
  staleness_timer_.arm(net::Loop::now() + kStalenessCheck);
  if (newest_) warn_if_stale(folder_.link, newest_->releases);
}

}  // namespace p2p::release
