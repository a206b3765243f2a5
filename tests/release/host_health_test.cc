#include "release/host_health.h"

#include <catch2/catch.hpp>
#include <string>

namespace p2p {
namespace {

struct CheckedHost {
  HostHealth health;
  Time now{};
  Time bake_end = kNever;

  // Runs one check a second: '+' passes, and '-' fails.
  void check(const std::string& results) {
    for (const char result : results) {
      now += std::chrono::seconds(1);
      if (result == '-') {
        health.on_check_failed(bake_end);
      } else {
        health.on_check_passed();
        health.mark_healthy(now);
      }
    }
  }
  auto seconds_healthy() const { return health.healthy_time() / std::chrono::seconds(1); }
};

}  // namespace

TEST_CASE_METHOD(CheckedHost, "a host's recent checks make it steady, flapping or broken") {
  const auto [results, is_steady, is_flapping, has_failure, is_broken] =
      GENERATE(table<std::string, bool, bool, bool, bool>({
          {"", true, false, false, false},
          {"+-", false, false, true, false},
          {"-++", false, false, false, false},
          {"-+++", true, false, false, false},
          {"-++-", false, true, true, false},
          {"--+--", false, true, true, false},
          {"---", false, true, true, true},
          {"---+", false, true, false, false},
          {"---+++-", false, false, true, false},
      }));
  CAPTURE(results);
  check(results);
  CHECK(health.is_steady() == is_steady);
  CHECK(health.is_flapping() == is_flapping);
  CHECK(health.has_failure() == has_failure);
  CHECK(health.is_broken() == is_broken);
}

TEST_CASE_METHOD(CheckedHost, "flapping is inherited from the fallback until three checks pass") {
  const auto [before, leaves_fallback, after, is_inherited] =
      GENERATE(table<std::string, bool, std::string, bool>({
          {"-+-", true, "", true},
          {"-+-", true, "++-++", true},
          {"-+-", true, "+++-+-", false},
          {"-+-", true, "---", false},
          {"-+-", false, "", false},
          {"++-", true, "", false},
          {"---", true, "", false},
      }));
  CAPTURE(before, leaves_fallback, after);
  check(before);
  health.on_switch(leaves_fallback);
  CHECK(health.is_steady());

  health.on_command(true);
  check(after);
  CHECK(health.has_inherited_flapping() == is_inherited);
}

TEST_CASE_METHOD(CheckedHost, "only a broken host loses a finished bake time") {
  bake_end = now + std::chrono::seconds(4);
  const auto [results, expected] = GENERATE(table<std::string, int>({
      {"+++", 2},
      {"+++-++", 1},
      {"++++--+", 6},
      {"++++---+", 0},
  }));
  CAPTURE(results);
  check(results);
  CHECK(seconds_healthy() == expected);
}

TEST_CASE_METHOD(CheckedHost, "healthy time does not include a freeze") {
  health.on_resumed(now);
  CHECK_FALSE(health.last_healthy());

  health.mark_healthy(now);
  check("++");
  CHECK(seconds_healthy() == 2);

  health.on_resumed(now);
  check("+");
  CHECK(seconds_healthy() == 1);
}

TEST_CASE_METHOD(CheckedHost, "each target's command gets one retry before it counts") {
  health.on_command(false);
  CHECK(health.awaits_first_retry());
  health.on_command(false);
  CHECK_FALSE(health.awaits_first_retry());
  CHECK_FALSE(health.is_started());

  health.on_new_target();
  health.on_command(false);
  CHECK(health.awaits_first_retry());
  health.on_command(true);
  CHECK_FALSE(health.awaits_first_retry());
  CHECK(health.is_started());
}

TEST_CASE_METHOD(CheckedHost, "a newcomer keeps its first reason until it is healthy") {
  health.mark_newcomer(NewcomerReason::kCloned);
  health.on_switch(true);
  health.on_command(true);
  check("---");
  health.mark_newcomer(NewcomerReason::kFailingAlone);
  CHECK(health.newcomer_reason() == NewcomerReason::kCloned);

  check("+");
  CHECK_FALSE(health.is_newcomer());
}

}  // namespace p2p
