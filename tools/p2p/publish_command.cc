// p2p publish: adds a release to a name.
#include <algorithm>
#include <filesystem>
#include <memory>
#include <nlohmann/json.hpp>
#include <optional>
#include <utility>

#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "base/exit_code.h"
#include "os/state_folder.h"
#include "release/publisher.h"
#include "tools/p2p/agent_answer.h"
#include "tools/p2p/names.h"
#include "tools/p2p/seed_command.h"
#include "tools/p2p/standard_streams.h"

namespace p2p::cli {
namespace {

struct PublishOptions {
  std::string name, key, note;
  std::optional<std::string> first;
  double bake_seconds = 300;
  SeedOptions seed;
  double timeout_seconds = 10;
  bool back = false, confirm = false;
};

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
  if (options.note.size() > kMaxNoteBytes)
    return Error{ErrorCode::kUsage, absl::StrCat("the note has ", options.note.size(),
                                                 " bytes, more than ", kMaxNoteBytes)};
  return {};
}

// "5%", or a zone.
Result<std::optional<CanaryStage>> canary_stage(const PublishOptions& options) {
  if (!options.first) return std::optional<CanaryStage>();
  const std::string& first = *options.first;
  if (first.find_first_not_of("0123456789.") == std::string::npos)
    return Error{ErrorCode::kUsage,
                 "--first takes a share like 30%, or a zone, not '" + first + "'"};
  CanaryStage stage;
  stage.bake_seconds = static_cast<std::uint32_t>(options.bake_seconds);
  double percent = 0;
  if (first.back() != '%') {
    P2P_ASSIGN(stage.zone, parse_zone(first));
    return std::optional(stage);
  }
  const std::string number = first.substr(0, first.size() - 1);
  if (!absl::SimpleAtod(number, &percent) || !(percent >= 0.1 && percent <= 100))
    return Error{ErrorCode::kUsage,
                 "--first takes a share from 0.1% to 100%, or a zone, not '" + first + "'"};
  stage.permille = static_cast<std::uint16_t>(10 * percent);
  return std::optional(stage);
}

// The name that seed() gives the content; empty if a record has no room for it.
std::string name_of(const SeedOptions& seed) {
  std::error_code failure;
  std::filesystem::path path = std::filesystem::absolute(seed.paths.front(), failure);
  path = path.lexically_normal();
  if (!path.has_filename()) path = path.parent_path();
  const std::string name = seed.name.empty() ? path.filename().string() : seed.name;
  return name.size() <= kMaxContentNameBytes ? name : "";
}

// An empty folder is usually the result of a failed build.
Status check_path(const std::string& path) {
  std::error_code failure;
  if (std::filesystem::is_directory(path, failure) && std::filesystem::is_empty(path, failure))
    return Error{ErrorCode::kUsage, path + " is empty: hosts would have nothing in its place"};
  return {};
}

Result<std::optional<agent::Client>> agent_for_publish(const PublishOptions& options) {
  if (options.seed.paths.empty()) return choose_agent(options.seed, AgentUse::kIfCompatible);
  // This process seeds its stdin, so the name must be in a cluster that it can reach by itself.
  if (options.seed.paths.front() == "-") return std::optional<agent::Client>();
  return choose_agent(options.seed);
}

Result<NameLink> link_to_publish(const PublishOptions& options, const release::PublisherKey& key,
                                 const std::optional<agent::Client>& agent) {
  std::vector<std::string> trackers = options.seed.trackers, join = options.seed.gossip.join;
  if (agent && trackers.empty() && join.empty()) {
    const nlohmann::json& status = agent->status();
    trackers = status.value("trackers", trackers);
    if (trackers.empty()) join = status.value("join", join);
    // The first member of a cluster has joined nobody.
    if (trackers.empty() && join.empty() && status.contains("gossip"))
      join.push_back(status.at("gossip"));
    join.resize(std::min(join.size(), kMaxLinkAddresses));
  }
  if (trackers.empty() && join.empty())
    return Error{
        ErrorCode::kUsage,
        "--tracker or --join is missing: hosts learn of releases from trackers or from "
        "members of a cluster. Give the same each time, so that the name's link stays the same"};
  P2P_ASSIGN(const auto parsed_trackers, parse_trackers(trackers));
  P2P_ASSIGN(const auto members, parse_join(join, {}));
  return key.link_of(options.name, parsed_trackers, members);
}

Result<release::Publisher> open_publisher(const PublishOptions& options,
                                          const std::optional<agent::Client>& agent) {
  P2P_ASSIGN(const auto key, release::PublisherKey::read(options.key));
  P2P_ASSIGN(const NameLink link,
             read_answers([&] { return link_to_publish(options, key, agent); }));
  P2P_ASSIGN(auto owners,
             name_owners(link, options.seed, agent, from_seconds(options.timeout_seconds)));
  const auto records = make_state_folder("names");
  return release::Publisher::open(key, std::move(owners),
                                  records ? std::optional(*records) : std::nullopt);
}

Status print_published(const release::Publisher& publisher) {
  const Release& newest = *publisher.state().releases.current();
  const std::vector<HostReport>& hosts = publisher.state().hosts;
  if (newest.canary && newest.canary->zone.empty() && !hosts.empty()) {
    const auto canaries = std::ranges::count_if(hosts, [&](const HostReport& host) {
      return newest.canary->includes(host.host, newest.content, "");
    });
    tell(absl::StrCat(canaries, " of ", hosts.size(), " hosts get it first"));
  }
  print(publisher.link().to_string() + "\n");
  P2P_TRY(flush_answer());
  tell(absl::StrCat(publisher.link().name, " is release ", newest.number, " now",
                    newest.note.empty() ? "" : ": ", newest.note));
  return {};
}

Result<int> publish(const PublishOptions& options) {
  P2P_TRY(check(options));
  Release next;
  next.note = options.note;
  P2P_ASSIGN(next.canary, canary_stage(options));
  P2P_ASSIGN(const auto agent, agent_for_publish(options));
  P2P_ASSIGN(release::Publisher publisher, open_publisher(options, agent));
  if (options.seed.paths.empty()) {
    P2P_TRY(options.back ? publisher.roll_back(next) : publisher.confirm());
    P2P_TRY(print_published(publisher));
    return kOk;
  }
  P2P_TRY(check_path(options.seed.paths.front()));
  SeedOptions seeding = options.seed;
  // Keeps seed() from choosing, and logging the reason, a second time.
  seeding.agent.never |= !agent && seeding.paths.front() != "-";
  seeding.on_link = [&](const Link& content) -> Status {
    next.content = content.content;
    next.secret = content.secret;
    next.content_name = name_of(options.seed);
    P2P_TRY(publisher.publish(next));
    return print_published(publisher);
  };
  seeding.beside = [&](net::Loop& loop) {
    const auto sessions = name_sessions(options.seed, std::nullopt);
    return sessions ? publisher.watch(loop, *sessions) : nullptr;
  };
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
  add_flag_option(*command, "--first", options->first,
                  "The canaries, which get it first: a share of the hosts like 5%, or a zone. The "
                  "others follow when nine tenths of them are healthy, and stay as they are if "
                  "more than one in ten fails")
      ->type_name("SHARE");
  add_flag_option(*command, "--well-for", options->bake_seconds,
                  "Bake time: how long the canaries must be healthy before the others follow")
      ->transform(seconds_from(0))
      ->type_name("SECONDS")
      ->show_default();
  command->add_flag("--back", options->back, "Roll back to the last good release");
  command->add_flag("--confirm", options->confirm,
                    "Sign the current release again, so that hosts do not warn that it is stale");
  add_seeding_options(*command, options->seed);
  add_flag_option(*command, "--patience", options->timeout_seconds,
                  "Seconds to wait for the trackers")
      ->transform(seconds_from(0))
      ->type_name("SECONDS");
  command->footer(
      "Example:\n  p2p publish app ./build --key publisher.key --tracker tracker.example:7000 "
      "--note 'fixes login'");
  command->callback([options, &run] { run = body_of(options, publish); });
}

}  // namespace p2p::cli
