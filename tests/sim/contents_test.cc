// Scenarios in which every host runs several contents over one pair of links.
#include <algorithm>
#include <catch2/catch.hpp>
#include <chrono>
#include <cstdint>
#include <nlohmann/json.hpp>
#include <set>
#include <string>

#include "absl/strings/str_cat.h"
#include "base/random.h"
#include "tools/lab/sim/report.h"
#include "tools/lab/sim/scenario.h"
#include "tools/lab/sim/world.h"

using namespace p2p;
using namespace p2p::sim;

namespace {

// Four peers fetch four contents of 1 MB at 1 MB/s, so the bound is 4 s.
Scenario four_contents() {
  Scenario scenario;
  scenario.peers = scenario.contents = 4;
  scenario.size_bytes = 4'000'000;
  scenario.up = scenario.down = 1e6;
  return scenario;
}

Report simulate(const Scenario& scenario) {
  REQUIRE(check(scenario));
  World world(scenario);
  world.run(std::chrono::minutes(10));
  return make_report(world, 1.0);
}

TEST_CASE("chunks that are cut at file borders spread as fast as equal ones") {
  Scenario equal;
  equal.peers = 8;
  equal.size_bytes = 32'000'000;
  equal.up = equal.down = 6e6;
  std::string files = "1KB:300KB";
  SECTION("in a swarm") {}
  SECTION("where the cap of the window limits the rate") {
    equal.peers = 1;
    equal.size_bytes = 5'000'000'000;
    equal.up = equal.down = 2e9;
    equal.latency = std::chrono::milliseconds(50);
    files = "100KB:1MB";
  }
  Scenario cut = equal;
  REQUIRE(parse_files(files, cut));

  CHECK(cut.layout(0).has_valid_cuts());
  CHECK(cut.layout(0).chunk_count() > 1.3 * equal.layout(0).chunk_count());
  CHECK(simulate(cut).last_s < 1.05 * simulate(equal).last_s);
}

TEST_CASE("contents split the size evenly or form a geometric series") {
  Scenario scenario = four_contents();
  scenario.size_bytes = 4003;
  CHECK(scenario.layout(0).total_bytes == 1001);
  CHECK(scenario.layout(3).total_bytes == 1000);
  CHECK(scenario.total_bytes() == 4003);
  REQUIRE(parse_sizes("1MB:1GB", scenario));
  std::uint64_t bytes = 1'000'000;
  for (ContentIndex i = 0; i < 4; ++i, bytes *= 10) {
    CHECK(scenario.layout(i).total_bytes == bytes);
    CHECK(scenario.layout(i).chunk_bytes == pick_chunk_bytes(bytes));
  }
  CHECK(scenario.fluid_bound_seconds() == Approx(1111));
  CHECK(scenario.content_bound_seconds(1) == Approx(10));
}

TEST_CASE("many contents leave the seeder about once, and finish one after another") {
  Scenario scenario = four_contents();
  scenario.peers = 8;
  scenario.contents = GENERATE(10, 40);
  scenario.size_bytes = 40'000'000;
  scenario.up = scenario.down = 6e6;
  const Report report = simulate(scenario);
  // Each content has its own handshakes and manifest, which weigh more in small ones.
  const bool are_small = scenario.contents > 10;
  CHECK(report.seeder_copies < (are_small ? 1.2 : 1.1));
  CHECK(report.last_host_ratio < (are_small ? 1.32 : 1.18));
  CHECK(report.median_fetch_ratio < 0.85);
}

TEST_CASE("content flags parse valid values and refuse the rest") {
  Scenario scenario;
  Random random(1);
  for (int i = 0; i < 200; ++i) {
    const std::uint64_t a = random.below(20), b = random.below(20);
    CAPTURE(a, b);
    CHECK(static_cast<bool>(parse_sizes(absl::StrCat(a, ":", b), scenario)) == (a > 0 && a <= b));
    CHECK(static_cast<bool>(parse_late(absl::StrCat(a, "@", b, "s"), scenario)) == (a > 0));
  }
  for (const char* text : {"", "1MB", "1MB:", ":1MB", "1MB@", "@3s", "1MB@3"}) {
    CHECK_FALSE(parse_sizes(text, scenario));
    CHECK_FALSE(parse_late(text, scenario));
  }
}

TEST_CASE("impossible sets of contents are refused") {
  Scenario scenario = four_contents();
  SECTION("no content") { scenario.contents = 0; }
  SECTION("an empty content") { scenario.size_bytes = 3; }
  SECTION("too many sessions") {
    scenario.contents = kMaxSessions / 5;
    REQUIRE(check(scenario));
    ++scenario.contents;
  }
  SECTION("a series of one") {
    scenario.contents = 1;
    REQUIRE(parse_sizes("1MB:2MB", scenario));
  }
  SECTION("gather with one peer") {
    scenario.peers = 1;
    make_gather(scenario);
  }
  SECTION("gather with parts") {
    scenario.parts = 0.5;
    make_gather(scenario);
  }
  CHECK_FALSE(check(scenario));
}

TEST_CASE("the contents of a host share its uplink, downlink and disk") {
  Scenario scenario = four_contents();
  scenario.peers = 1;
  scenario.up = scenario.down = 1e8;
  SECTION("uplink") { scenario.seed_up = 1e6; }
  SECTION("downlink") { scenario.down = 1e6; }
  SECTION("disk") { scenario.disk = 1e6; }
  const Report report = simulate(scenario);
  CHECK(report.all.max > 3.95);
  CHECK(report.all.max < 4.5);
  CHECK(report.seeder_copies == Approx(1).epsilon(0.01));
}

TEST_CASE("in a gather each peer fetches only the contents of the others") {
  Scenario scenario = four_contents();
  scenario.contents = 1;
  make_gather(scenario);
  CHECK(scenario.fluid_bound_seconds() == Approx(3));
  World world(scenario);
  world.run(std::chrono::minutes(1));
  REQUIRE(world.hosts().size() == 4);
  for (HostIndex host = 0; host < 4; ++host) {
    for (ContentIndex content = 0; content < 4; ++content)
      CHECK((world.session_report(host, content).completed == kNever) == (host == content));
    CHECK(world.session_report(host, host).sent_bytes > 999'000);
  }
}

TEST_CASE("a late content is timed from its own start") {
  Scenario scenario = four_contents();
  REQUIRE(parse_late("500000@1s", scenario));
  CHECK(scenario.fluid_bound_seconds() == Approx(4.5));
  REQUIRE(parse_late("500000@30s", scenario));
  CHECK(scenario.fluid_bound_seconds() == Approx(30.5));
  const Report report = simulate(scenario);
  REQUIRE(report.contents.size() == 5);
  CHECK(report.contents[3].last_s < 30);
  CHECK(report.contents[4].fetches.max > 0.5);
  CHECK(report.contents[4].last_s == Approx(30 + report.contents[4].fetches.max));
}

TEST_CASE("jitter gives each fetch its own start") {
  Scenario scenario = four_contents();
  scenario.jitter = std::chrono::seconds(1);
  World world(scenario);
  world.run(std::chrono::minutes(1));
  std::set<Time> starts;
  for (HostIndex host = 0; host < 4; ++host)
    for (ContentIndex content = 0; content < 4; ++content)
      starts.insert(world.session_report(host, content).started);
  CHECK(starts.size() == 16);
  CHECK(*starts.rbegin() <= world.hosts()[0].arrived + scenario.jitter);
}

TEST_CASE("a restarted host resumes its contents and starts those that it missed") {
  Scenario scenario = four_contents();
  REQUIRE(parse_late("1MB@2s", scenario));
  REQUIRE(parse_churn("0.5@1s+20s", scenario));
  SECTION("from a seeder") {}
  SECTION("from an origin") { make_origin(scenario); }
  SECTION("from each other") { make_gather(scenario); }
  const Report report = simulate(scenario);
  CHECK(report.completed == 4);
  CHECK(report.contents[4].last_s > 21);
}

TEST_CASE("an unfinished fetch is named by host and content") {
  Scenario scenario = four_contents();
  REQUIRE(parse_late("1GB@30s", scenario));
  CHECK_THROWS_WITH(World(scenario).run(std::chrono::seconds(31)),
                    Catch::Contains("host 0, content 4 has "));
}

TEST_CASE("the figures of the contents add up to those of the run") {
  const Scenario scenario = four_contents();
  const Report report = simulate(scenario);
  const auto json = nlohmann::json::parse(to_json(scenario, report));
  CHECK(json["last_host_ratio"].get<double>() == Approx(report.all.max / 4));
  CHECK(json["median_fetch_ratio"].get<double>() == Approx(report.fetches.p50 / 4));
  double copies = 0, last = 0;
  for (const auto& content : json["contents"]) {
    copies += content["seeder_copies"].get<double>() / 4;
    last = std::max(last, content["last_s"].get<double>());
  }
  CHECK(copies == Approx(report.seeder_copies));
  CHECK(last == Approx(report.all.max));
  CHECK_THAT(to_text(scenario, report), Catch::Contains("in 4 contents"));
}

TEST_CASE("random scenarios combine every kind of load with faults") {
  std::string flags;
  for (std::uint64_t seed = 1; seed <= 300; ++seed)
    if (const Scenario scenario = random_scenario(seed); scenario.churn > 0)
      flags += to_flags(scenario);
  for (const char* flag : {"--contents", "--sizes", "--gather", "--late ", "--jitter"})
    CHECK_THAT(flags, Catch::Contains(flag));
}

}  // namespace
