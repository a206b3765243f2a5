// p2p follow: keeps a folder of this host at the newest release of a name.
#include <unistd.h>

#include <algorithm>
#include <memory>
#include <optional>
#include <utility>

#include "absl/strings/str_cat.h"
#include "base/exit_code.h"
#include "base/hex_id.h"
#include "base/units.h"
#include "net/log.h"
#include "node/link_owners.h"
#include "os/key_file.h"
#include "os/private_file.h"
#include "os/service_notify.h"
#include "release/rollout.h"
#include "tools/p2p/commands.h"
#include "tools/p2p/gossip_options.h"
#include "tools/p2p/names.h"
#include "tools/p2p/release_script.h"
#include "tools/p2p/script_run.h"

namespace p2p::cli {
namespace {

struct FollowOptions {
  std::string link, into, then, cluster_key, zone;
  unsigned keep = 3;
};

constexpr Duration kStaleLook = std::chrono::hours(24);
constexpr Duration kSilenceLook = std::chrono::seconds(3);
// In the folder: so that no older word counts after a restart, and this host stays the same one.
constexpr const char* kLastWord = ".last-word";
constexpr const char* kHostKey = ".host-key";
constexpr const char* kLock = ".follow-lock";
constexpr std::size_t kMaxHostKeyBytes = 100;

std::string host_name() {
  char name[kMaxHostNameBytes + 1] = "";
  gethostname(name, kMaxHostNameBytes);
  return name;
}

// For people, who see it beside the host's name.
std::string meaning_of(int exit_code) {
  for (const ExitMeaning& meaning : kExitMeanings)
    if (meaning.code == exit_code) return meaning.text;
  return absl::StrCat("exit code ", exit_code);
}

// The content that `current` names.
std::optional<ContentId> current_of(const std::filesystem::path& into) {
  std::error_code failure;
  const std::string id = std::filesystem::read_symlink(into / "current", failure).filename();
  return id_of_hex<ContentId>(id);
}

// The shell around HostRollout: runs the release script, and tells others how this host stands.
class Follower {
 public:
  Follower(net::Loop& loop, const FollowOptions& options, const release::OpenSession& open,
           const release::SessionRequest& request, const Signer& host)
      : loop_(loop),
        options_(options),
        link_(request.link),
        host_(host),
        core_(host.id(), options.zone, current_of(options.into)),
        core_timer_(loop,
                    [this] {
                      core_.on_timeout(net::Loop::now());
                      drain();
                    }),
        stale_timer_(loop, [this] { warn_of_stale(); }),
        silence_timer_(loop, [this] { tell_of_silence(); }),
        client_(open(
            loop, request,
            {[this](const NameWord& word, const ReleaseList& releases) { on_word(word, releases); },
             [this](ByteView sealed) {
               if (const auto report = HostReport::open(sealed, link_.secret))
                 core_.on_report(*report, net::Loop::now());
             },
             [this] {
               core_.on_reports_end(net::Loop::now());
               drain();
             }})) {
    if (request.known) on_releases(*ReleaseList::of(*request.known, link_.secret));
    if (!run_) serve();
    warn_of_stale();
    silence_timer_.arm(net::Loop::now() + kSilenceLook);
  }

  // What is being brought ends at once. How long other members need to hear of it.
  Duration leave() {
    run_.reset();
    serving_.reset();
    for (net::Timer* timer : {&core_timer_, &stale_timer_, &silence_timer_}) timer->arm(kNever);
    return client_->stop();
  }

 private:
  void on_word(const NameWord& word, const ReleaseList& releases) {
    release::save_record(std::filesystem::path(options_.into) / kLastWord, word);
    on_releases(releases);
  }

  void on_releases(const ReleaseList& releases) {
    releases_ = releases;
    core_.on_releases(releases, net::Loop::now());
    drain();
  }

  void drain() {
    while (const auto action = core_.poll_action())
      std::visit([this](const auto& one) { act(one); }, *action);
    core_timer_.arm(core_.next_timeout());
  }

  void act(const NewRelease& moved) {
    run_.reset();
    const Release& release = moved.release;
    net::log_info(absl::StrCat(link_.name, " is release ", release.number, " now",
                               release.note.empty() ? "" : ": " + release.note));
  }

