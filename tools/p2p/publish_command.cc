// p2p publish: what a name stands for from now on.
#include <algorithm>
#include <filesystem>
#include <memory>
#include <optional>
#include <utility>

#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "base/exit_code.h"
#include "net/log.h"
#include "os/state_folder.h"
#include "tools/p2p/last_word.h"
#include "tools/p2p/publisher_key.h"
#include "tools/p2p/seed_command.h"
#include "tools/p2p/standard_streams.h"

namespace p2p::cli {
namespace {

struct PublishOptions {
  std::string name, key, note;
  std::optional<std::string> first;
  double well_seconds = 300;
  SeedOptions seed;
  double patience_seconds = 10;
  bool back = false, confirm = false;
  Duration patience() const { return from_seconds(patience_seconds); }
};

// How the hosts of a first step stand is looked at so often.
constexpr Duration kStepLook = std::chrono::seconds(3);

Status check(const PublishOptions& options) {
  P2P_TRY(NameLink::check_name(options.name));
  if (options.key.empty())
    return Error{ErrorCode::kUsage,
                 "--key is missing: the file that `p2p keygen --publisher -o FILE` has written"};
  const int ways = !options.seed.paths.empty() + options.back + options.confirm;
  if (ways != 1)
    return Error{ErrorCode::kUsage,
                 "say what to publish: a PATH, or --back for the release before, or --confirm for "
                 "what it is"};
  if (options.seed.trackers.empty() && options.seed.gossip.join.empty())
    return Error{ErrorCode::kUsage,
                 "--tracker or --join is missing: hosts hear of a name from trackers, or from "
                 "members of a cluster. Give the same each time, so that the name's link stays the "
                 "same"};
  if (options.note.size() > kMaxNoteBytes)
    return Error{ErrorCode::kUsage, absl::StrCat("the note has ", options.note.size(),
                                                 " bytes, more than ", kMaxNoteBytes)};
  return {};
}

// "5%", or a zone.
Result<std::optional<FirstStep>> first_step(const PublishOptions& options) {
  if (!options.first) return std::optional<FirstStep>();
  const std::string& first = *options.first;
  if (first.find_first_not_of("0123456789.") == std::string::npos)
    return Error{ErrorCode::kUsage,
                 "--first takes a share like 30%, or a zone, not '" + first + "'"};
  FirstStep step;
  step.well_seconds = static_cast<std::uint32_t>(options.well_seconds);
  double percent = 0;
  if (first.back() != '%') {
    P2P_ASSIGN(step.zone, parse_zone(first));
    return std::optional(step);
  }
  const std::string number = first.substr(0, first.size() - 1);
  if (!absl::SimpleAtod(number, &percent) || !(percent >= 0.1 && percent <= 100))
    return Error{ErrorCode::kUsage,
                 "--first takes a share from 0.1% to 100%, or a zone, not '" + first + "'"};
  step.permille = static_cast<std::uint16_t>(10 * percent);
  return std::optional(step);
}

// As it is seeded.
std::string name_of(const SeedOptions& seed) {
  std::error_code failure;
  std::filesystem::path path = std::filesystem::absolute(seed.paths.front(), failure);
  path = path.lexically_normal();
  if (!path.has_filename()) path = path.parent_path();
  const std::string name = seed.name.empty() ? path.filename().string() : seed.name;
  return name.size() <= kMaxContentNameBytes ? name : "";
}

// What a build that failed leaves behind would go to all hosts.
Status check_path(const std::string& path) {
  std::error_code failure;
  if (std::filesystem::is_directory(path, failure) && std::filesystem::is_empty(path, failure))
    return Error{ErrorCode::kUsage, path + " is empty: hosts would have nothing in its place"};
  return {};
}

// The last that all hosts may have, before the present one. Neither what was gone back from is
// gone back to, nor what failed in its first step.
Result<Release> release_before(const ReleaseList& releases, const std::string& name) {
  const auto& all = releases.releases;
  const auto found = std::find_if(all.rbegin(), all.rend(), [&](const Release& release) {
    return !release.first && release.content != releases.current()->content;
  });
  if (found != all.rend()) return *found;
  return Error{ErrorCode::kUsage, "there is no release of " + name + " to go back to"};
}

// One publisher's words follow one another, also where no tracker remembers the last.
std::uint64_t next_number(const LastWord& last) {
  const auto now = static_cast<std::uint64_t>(seconds_since_1970());
  return last.word ? std::max(last.word->number + 1, now) : now;
}

// Beside the seeding.
class Companion {
 public:
  Companion(net::Loop& loop, net::NameClientConfig config, const Release& release)
      : client_(loop, std::move(config), [](const NameWord&, const ReleaseList&) {}),
        timer_(loop, [this] { look(); }) {
    if (!release.first) return;
    judge_.emplace(release.number, *release.first);
    timer_.arm(net::Loop::now() + kStepLook);
  }

