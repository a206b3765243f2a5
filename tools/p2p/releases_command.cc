// p2p releases: what was published under a name, and how the hosts that follow it stand.
#include <algorithm>
#include <map>
#include <memory>
#include <nlohmann/json.hpp>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/time/time.h"
#include "agent/json_line.h"
#include "base/exit_code.h"
#include "net/log.h"
#include "tools/p2p/commands.h"
#include "tools/p2p/last_word.h"
#include "tools/p2p/standard_streams.h"
#include "tools/p2p/table_text.h"

namespace p2p::cli {
namespace {

struct ReleasesOptions {
  std::string link, cluster_key;
  double patience_seconds = 10;
  bool json = false;
};

constexpr std::size_t kShownFailures = 20;

std::string date_of(std::int64_t time) {
  return absl::FormatTime("%Y-%m-%d %H:%M", absl::FromUnixSeconds(time), absl::LocalTimeZone());
}

nlohmann::json json_of(const Release& release, const LastWord& last) {
  nlohmann::json hosts = nlohmann::json::array();
  for (const HostReport& host : last.hosts)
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
          {"current", &release == last.releases.current()},
          {"hosts", std::move(hosts)}};
}

// "18 current, 1 failed": how the hosts that are to have it stand, and who runs it still.
std::string hosts_text(const Release& release, const LastWord& last) {
  std::map<std::string, std::size_t> counts;
  for (const HostReport& host : last.hosts) {
    if (host.number == release.number)
      ++counts[text_of(host.state)];
    else if (host.runs == release.number)
      ++counts[text_of(HostReport::State::kCurrent)];
  }
  return absl::StrJoin(counts, ", ", [](std::string* text, const auto& one) {
    absl::StrAppend(text, one.second, " ", one.first);
  });
}

std::string standing_text(const Release& release, const ReleaseList& releases) {
  const bool is_present = &release == releases.current();
  if (!release.first) return is_present ? " current" : "";
  if (is_present) return " in its first step";
  return *release.first == FirstStep{0, "", 0} ? " taken back" : " stopped";
}

Result<int> list_releases(const ReleasesOptions& options) {
  P2P_ASSIGN(const NameLink link, read_name_link(options.link));
  net::SteppedLoop loop;
  P2P_ASSIGN(const LastWord last, last_word(loop, link, options.cluster_key,
                                            from_seconds(options.patience_seconds), {}, true));
  const std::vector<Release>& releases = last.releases.releases;
  if (options.json) {
    for (const Release& release : releases) print(agent::json_line(json_of(release, last)) + "\n");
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
    rows.push_back({absl::StrCat(release.number, standing_text(release, last.releases)),
                    date_of(release.time), release.content.hex().substr(0, 12),
                    hosts_text(release, last), release.note});
  print(table_text(rows));
  std::size_t shown = 0;
  for (const HostReport& host : last.hosts)
    if (host.state == HostReport::State::kFailed && ++shown <= kShownFailures)
      print(absl::StrCat(host.name, ": release ", host.number, " failed, ", host.why, "\n"));
  const auto waiting = std::ranges::find_if(last.hosts, [](const HostReport& host) {
    return host.state == HostReport::State::kWaiting && !host.why.empty();
  });
  if (waiting != last.hosts.end())
    print(absl::StrCat("release ", waiting->number, ": ", waiting->why, "\n"));
  if (const std::string warning = stale_text(link.name, last.releases); !warning.empty())
    net::log_warn(warning);
  return kOk;
}

}  // namespace

void add_releases(CommandSpec& app, Run& run) {
  auto options = std::make_shared<ReleasesOptions>();
  CommandSpec* command = app.add_subcommand("releases", "List what was published under a name");
  command->add_option("NAME-LINK", options->link, "The name's link, or - to read it from stdin")
      ->required();
  add_file_option(*command, "--cluster-key", options->cluster_key, "Key file of `p2p keygen`");
  add_flag_option(*command, "--patience", options->patience_seconds,
                  "Seconds to wait for the trackers")
      ->transform(seconds_from(0))
      ->type_name("SECONDS");
  command->add_flag("--json", options->json, "As JSON, one object a line")->envname("P2P_JSON");
  command->footer("Example:\n  p2p releases 'p2p://app@...#...'");
  command->callback([options, &run] { run = body_of(options, list_releases); });
}

}  // namespace p2p::cli
