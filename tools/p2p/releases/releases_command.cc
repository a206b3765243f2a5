// p2p releases: lists a name's releases and the states of its followers.
#include <algorithm>
#include <map>
#include <nlohmann/json.hpp>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "base/units.h"
#include "net/log.h"
#include "net/terminal_text.h"
#include "release/known_names.h"
#include "release/name_poller.h"
#include "tools/p2p/commands.h"
#include "tools/p2p/flag_warnings.h"
#include "tools/p2p/json_output.h"
#include "tools/p2p/names.h"
#include "tools/p2p/releases/rollout_wait.h"
#include "tools/p2p/standard_streams.h"
#include "tools/p2p/table_text.h"

namespace p2p::cli {
namespace {

struct ReleasesOptions : NetworkOptions {
  std::string link;
  double timeout_seconds = 10;
  WaitOptions wait;
};

constexpr std::size_t kShownFailures = 20;

struct ListedHost : HostReport {
  bool is_down = false;  // its report has expired, though its follower was not stopped
  bool has_failed = false;
};

std::vector<ListedHost> hosts_by_name(const release::NameState& state) {
  const Time now = net::Loop::now();
  std::vector<ListedHost> hosts;
  if (state.releases.newest() == nullptr) return hosts;
  for (const auto& [id, host] : state.fleet.hosts()) {
    const bool is_live = state.fleet.is_live(host, now);
    if (state.fleet.standing(host, *state.record->releases.newest(), now) ==
        HostStanding::kEvidence)
      hosts.push_back({as_failed(host.report), false, true});
    else
      hosts.push_back({host.report, !is_live && !host.report.has_stopped,
                       is_live && host.report.state == FollowerState::kFailed});
  }
  std::ranges::sort(hosts, {}, &HostReport::name);
  return hosts;
}

std::optional<Duration> probation_left(const Release& release, const release::NameState& state) {
  if (&release != state.releases.newest()) return std::nullopt;
  return state.fleet.tally(state.releases, net::Loop::now()).probation_left;
}

nlohmann::json json_of(const Release& release, const release::NameState& state,
                       const std::vector<ListedHost>& all) {
  nlohmann::json hosts = nlohmann::json::array();
  for (const ListedHost& host : all)
    if (is_about(host, release))
      hosts.push_back({{"host", host.name},
                       {"state", host.is_down ? "down" : state_text(host)},
                       {"since", host.since},
                       {"runs", host.runs},
                       {"why", host.why},
                       {"output", host.output},
                       {"canary", host.is_canary},
                       {"forked", host.is_forked},
                       {"root_only", host.is_root_only},
                       {"stopped", host.has_stopped}});
  const auto left = probation_left(release, state);
  return {{"number", release.number},
          {"time", release.time},
          {"content", release.content.hex()},
          {"note", release.note},
          {"current", &release == state.releases.newest()},
          {"state", text_of(release.state)},
          {"last_good", &release == state.releases.last_good()},
          {"stage", release.canary ? state.fleet.outcome(release).stage + 1 : 0},
          {"stages", release.canary ? release.canary->stages() : 0},
          {"max_unavailable", release.max_unavailable},
          {"probation_seconds_left",
           left ? nlohmann::json(std::chrono::ceil<std::chrono::seconds>(*left).count())
                : nlohmann::json()},
          {"halted", &release == state.releases.newest() ? state.halted : ""},
          {"hosts", std::move(hosts)}};
}

// "18 current, 1 failed": the hosts that report on the release, or still run it.
std::string hosts_text(const Release& release, const std::vector<ListedHost>& hosts) {
  std::map<std::string, std::size_t> counts;
  for (const ListedHost& host : hosts) {
    if (is_about(host, release))
      ++counts[host.is_down                           ? "down"
               : host.has_stopped && !host.has_failed ? "stopped"
                                                      : state_text(host)];
    else if (host.runs == release.number && !host.has_stopped && !host.is_down)
      ++counts[text_of(host.is_failing ? FollowerState::kFailed : FollowerState::kCurrent)];
  }
  return absl::StrJoin(counts, ", ", [](std::string* text, const auto& one) {
    absl::StrAppend(text, one.second, " ", one.first);
  });
}

// Reads the name until it has a release, which a publisher may be about to add.
Result<int> wait_for_rollout(const ReleasesOptions& options, const Tolerance& tolerance,
                             release::NameOwners& owners) {
  const Time started = net::Loop::now();
  net::SteppedLoop& loop = owners.loop();
  P2P_ASSIGN(release::NameState state, owners.query());
  if (state.releases.newest() == nullptr)
    net::log_info("nothing has been published as " + owners.link().name + " yet; waiting for it");
  while (state.releases.newest() == nullptr) {
    if (net::Loop::now() >= options.wait.deadline(started, {}))
      return time_out("nothing was published as " + owners.link().name + " within --timeout");
    P2P_TRY(loop.run_until(net::Loop::now() + kWaitPollInterval, [] { return false; }));
    P2P_ASSIGN(state, owners.query());
  }
  const Release& release = *state.record->releases.newest();
  P2P_ASSIGN(release::OpenSession sessions, owners.sessions());
  RolloutDisplay display(owners.link().name, release, options.wait.json, tolerance);
  bool is_over = false;
  const release::RolloutWatch watch(loop.loop(), std::move(sessions), owners.link(), *state.record,
                                    release, kWaitPollInterval,
                                    [&](const RolloutProgress& progress) {
                                      display.show(progress);
                                      is_over = has_ended(progress, tolerance);
                                    });
  P2P_TRY(loop.run_until(options.wait.deadline(started, release), [&] { return is_over; }));
  return display.finish();
}

Result<int> list_releases(const ReleasesOptions& options) {
  P2P_ASSIGN(const Tolerance tolerance, read_tolerance(options.wait));
  P2P_ASSIGN(NameLink link, options.link != "-" && NameLink::check_name(options.link)
                                ? release::find_known_name(options.link)
                                : read_name_link(options.link));
  P2P_ASSIGN(const auto trackers, parse_trackers(options.trackers));
  add_addresses(link.trackers, trackers);
  P2P_ASSIGN(const auto agent, choose_agent(options, AgentUse::kIfCompatible));
  P2P_ASSIGN(auto owners, name_reader(link, options, agent, from_seconds(options.timeout_seconds)));
  if (options.wait.wait) return wait_for_rollout(options, tolerance, owners);
  warn_of_no_effect("--timeout", "without --wait");
  P2P_ASSIGN(const release::NameState state, owners.query());
  const std::vector<Release>& releases = state.releases.releases;
  const std::vector<ListedHost> hosts = hosts_by_name(state);
  if (options.wait.json) {
    for (const Release& release : releases) print_json(json_of(release, state, hosts));
    return kOk;
  }
  if (releases.empty()) {
    tell("nothing has been published as " + link.name +
         " yet, or its trackers were restarted a moment ago");
    return kOk;
  }
  std::vector<std::vector<std::string>> rows = {
      {"RELEASE", "STATE", "PUBLISHED", "CONTENT", "HOSTS", "NOTE"}};
  for (const Release& release : releases)
    rows.push_back(
        {absl::StrCat(release.number, &release == state.releases.last_good() ? " current" : ""),
         text_of(release.state), date_text(release.time), release.content.hex().substr(0, 12),
         hosts_text(release, hosts), release.note});
  print(table_text(rows));
  std::size_t shown = 0;
  const auto print_line = [](const auto&... parts) {
    print(net::terminal_text(absl::StrCat(parts...)) + "\n");
  };
  std::vector<HostReport> root_only;
  for (const ListedHost& host : hosts) {
    if (host.is_root_only && !host.is_down && !host.has_stopped) root_only.push_back(host);
    if (host.has_failed && ++shown <= kShownFailures)
      print_line(host.name, ": release ", host.number, " failed, ", host.why,
                 host.output.empty() ? "" : ": ", host.output.substr(host.output.rfind('\n') + 1));
    if (host.is_forked && !host.is_down && !host.has_stopped && ++shown <= kShownFailures)
      print_line(host.name, ": ", host.why);
  }
  for (const Release& release : releases)
    if (release.is_unproven && release.state == ReleaseState::kPromoted)
      print_line("release ", release.number,
                 " is no fallback: most hosts did not run it, or were never healthy on it");
  if (const Release& newest = releases.back(); newest.canary)
    print_line("release ", newest.number, ": ",
               state.fleet.tally(state.releases, net::Loop::now()).text());
  else if (!state.halted.empty())
    print_line("release ", newest.number, ": ", state.halted);
  else if (newest.state == ReleaseState::kFailed)
    print_line("release ", newest.number, " has failed: publish a fix, ",
               state.releases.advised_rollback() ? "roll back, " : "",
               "or send it to all hosts with `p2p publish ", link.name, " --promote",
               newest.promotions == 0 ? absl::StrCat(" ", newest.number) : "", "`");
  if (const auto left = probation_left(releases.back(), state);
      left > Duration::zero() && releases.back().state != ReleaseState::kFailed)
    print_line("release ", releases.back().number, ": its probation ends in ",
               format_duration(*left));
  warn_of_root_only(std::move(root_only));
  release::warn_if_stale(link, state.releases);
  return kOk;
}

}  // namespace

void add_releases(CommandSpec& app, Run& run) {
  const auto [command, options] = add_command(app, run, "releases", list_releases,
                                              "List a name's releases and the state of its hosts");
  add_option(*command, "NAME-LINK", options->link,
             "The link that `p2p publish` prints, - to read it from stdin, or the plain name "
             "if this user publishes or follows it here")
      ->required();
  // P2P_TRACKER must not change what existing scripts list.
  add_own_option(*command, "--tracker HOST[:PORT]", &options->trackers,
                 "A tracker to query besides those in the link")
      ->splits_at_commas = true;
  add_cluster_key_option(*command, *options);
  add_stall_timeout_option(*command, options->timeout_seconds,
                           "How long to wait for a tracker or member to respond");
  add_wait_options(*command, options->wait);
  add_json_flag(*command, options->wait.json, kJsonLinesHelp)->envname("P2P_JSON");
  add_agent_options(*command, options->agent, true);
  command->footer(
      "Example:\n  p2p releases app\n  p2p releases 'p2p://app@...#...'\n\n"
      "Under RELEASE, 'current' marks the last good release, which `fetch` gets. Under HOSTS, it "
      "counts the hosts that run the release. In --json, the key 'current' marks the newest "
      "release.");
}

}  // namespace p2p::cli