 private:
  void look() {
    client_.ask_reports(
        true, [this](const HostReport& report) { judge_->hear(report, net::Loop::now()); },
        [this] {
          std::string text = judge_->text();
          if (judge_->is_bad()) absl::StrAppend(&text, "; the others stay as they are");
          if (std::exchange(said_, text) != text)
            judge_->is_bad() ? net::log_warn(text) : net::log_info(text);
        });
    timer_.arm(net::Loop::now() + kStepLook);
  }

  net::NameClient client_;
  std::optional<StepJudge> judge_;  // where it goes to some hosts first
  std::string said_;
  net::Timer timer_;
};

// One publishes under a name.
class Publication {
 public:
  static Result<std::unique_ptr<Publication>> open(const PublishOptions& options) {
    P2P_ASSIGN(PublisherKey key, PublisherKey::read(options.key));
    P2P_ASSIGN(const auto trackers, parse_trackers(options.seed.trackers));
    P2P_ASSIGN(const auto members, parse_join(options.seed.gossip.join, {}));
    std::unique_ptr<Publication> opened(
        new Publication(options, std::move(key), trackers, members));
    P2P_TRY(opened->learn());
    return opened;
  }

  const ReleaseList& releases() const { return last_.releases; }
  void add(Release release) {
    if (release.first) begin_step(release);
    last_.releases.add(std::move(release));
  }
  // What is published now is for nobody from now on.
  void take_back() {
    const ContentId content = last_.releases.current()->content;
    for (Release& release : last_.releases.releases)
      if (release.content == content) release.first = FirstStep{0, "", 0};
  }

  // What releases() says, to everybody; prints the name's link.
  Status say() {
    last_.releases.confirmed = seconds_since_1970();
    last_.word = key_.say(link_, next_number(last_), last_.releases.encode());
    P2P_TRY(say_word(loop_, link_, options_.seed.cluster_key, *last_.word, options_.patience()));
    if (kept_)
      if (const Status kept = keep_word(*kept_, *last_.word); !kept)
        net::log_warn(kept.error().message);
    const Release* published = last_.releases.current();
    print(link_.to_string() + "\n");
    P2P_TRY(flush_answer());
    tell(absl::StrCat(link_.name, " is release ", published->number, " now",
                      published->note.empty() ? "" : ": " + published->note));
    return {};
  }

  // Says it again to each tracker or member that has forgotten it, or comes later, and tells how
  // the first step goes.
  std::shared_ptr<void> go_on(net::Loop& loop) const {
    auto config = follower_config(link_, options_.seed.cluster_key);
    if (!config) return nullptr;  // it could be read a moment ago
    config->known = last_.word;
    return std::make_shared<Companion>(loop, *std::move(config), *last_.releases.current());
  }

 private:
  Publication(const PublishOptions& options, PublisherKey key,
              const std::vector<HostPort>& trackers, const std::vector<HostPort>& members)
      : options_(options),
        key_(std::move(key)),
        link_(key_.link_of(options.name, trackers, members)) {}

  void begin_step(Release& release) {
    std::vector<SignerId> hosts;
    for (const HostReport& host : last_.hosts) hosts.push_back(host.host);
    release.first->fit(hosts, release.content);
    if (!release.first->zone.empty() || hosts.empty()) return;
    const auto first = std::ranges::count_if(hosts, [&](const SignerId& host) {
      return release.first->includes(host, release.content, "");
    });
    tell(absl::StrCat(first, " of ", hosts.size(), " hosts get it first"));
  }

  // A release that went to some hosts first is for all once these run it well: those that wait for
  // the next one get it, and --back goes to it.
  void settle() {
    if (last_.releases.releases.empty()) return;
    Release& present = last_.releases.releases.back();
    StepJudge judge(present.number, FirstStep{0, "", 0});
    for (const HostReport& host : last_.hosts)
      if (host.state == HostReport::State::kCurrent || host.state == HostReport::State::kFailed)
        judge.hear(host, Time());
    if (judge.may_follow(Time())) present.first.reset();
  }

