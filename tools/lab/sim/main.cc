// p2p-sim: runs a scenario in virtual time and reports; or many small random ones with faults.
#include <unistd.h>

#include <CLI/CLI.hpp>
#include <algorithm>
#include <chrono>
#include <cstdio>
#include <cstdlib>
#include <iterator>
#include <memory>
#include <random>
#include <sstream>
#include <string>

#include "absl/strings/str_cat.h"
#include "base/units.h"
#include "tools/lab/sim/report.h"
#include "tools/lab/sim/scenario.h"
#include "tools/lab/sim/tuning_flags.h"
#include "tools/lab/sim/world.h"

namespace p2p::sim {
namespace {

constexpr int kExitBroken = 1;  // an invariant
constexpr int kExitUsage = 2;

struct Options {
  Scenario scenario;
  bool json = false;
  bool counts = false;
  std::string trace;
  std::uint32_t random_runs = 0;
  double limit_s = 0;
};

[[noreturn]] void exit_with_usage(const std::string& text) {
  std::fprintf(stderr, "p2p-sim: %s\n", text.c_str());
  std::exit(kExitUsage);
}

// A flag whose text `parse` turns into part of the scenario.
template <typename Parse>
void add_parsed(CLI::App& app, const std::string& name, const std::string& help, Parse parse) {
  app.add_option_function<std::string>(
      name,
      [parse, name](const std::string& text) {
        const Status status = parse(text);
        if (!status) throw CLI::ValidationError(name, status.error().message);
      },
      help);
}

// A scenario file is read as CLI11 reads TOML, but for its events: that knows no list of tables.
class ScenarioFile : public CLI::ConfigBase {
 public:
  std::vector<CLI::ConfigItem> from_config(std::istream& input) const override {
    std::string toml(std::istreambuf_iterator<char>(input), {});
    const auto events = take_events(toml);
    std::istringstream rest(toml);
    std::vector<CLI::ConfigItem> read = CLI::ConfigBase::from_config(rest);
    if (events) read.insert(read.begin(), CLI::ConfigItem{{}, "events", {*events}});
    return read;
  }
};

void add_options(CLI::App& app, Options& options) {
  Scenario& s = options.scenario;
  const auto size = [](auto& into) {
    return [&into](const std::string& text) -> Status {
      P2P_ASSIGN(const std::uint64_t bytes, parse_size(text));
      into = static_cast<std::remove_reference_t<decltype(into)>>(bytes);
      return {};
    };
  };
  const auto rate = [](double& into) {
    return [&into](const std::string& text) -> Status {
      P2P_ASSIGN(into, parse_link_rate(text));
      return {};
    };
  };
  const auto time = [](Duration& into) {
    return [&into](const std::string& text) -> Status {
      P2P_ASSIGN(into, parse_duration(text));
      return {};
    };
  };
  const auto with = [&s](auto parse) {
    return [&s, parse](const std::string& text) { return parse(text, s); };
  };
  app.add_option("--peers", s.peers, "peers that fetch");
  add_parsed(app, "--size", "of all contents together: 3GB, 64MiB", size(s.size_bytes));
  app.add_option("--contents", s.contents, "number of contents that each peer fetches at once");
  add_parsed(app, "--sizes", "smallest and largest content, in place of --size: 1MB:1GB",
             with(parse_sizes));
  add_parsed(app, "--late", "size and start of one more content: 4MiB@3s", with(parse_late));
  add_parsed(app, "--jitter", "maximum random delay of each fetch: 100ms", time(s.jitter));
  add_parsed(app, "--chunk", "chunk size; the product's rule by default", size(s.chunk_bytes));
  add_parsed(app, "--files", "cut chunks at the borders of files of these sizes: 4KB:3MB",
             with(parse_files));
  add_parsed(app, "--up", "uplink of a peer: 300MB/s, 25Mbit/s", rate(s.up));
  add_parsed(app, "--down", "downlink of a peer", rate(s.down));
  app.add_option("--seeders", s.seeders, "how many");
  app.add_option_function<std::string>(
      "--content", [](const std::string&) {}, "for the lab: chunks have no bytes here");
  app.add_option_function<std::string>(
      "--closed-seeders", [](const std::string&) {}, "for the lab: nobody can connect to a seeder");
  add_parsed(app, "--seed-up", "uplink of a seeder; as --up by default", rate(s.seed_up));
  add_parsed(app, "--latency", "one way, between two hosts: 1ms, 100us", time(s.latency));
  add_parsed(app, "--queue", "time that a full link holds in its queue: 50ms; none by default",
             time(s.queue));
  app.add_option("--loss", s.loss,
                 "share of the messages that arrive late, as after a lost packet");
  add_parsed(app, "--arrive", "0s: all at once; 5s: over this time; poisson:100: a second",
             with(parse_arrive));
  add_parsed(app, "--churn",
             "share of the peers that is killed once and comes back: 0.05, or 0.25@50%+2s",
             with(parse_churn));
  add_parsed(app, "--slow", "share and rate of slow peers: 0.1:2.5Mbit/s", with(parse_slow));
  add_parsed(app, "--parts", "share of the peers that want a part, and how much: 0.5:0.1",
             with(parse_parts));
  app.add_option("--closed", s.closed, "share of the peers that accept no connections")
      ->check(CLI::Range(0.0, 1.0));
  app.add_option("--seeder-connections", s.seeder_connections, "the most that a seeder accepts")
      ->check(CLI::PositiveNumber);
  add_parsed(app, "--stall-timeout", "of each fetch; 0s: it never gives up", time(s.stall_timeout));
  app.add_option("--liars", s.liars, "share of the peers whose chunks are corrupt");
  add_parsed(app, "--tracker-down", "from and to, as 20%:80% of the fluid bound, or 2s:8s",
             with(parse_tracker_down));
  add_parsed(app, "--events",
             "who is killed or restarted, and when: [{ at = \"50%\", do = \"kill\", host = "
             "\"fetcher-7\" }]; fetchers, from 1, and the tracker",
             with(parse_events));
  add_parsed(app, "--racks", "racks, and the rate between a rack and the rest: 4:1GB/s",
             with(parse_racks));
  app.add_flag("--nat", s.nat, "each rack but the first is a site behind NAT");
  add_parsed(
      app, "--second-network",
      "share of the peers that have another address, as the seeders do, and its rate: 0.5:1GB/s",
      with(parse_second_network));
  add_parsed(app, "--head-start", "by which the slow peers come before the others: 3s",
             time(s.head_start));
  app.add_option("--background", s.background, "so many contents have background priority");
  add_parsed(app, "--vanish",
             "share of the peers whose packets are all lost, and from when: 0.3@25%",
             with(parse_vanish));
  add_parsed(app, "--partition", "cuts every second peer off, from and to: 20%:80%",
             with(parse_partition));
  add_parsed(app, "--seeders-leave", "when: 120% of the fluid bound, or 8s",
             [&s](const std::string& text) -> Status {
               P2P_ASSIGN(s.seeders_leave, parse_moment(text));
               return {};
             });
  app.add_flag("!--no-zones", s.zones, "hosts do not say in which rack they are");
  add_parsed(app, "--linger", "how long a complete peer goes on giving; as `p2p fetch` by default",
             [&s](const std::string& text) -> Status {
               P2P_ASSIGN(s.linger, parse_duration(text));
               return {};
             });
  add_parsed(app, "--disk", "rate at which a peer verifies and writes; no limit by default",
             rate(s.disk));
  app.add_option("--disk-faults", s.disk_faults, "share of the peers whose disk loses chunks");
  app.add_flag("!--no-tracker", s.tracker, "the link names the seeders only");
  app.add_flag("!--no-direct", s.direct, "the link names the tracker only");
  app.add_flag(
      "--origin", s.origin,
      "the seeder is an HTTP origin that sends at --seed-up: one peer reads it from there");
  app.add_flag("--gather", s.gather, "no seeders: each peer seeds a content and fetches the others")
      ->excludes("--origin", "--no-tracker");
  app.add_option("--seed", s.seed, "of all chance");
  app.add_flag("--json", options.json, "one JSON object instead of text");
  app.add_flag("--counts", options.counts, "also how many events of each kind there were");
  app.add_option("--trace", options.trace, "write what plot.py needs to this file");
  app.add_option("--limit", options.limit_s, "fail after this many virtual seconds");
  app.add_option("--random", options.random_runs,
                 "run this many small random scenarios with faults instead, from --seed on");
  add_parsed(app, "--window-bytes", "most bytes outstanding", size(s.schedule.max_window_bytes));
  app.add_option_function<std::vector<std::string>>(
      "--set",
      [&s](const std::vector<std::string>& assignments) {
        for (const std::string& assignment : assignments)
          if (const Status status = set_tuning(assignment, s.tuning); !status)
            throw CLI::ValidationError("--set", status.error().message);
      },
      "NAME=VALUE: changes a field of peer/tuning.h, as degree=12 or window_time=20ms");
  app.config_formatter(std::make_shared<ScenarioFile>());
  app.set_config("--scenario", "", "a scenario file: the same keys as these flags (TOML)");
  app.allow_config_extras(false);
}

// Generous: a run that needs more has stalled.
Duration limit_of(const Scenario& scenario) {
  double seconds = 50 * scenario.fluid_bound_seconds() + 600;
  // A seeder may have to send a copy to each of them.
  const double copy_seconds =
      std::max(scenario.fluid_bound_seconds(),
               static_cast<double>(scenario.total_bytes()) / scenario.seeder_up());
  seconds += 2 * (scenario.nat ? 1 : scenario.closed) * scenario.peers * copy_seconds;
  if (scenario.slow > 0)
    seconds += 10 * static_cast<double>(scenario.total_bytes()) / scenario.slow_rate;
  if (scenario.arrival == Scenario::Arrival::kPoisson)
    seconds += 10 * scenario.peers / scenario.arrive_rate;
  double last_event = 0;
  for (const ListedEvent& event : scenario.events)
    last_event = std::max(last_event, scenario.seconds_of(event.at));
  if (scenario.partition) seconds += scenario.seconds_of(scenario.partition->to);
  return from_seconds(seconds + last_event) + scenario.head_start + scenario.arrive_over +
         scenario.jitter;
}

double seconds_since(std::chrono::steady_clock::time_point start) {
  return std::chrono::duration<double>(std::chrono::steady_clock::now() - start).count();
}

int run_one(const Options& options) {
  World world(options.scenario);
  std::unique_ptr<std::FILE, int (*)(std::FILE*)> trace(nullptr, std::fclose);
  if (!options.trace.empty()) {
    trace.reset(std::fopen(options.trace.c_str(), "w"));
    if (!trace) exit_with_usage(absl::StrCat("cannot write to ", options.trace));
    std::fprintf(trace.get(), "scenario %s\n", to_flags(options.scenario).c_str());
    std::fprintf(trace.get(), "bounds %.9f %.9f\n", options.scenario.fluid_bound_seconds(),
                 options.scenario.chunks_bound_seconds());
    world.set_trace(trace.get());
  }
  const auto start = std::chrono::steady_clock::now();
  try {
    world.run(options.limit_s > 0 ? from_seconds(options.limit_s) : limit_of(options.scenario));
  } catch (const Broken& broken) {
    std::fprintf(stderr, "p2p-sim: %s\nto see it again: p2p-sim %s\n", broken.what(),
                 to_flags(options.scenario).c_str());
    return kExitBroken;
  }
  const Report report = make_report(world, seconds_since(start));
  std::fputs(options.json ? (to_json(options.scenario, report) + "\n").c_str()
                          : to_text(options.scenario, report).c_str(),
             stdout);
  if (options.counts) {
    for (std::size_t i = 0; i < static_cast<std::size_t>(EventKind::kCount); ++i)
      std::fprintf(stderr, "events of kind %zu: %llu\n", i,
                   static_cast<unsigned long long>(world.events_of(static_cast<EventKind>(i))));
    std::fprintf(stderr, "links solved: %llu\n",
                 static_cast<unsigned long long>(world.links_solved()));
  }
  return 0;
}

int run_random(const Options& options) {
  const std::uint64_t first = options.scenario.seed;
  std::printf("%u random scenarios, seeds %llu to %llu\n", options.random_runs,
              static_cast<unsigned long long>(first),
              static_cast<unsigned long long>(first + options.random_runs - 1));
  std::fflush(stdout);
  std::uint32_t failed = 0;
  for (std::uint64_t seed = first; seed < first + options.random_runs; ++seed) {
    Scenario scenario = random_scenario(seed);
    scenario.tuning = options.scenario.tuning;
    if (options.scenario.origin) make_origin(scenario);
    try {
      World world(scenario);
      world.run(limit_of(scenario));
    } catch (const Broken& broken) {
      ++failed;
      std::printf("seed %llu: %s\n  to see it again: p2p-sim %s\n",
                  static_cast<unsigned long long>(seed), broken.what(), to_flags(scenario).c_str());
      std::fflush(stdout);
    }
  }
  std::printf("%u of %u failed\n", failed, options.random_runs);
  return failed == 0 ? 0 : kExitBroken;
}

// A large swarm's memory is on more pages than the processor has entries for, and its messages are
// more than the C library keeps at hand of what is free. It asks for huge pages, and keeps more,
// where it is told so before it starts: so start again. Where that fails, go on without.
void tune_memory(char** argv) {
  if (std::getenv("GLIBC_TUNABLES") != nullptr) return;
  ::setenv("GLIBC_TUNABLES", "glibc.malloc.hugetlb=1:glibc.malloc.tcache_count=2000", 0);
  ::execv("/proc/self/exe", argv);
}

int main_of(int argc, char** argv) {
  CLI::App app{"Runs the product's own cores in a simulated cluster and reports how long it took."};
  app.footer(
      "Example:\n  p2p-sim --peers 1000 --size 5GB --chunk 4MiB --up 5GB/s --down 5GB/s "
      "--latency 100us");
  Options options;
  bool fresh = false;
  add_options(app, options);
  app.add_flag("--fresh-seed", fresh, "take the seed from the system; it is printed");
  CLI11_PARSE(app, argc, argv);
  if (fresh) options.scenario.seed = std::random_device{}();
  if (options.scenario.origin) make_origin(options.scenario);
  if (options.scenario.gather) make_gather(options.scenario);
  if (const Status status = check(options.scenario); !status)
    exit_with_usage(status.error().message);
  return options.random_runs > 0 ? run_random(options) : run_one(options);
}

}  // namespace
}  // namespace p2p::sim

int main(int argc, char** argv) {
  p2p::sim::tune_memory(argv);
  return p2p::sim::main_of(argc, argv);
}