  void act(const InstallRelease& bring) {
    std::vector<std::string> arguments = {options_.into, "release", "-", "--keep",
                                          absl::StrCat(options_.keep)};
    if (!options_.then.empty()) arguments.insert(arguments.end(), {"--then", options_.then});
    if (!options_.cluster_key.empty())
      arguments.insert(arguments.end(), {"--", "--cluster-key", options_.cluster_key});
    run_.reset();
    brought_ = bring.release;
    auto started = start_script(arguments, bring.release, [this](int code) { on_brought(code); });
    if (!started) return core_.on_installed(started.error().message, false, net::Loop::now());
    run_ = *std::move(started);
  }

  Result<std::unique_ptr<ScriptRun>> start_script(const std::vector<std::string>& arguments,
                                                  const Release& release,
                                                  std::function<void(int exit_code)> on_end) {
    return ScriptRun::start(loop_, kReleaseScript, arguments,
                            release.link(link_).to_string() + "\n", std::move(on_end));
  }

  void on_brought(int exit_code) {
    run_.reset();
    const bool is_current = current_of(options_.into) == brought_->content;
    const std::string failure = exit_code == kOk ? ""
                                : is_current     ? "its command failed"
                                                 : meaning_of(exit_code);
    core_.on_installed(failure, is_current, net::Loop::now());
    serve();
    drain();
  }

  // Offers what is current here to other hosts, so that they need not have the publisher.
  void serve() {
    const auto content = current_of(options_.into);
    const auto release = std::ranges::find_if(
        releases_.releases, [&](const Release& one) { return content == one.content; });
    if (release == releases_.releases.end() || (serving_ && served_ == content)) return;
    served_ = content;
    std::vector<std::string> arguments = {options_.into, "serve", "-", "--"};
    if (!options_.cluster_key.empty())
      arguments.insert(arguments.end(), {"--cluster-key", options_.cluster_key});
    if (!options_.zone.empty()) arguments.insert(arguments.end(), {"--zone", options_.zone});
    if (!release->content_name.empty())
      arguments.insert(arguments.end(), {"--name", release->content_name});
    serving_.reset();
    auto started = start_script(arguments, *release, [this](int exit_code) {
      serving_.reset();
      if (exit_code != kOk)
        net::log_warn("other hosts cannot fetch the release from this one: " +
                      meaning_of(exit_code));
    });
    if (started) serving_ = *std::move(started);
  }

  void act(const PollCanaries&) { client_->request_reports(true); }

  void act(const ReportState& stands) {
    const HostReport report{host_.id(),           host_name(), stands.number, stands.state,
                            release::unix_time(), stands.why,  stands.runs};
    client_->report({stands.is_canary, report.seal(host_, link_.secret),
                     tracker::ShownFollower{link_.name, stands.number,
                                            static_cast<std::uint8_t>(stands.state), stands.runs}});
    const std::string release = absl::StrCat("release ", stands.number, " of ", link_.name);
    switch (stands.state) {
      case HostReport::State::kFetching:
        return;
      case HostReport::State::kCurrent:
        net::log_info(release + " is current in " + options_.into);
        return notify_service(ServiceState::kReady);
      case HostReport::State::kFailed:
        return net::log_warn(absl::StrCat(
            release,
            stands.runs == stands.number ? " is current, but " : " could not be brought here: ",
            stands.why, stands.runs == stands.number ? "" : "; what was current stays",
            ". Next try in ", format_duration(stands.retry)));
      case HostReport::State::kWaiting:
        if (stands.why.empty()) return;
        return stands.has_failed
                   ? net::log_warn("this host stays as it is: " + stands.why)
                   : net::log_info("this host waits for the first step: " + stands.why);
    }
  }

  // Once for each reason.
  void tell_of_silence() {
    silence_timer_.arm(net::Loop::now() + kSilenceLook);
    const std::string why = client_->status().problem;
    const bool is_new = std::exchange(silence_, why) != why;
    if (is_new && !why.empty()) net::log_warn(why);
    if (why.empty() && releases_.current() == nullptr && !std::exchange(told_of_nothing_, true))
      net::log_info("nothing has been published as " + link_.name + " yet; this host waits for it");
  }