  // What was said last, as this host or the owners of the name know it.
  Status learn() {
    if (const auto folder = make_state_folder("names"))
      kept_ = *folder / (link_.key().swarm().hex() + ".word");
    const auto own = kept_ ? read_kept_word(*kept_, link_) : std::nullopt;
    P2P_ASSIGN(last_,
               last_word(loop_, link_, options_.seed.cluster_key, options_.patience(), own, true));
    // The key before may have been stolen: only what this host has said by it counts.
    if (last_.word && last_.word->appointment.serial < key_.appointment().serial)
      last_.releases =
          own ? ReleaseList::of(*own, link_.secret).value_or(ReleaseList()) : ReleaseList();
    settle();
    if (last_.word && last_.word->appointment.serial > key_.appointment().serial)
      return Error{ErrorCode::kRefused, options_.key + " signs for " + link_.name +
                                            " no more: its root has appointed another key since"};
    return {};
  }

  const PublishOptions& options_;
  PublisherKey key_;
  NameLink link_;
  net::SteppedLoop loop_;
  std::optional<std::filesystem::path> kept_;
  LastWord last_;
};

Result<int> publish(const PublishOptions& options) {
  P2P_TRY(check(options));
  Release release;
  release.note = options.note;
  P2P_ASSIGN(release.first, first_step(options));
  P2P_ASSIGN(const auto publication, Publication::open(options));
  release.time = seconds_since_1970();
  if (options.confirm) {
    if (publication->releases().current() == nullptr)
      return Error{ErrorCode::kUsage, "nothing has been published as " + options.name + " yet"};
    P2P_TRY(publication->say());
    return kOk;
  }
  if (options.back) {
    P2P_ASSIGN(const Release before, release_before(publication->releases(), options.name));
    release.content = before.content;
    release.secret = before.secret;
    release.content_name = before.content_name;
    if (release.note.empty())
      release.note =
          absl::StrCat("back to ", before.number, before.note.empty() ? "" : ": " + before.note)
              .substr(0, kMaxNoteBytes);
    publication->take_back();
    publication->add(std::move(release));
    P2P_TRY(publication->say());
    return kOk;
  }
  P2P_TRY(check_path(options.seed.paths.front()));
  SeedOptions seeding = options.seed;
  seeding.on_link = [&](const Link& content) {
    release.content = content.content;
    release.secret = content.secret;
    release.content_name = name_of(options.seed);
    publication->add(release);
    return publication->say();
  };
  seeding.beside = [&](net::Loop& loop) { return publication->go_on(loop); };
  return seed(seeding);
}

}  // namespace

void add_publish(CommandSpec& app, Run& run) {
  auto options = std::make_shared<PublishOptions>();
  CommandSpec* command = app.add_subcommand(
      "publish",
      "Offer a file or folder under a name that hosts follow, and print the name's link");
  command->add_option("NAME", options->name, "What it is called, like app")->required();
  command->add_option("PATH", options->seed.paths, "The file or folder")->at_most_one();
  add_file_option(*command, "--key", options->key, "Key file of `p2p keygen --publisher`");
  add_flag_option(*command, "--note", options->note, "A line for those who run it");
  add_flag_option(
      *command, "--first", options->first,
      "Who gets it before the others: a share like 5%, or a zone. The others follow when "
      "nine tenths of these hosts run it well, and stay as they are if more than one in "
      "ten fails")
      ->type_name("SHARE");
  add_flag_option(*command, "--well-for", options->well_seconds,
                  "How long the first hosts must run it before the others follow")
      ->transform(seconds_from(0))
      ->type_name("SECONDS")
      ->show_default();
  command->add_flag("--back", options->back, "Publish the release before once more");
  command->add_flag("--confirm", options->confirm,
                    "Say again what is current, so that nobody takes it for forgotten");
  add_seeding_options(*command, options->seed);
  add_flag_option(*command, "--patience", options->patience_seconds,
                  "Seconds to wait for the trackers")
      ->transform(seconds_from(0))
      ->type_name("SECONDS");
  command->footer(
      "Example:\n  p2p publish app ./build --key publisher.key --tracker tracker.example:7000 "
      "--note 'fixes login'");
  command->callback([options, &run] { run = body_of(options, publish); });
}

}  // namespace p2p::cli
