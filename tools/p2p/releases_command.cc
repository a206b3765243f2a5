// p2p releases: lists a name's releases and the states of its followers.
#include <algorithm>
#include <map>
#include <memory>
#include <nlohmann/json.hpp>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/time/time.h"
#include "agent/json_line.h"
#include "base/exit_code.h"
#include "tools/p2p/commands.h"
#include "tools/p2p/names.h"
#include "tools/p2p/standard_streams.h"
#include "tools/p2p/table_text.h"

namespace p2p::cli {
namespace {

struct ReleasesOptions : NetworkOptions {
  std::string link;
  double timeout_seconds = 10;
  bool json = false;
};

constexpr std::size_t kShownFailures = 20;

std::string date_of(std::int64_t time) {
  return absl::FormatTime("%Y-%m-%d %H:%M", absl::FromUnixSeconds(time), absl::LocalTimeZone());
}

nlohmann::json json_of(const Release& release, const release::NameState& state) {
  nlohmann::json hosts = nlohmann::json::array();
  for (const HostReport& host : state.hosts)
    if (host.number == release.number)
      hosts.push_back({{"host", host.name},
                       {"state", text_of(host.state)},
                       {"since", host.since},
                       {"runs", host.runs},
                       {"why", host.why}});
  return {{"number", release.number},
          {"time", release.time},
          {"content", release.content.hex()},
          {"note", release.note},
          {"current", &release == state.releases.current()},
          {"hosts", std::move(hosts)}};
}

// "18 current, 1 failed": the hosts that report on the release, or still run it.
std::string hosts_text(const Release& release, const release::NameState& state) {
  std::map<std::string, std::size_t> counts;
  for (const HostReport& host : state.hosts) {
    if (host.number == release.number)
      ++counts[text_of(host.state)];
    else if (host.runs == release.number)
      ++counts[text_of(HostReport::State::kCurrent)];
  }
  return absl::StrJoin(counts, ", ", [](std::string* text, const auto& one) {
    absl::StrAppend(text, one.second, " ", one.first);
  });
}

std::string stage_text(const Release& release, const ReleaseList& releases) {
  const bool is_present = &release == releases.current();
  if (!release.canary) return is_present ? " current" : "";
  if (is_present) return " in its canary stage";
  return release.is_rolled_back() ? " rolled back" : " stopped";
}

Result<int> list_releases(const ReleasesOptions& options) {
  P2P_ASSIGN(const NameLink link, read_name_link(options.link));
  P2P_ASSIGN(const auto agent, choose_agent(options, AgentUse::kIfCompatible));
  P2P_ASSIGN(auto owners, name_owners(link, options, agent, from_seconds(options.timeout_seconds)));
  P2P_ASSIGN(const release::NameState state, owners.query());
  const std::vector<Release>& releases = state.releases.releases;
  if (options.json) {
    for (const Release& release : releases) print(agent::json_line(json_of(release, state)) + "\n");
    return kOk;
  }
  if (releases.empty()) {
    tell("nothing has been published as " + link.name +
         " yet, or its trackers were restarted a moment ago");
    return kOk;
  }
  std::vector<std::vector<std::string>> rows = {
      {"RELEASE", "PUBLISHED", "CONTENT", "HOSTS", "NOTE"}};
  for (const Release& release : releases)
    rows.push_back({absl::StrCat(release.number, stage_text(release, state.releases)),
                    date_of(release.time), release.content.hex().substr(0, 12),
                    hosts_text(release, state), release.note});
  print(table_text(rows));
  std::size_t shown = 0;
  for (const HostReport& host : state.hosts)
    if (host.state == HostReport::State::kFailed && ++shown <= kShownFailures)
      print(absl::StrCat(host.name, ": release ", host.number, " failed, ", host.why, "\n"));
  const auto waiting = std::ranges::find_if(state.hosts, [](const HostReport& host) {
    return host.state == HostReport::State::kWaiting && !host.why.empty();
  });
  if (waiting != state.hosts.end())
    print(absl::StrCat("release ", waiting->number, ": ", waiting->why, "\n"));
  release::warn_if_stale(link, state.releases);
  return kOk;
}

}  // namespace

void add_releases(CommandSpec& app, Run& run) {
  auto options = std::make_shared<ReleasesOptions>();
  CommandSpec* command = app.add_subcommand("releases", "List what was published under a name");
  command->add_option("NAME-LINK", options->link, "The name's link, or - to read it from stdin")
      ->required();
  add_file_option(*command, "--cluster-key", options->cluster_key, "Key file of `p2p keygen`");
  add_flag_option(*command, "--patience", options->timeout_seconds,
                  "Seconds to wait for the trackers")
      ->transform(seconds_from(0))
      ->type_name("SECONDS");
  command->add_flag("--json", options->json, "As JSON, one object a line")->envname("P2P_JSON");
  add_agent_options(*command, options->agent, true);
  command->footer("Example:\n  p2p releases 'p2p://app@...#...'");
  command->callback([options, &run] { run = body_of(options, list_releases); });
}

}  // namespace p2p::cli