  void warn_of_stale() {
    release::warn_if_stale(link_, releases_);
    stale_timer_.arm(net::Loop::now() + kStaleLook);
  }

  net::Loop& loop_;
  const FollowOptions& options_;
  NameLink link_;
  Signer host_;
  ReleaseList releases_;
  HostRollout core_;
  std::string silence_;
  bool told_of_nothing_ = false;
  net::Timer core_timer_, stale_timer_, silence_timer_;
  std::optional<Release> brought_;  // last
  std::optional<ContentId> served_;
  std::unique_ptr<ScriptRun> run_, serving_;
  std::unique_ptr<release::NameSession> client_;
};

// By which this host signs its reports; made where there is none.
Result<Signer> host_key(const std::filesystem::path& folder) {
  const std::filesystem::path path = folder / kHostKey;
  if (const auto text = read_whole_file(path, kMaxHostKeyBytes))
    if (const auto seed = Secret::parse(text->substr(0, text->find('\n'))))
      return Signer::from_seed(*seed);
  const Secret seed = Secret::random();
  P2P_TRY(write_private_file(path, seed.reveal() + "\n", Replace::kYes));
  return Signer::from_seed(seed);
}

Result<int> follow(const FollowOptions& given) {
  FollowOptions options = given;
  P2P_ASSIGN(const NameLink link, read_name_link(options.link));
  if (options.into.empty())
    return Error{ErrorCode::kUsage, "--into is missing: the folder that is to have each release"};
  std::error_code failure;
  options.into = std::filesystem::absolute(options.into, failure).lexically_normal().string();
  std::filesystem::create_directories(options.into, failure);
  if (failure) return system_error("make", options.into, failure.value());
  const std::filesystem::path into = options.into;
  P2P_ASSIGN(options.zone, parse_zone(options.zone));
  const Result<Fd> lock = lock_file(into / kLock);
  if (!lock && lock.error().code == ErrorCode::kExists)
    return Error{ErrorCode::kExists, "another `p2p follow` runs for " + options.into};
  if (!lock) return lock.error();
  if (release::is_record_of_other_name(into / kLastWord, link))
    return Error{ErrorCode::kExists,
                 absl::StrCat(options.into,
                              " follows another name already; take another folder, or "
                              "remove ",
                              (into / kLastWord).string(), " to let it follow ", link.name)};
  P2P_ASSIGN(const Signer host, host_key(options.into));
  NetworkOptions network;
  network.cluster_key = options.cluster_key;
  P2P_ASSIGN(const auto open, name_sessions(network, std::nullopt));
  release::SessionRequest request{link, std::nullopt, true};
  if (const auto known = release::load_record(into / kLastWord, link))
    request.known = known->record;
  net::Loop loop;
  auto follower = std::make_unique<Follower>(loop, options, open, request, host);
  net::Timer leave_timer(loop, [&] { loop.stop(); });
  loop.on_termination([&](int) { leave_timer.arm(net::Loop::now() + follower->leave()); });
  loop.run();
  follower.reset();
  return kOk;
}

}  // namespace

void add_follow(CommandSpec& app, Run& run) {
  auto options = std::make_shared<FollowOptions>();
  CommandSpec* command = app.add_subcommand(
      "follow", "Keep a folder at the newest release of a name, now and whenever it moves");
  command->add_option("NAME-LINK", options->link, "The name's link, or - to read it from stdin")
      ->required();
  add_flag_option(*command, "--into", options->into,
                  "The folder: its `current` names the newest release")
      ->type_name("FOLDER");
  add_flag_option(*command, "--then", options->then,
                  "Run by sh after each switch, again until it succeeds");
  add_flag_option(*command, "--keep", options->keep, "So many releases stay, with the present one")
      ->show_default()
      ->range(1u, 1000u);
  add_flag_option(*command, "--zone", options->zone,
                  "Where this host is, like rack-17: a release may go to one zone first");
  add_file_option(*command, "--cluster-key", options->cluster_key, "Key file of `p2p keygen`");
  command->footer(
      "Example:\n  p2p follow 'p2p://app@...#...' --into /srv/app --then 'systemctl restart app'");
  command->callback([options, &run] { run = body_of(options, follow); });
}

}  // namespace p2p::cli
