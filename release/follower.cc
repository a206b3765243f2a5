#include "release/follower.h"

#include <unistd.h>

#include <utility>

#include "absl/strings/str_cat.h"
#include "base/exit_code.h"
#include "base/units.h"
#include "net/log.h"
#include "os/private_file.h"

namespace p2p::release {
namespace {

constexpr const char* kRecordFile = ".last-word";
constexpr const char* kHostKeyFile = ".host-key";
constexpr const char* kLockFile = ".follow-lock";
constexpr std::size_t kMaxHostKeyBytes = 100;
constexpr Duration kHealthCheck = std::chrono::seconds(3);
constexpr Duration kStalenessCheck = std::chrono::hours(24);

std::string host_name() {
  char name[kMaxHostNameBytes + 1] = "";
  gethostname(name, kMaxHostNameBytes);
  return name;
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
  if (const auto text = read_whole_file(path, kMaxHostKeyBytes))
    if (const auto seed = Secret::parse(text->substr(0, text->find('\n'))))
      return Signer::from_seed(*seed);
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
    return Error{ErrorCode::kExists, "another `p2p follow` runs for " + folder.string()};
  if (!lock) return lock.error();
  if (is_record_of_other_name(folder / kRecordFile, link))
    return Error{ErrorCode::kExists,
                 absl::StrCat(folder.string(),
                              " follows another name already; use another folder, or remove ",
                              (folder / kRecordFile).string(), " to let it follow ", link.name)};
  P2P_ASSIGN(const Signer key, load_or_create_host_key(folder / kHostKeyFile));
  return FollowedFolder{ReleasesFolder(folder), link, key, *std::move(lock)};
}

Follower::Follower(net::Loop& loop, FollowedFolder folder, FollowerConfig config)
    : loop_(loop),
      folder_(std::move(folder)),
      config_(std::move(config)),
      newest_(load_record(folder_.releases.path() / kRecordFile, folder_.link)),
      rollout_(folder_.host_key.id(), config_.zone, folder_.releases.current()),
      lookup_health_("the lookup of " + folder_.link.name),
      rollout_timer_(loop,
                     [this] {
                       rollout_.on_timeout(net::Loop::now());
                       drain();
                     }),
      health_timer_(loop, [this] { check_health(); }),
      staleness_timer_(loop, [this] { check_staleness(); }),
      seeder_(std::in_place, loop, folder_.releases, config_.backend, folder_.link) {
  SessionRequest request{.link = folder_.link, .follows = true, .trackers = config_.trackers};
  if (newest_) request.known = newest_->record;
  session_ = config_.open_session(loop, std::move(request), session_events());
  // The previous run may have been killed before it had installed the stored record's release.
  if (newest_) apply_record();
  check_staleness();
  health_timer_.arm(net::Loop::now() + kHealthCheck);
}

Duration Follower::stop() {
  deployment_.reset();
  seeder_.reset();
  for (net::Timer* timer : {&rollout_timer_, &health_timer_, &staleness_timer_}) timer->arm(kNever);
  return session_->stop();
}

SessionEvents Follower::session_events() {
  SessionEvents events;
  events.on_record = [this](const SignedRecord& record, const ReleaseList& releases) {
    save_record(folder_.releases.path() / kRecordFile, record);
    newest_ = {record, releases};
    apply_record();
  };
  events.on_report = [this](ByteView sealed) {
    if (const auto report = HostReport::open(sealed, folder_.link.secret))
      rollout_.on_report(*report, net::Loop::now());
  };
  events.on_reports_end = [this] {
    rollout_.on_reports_end(net::Loop::now());
    drain();
  };
  return events;
}

void Follower::apply_record() {
  seeder_->update(*newest_);
  rollout_.on_releases(newest_->releases, net::Loop::now());
  drain();
}

void Follower::drain() {
  while (const auto action = rollout_.poll_action())
    std::visit([this](const auto& one) { act(one); }, *action);
  rollout_timer_.arm(rollout_.next_timeout());
}

void Follower::act(const NewRelease& action) {
  deployment_.reset();
  const Release& release = action.release;
  net::log_info(absl::StrCat(folder_.link.name, " is release ", release.number, " now",
                             release.note.empty() ? "" : ": ", release.note));
}

void Follower::act(const InstallRelease& action) {
  const ContentId id = action.release.content;
  DeployEvents events;
  events.on_done = [this, id](const Result<Outcome>& outcome) { on_deployed(id, outcome); };
  events.on_invalidate = [this](const ContentId& content) { seeder_->close(content); };
  events.on_fetched = [this](std::unique_ptr<engine::Handle> handle,
                             const net::FetchProgress& progress) {
    net::log_info(absl::StrCat(
        "fetched ", progress.name, ": downloaded ", format_bytes(progress.bytes_fetched), " of ",
        format_bytes(progress.bytes_total), " in ", format_duration(progress.elapsed)));
    seeder_->adopt(std::move(handle), *newest_);
  };
  deployment_.emplace(loop_, folder_.releases, config_.backend, config_.deploy, std::move(events));
  deployment_->install(action.release.link(folder_.link));
}

void Follower::on_deployed(const ContentId& id, const Result<Outcome>& outcome) {
  std::string failure;
  if (!outcome) {
    net::log_warn(outcome.error().message);
    failure = deployment_->command_failed() ? "its command failed" : summary_of(outcome.error());
  }
  deployment_.reset();
  seeder_->update(*newest_);
  rollout_.on_installed(failure,
                        folder_.releases.current() == id && !is_current_gone(folder_.releases),
                        net::Loop::now());
  drain();
}

void Follower::act(const PollCanaries&) { session_->request_reports(true); }

void Follower::act(const ReportState& action) {
  const NameLink& link = folder_.link;
  const HostReport report{folder_.host_key.id(), host_name(), action.number, action.state,
                          unix_time(),           action.why,  action.runs};
  session_->report({action.is_canary, report.seal(folder_.host_key, link.secret),
                    tracker::ShownFollower{link.name, action.number,
                                           static_cast<std::uint8_t>(action.state), action.runs}});
  const std::string release = absl::StrCat("release ", action.number, " of ", link.name);
  switch (action.state) {
    case FollowerState::kFetching:
      return;
    case FollowerState::kCurrent:
      net::log_info(release + " is current in " + folder_.releases.path().string());
      if (config_.on_current) config_.on_current();
      return;
    case FollowerState::kFailed:
      return net::log_warn(absl::StrCat(
          release, action.runs == action.number ? " is current, but " : " could not be installed: ",
          action.why, ". Next try in ", format_duration(action.retry)));
    case FollowerState::kWaiting:
      if (action.why.empty()) return;
      return action.has_failed ? net::log_warn("this host stays as it is: " + action.why)
                               : net::log_info("this host waits for the canaries: " + action.why);
  }
}

void Follower::check_health() {
  health_timer_.arm(net::Loop::now() + kHealthCheck);
  check_owners();
  if (deployment_ || !is_current_gone(folder_.releases) || !rollout_.on_current_lost()) return;
  net::log_warn(absl::StrCat("the current release of ", folder_.link.name, " has disappeared from ",
                             folder_.releases.path().string()));
  drain();
}

void Follower::check_owners() {
  const Time now = net::Loop::now();
  const OwnerStatus status = session_->status();
  tracker_health_.update({status.trackers.begin(), status.trackers.end()}, now);
  if (!status.problem.empty()) return lookup_health_.on_failure(status.problem, now);
  if (lookup_health_.state() == net::ServiceHealth::State::kUp) return;
  lookup_health_.on_success(now);
  if (!newest_)
    net::log_info("nothing has been published as " + folder_.link.name +
                  " yet; this host waits for it");
}

void Follower::check_staleness() {
  staleness_timer_.arm(net::Loop::now() + kStalenessCheck);
  if (newest_) warn_if_stale(folder_.link, newest_->releases);
}

}  // namespace p2p::release
