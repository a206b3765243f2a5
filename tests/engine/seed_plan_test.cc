#include "engine/seed/seed_plan.h"

#include <catch2/catch.hpp>

#include "tests/engine/hosts.h"

using namespace p2p;
using namespace p2p::engine;
using Action = SeedPlan::Action;

TEST_CASE("a seed keeps what the entry of its content has") {
  net::Loop loop;
  Network network(loop, {.listen = *Endpoint::parse("127.0.0.1:0")});
  REQUIRE(network.start(false).has_value());
  SeedRequest request;
  const Manifest manifest = blob_manifest(1, "app");
  CacheEntry known{{.state = EntryRecord::State::kComplete, .psk = Secret::random()}};
  SeedFacts facts{request, {"/new"}, {}, manifest, false, &known, true};
  const auto plan = [&] { return plan_seed(facts, network).value(); };

  SECTION("its link") {
    CHECK(plan().record.psk == known.record.psk);
    known.is_unknown = true;
    CHECK(plan().has_new_secret);
  }
  SECTION("an intact copy in the store") {
    facts.is_cached = true;
    CHECK(plan().action == Action::kKeepCopy);
  }
  SECTION("the pin of a damaged copy, with a note") {
    known.record.pins[kOperator] = 0;
    CHECK(plan().action == Action::kServePath);
    CHECK(plan().record.is_pinned());
    CHECK_THAT(plan().notes.at(0), Catch::Contains("/new takes its place"));
  }
  SECTION("its paths as spares, the oldest if there are too many") {
    known.record.kind = SeededPath{"/old"};
    CHECK(plan().record.spare_paths.at(0).path == "/old");
    known.record.spare_paths.assign(kMaxSparePaths, {"/older"});
    CHECK(plan().record.spare_paths.size() == kMaxSparePaths);
    CHECK(plan().record.spare_paths.at(0).path == "/older");
  }
  SECTION("its place, against the paths of a foreground command") {
    request.is_transient = facts.is_cached = true;
    facts.path.parts = {{"a", "a"}};
    CHECK(plan().action == Action::kNothing);
    facts.is_served = false;
    CHECK(plan_seed(facts, network).error().code == ErrorCode::kExists);
  }
}
