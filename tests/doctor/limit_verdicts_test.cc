#include "doctor/limit_verdicts.h"

#include <catch2/catch.hpp>

using namespace p2p;
using namespace p2p::doctor;

TEST_CASE("doctor warns at four fifths of a limit") {
  CHECK(judge_entry_limit(15'999, 20'000, "contents").empty());
  CHECK(judge_entry_limit(16'000, 20'000, "contents").at(0).cause == "near_limit");

  agent::ClusterListing listing;
  listing.requests.resize(15'999);
  listing.hosts = {{.state = "up", .replicas = 7'999, .max_replicas = 10'000},
                   {.state = "up", .replicas = 639}};
  CHECK(judge_replica_limits(listing).empty());

  listing.requests.emplace_back();
  for (agent::ListedAgent& host : listing.hosts) ++host.replicas;
  const Findings findings = judge_replica_limits(listing);
  REQUIRE(findings.size() == 3);
  CHECK_THAT(findings[2].advice, Catch::Contains("--copies 0"));
}
