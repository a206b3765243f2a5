#include "net/service_health.h"

#include <catch2/catch.hpp>
#include <string>
#include <vector>

using namespace p2p;
using namespace p2p::net;
using namespace std::chrono_literals;

namespace {

struct LoggedHealth {
  std::vector<std::string> lines;
  ServiceHealth health{"tracker a:1",
                       [this](LogLevel, const std::string& line) { lines.push_back(line); }};
};

}  // namespace

TEST_CASE_METHOD(LoggedHealth, "an outage is logged at its start, in reminders and at its end") {
  CHECK(health.state() == ServiceHealth::State::kUnknown);
  health.on_success(Time());
  for (auto passed = 0s; passed < 15min; passed += 1s) health.on_failure("refused", Time(passed));
  CHECK(health.down_for(Time(15min)) == 15min);
  health.on_success(Time(15min));
  health.on_success(Time(16min));
  REQUIRE(lines.size() == 3);
  CHECK(lines[0] == "tracker a:1 is failing: refused");
  CHECK(lines[1].starts_with("tracker a:1 is still failing after 10 min"));
  CHECK(lines[2].starts_with("tracker a:1 has recovered after 15 min"));
  CHECK(health.failures() == 900);
  CHECK(health.warning().empty());
}

TEST_CASE_METHOD(LoggedHealth, "a flapping service does not flood the log") {
  for (auto passed = 0s; passed < ServiceHealth::kMinWarningGap; passed += 1s) {
    health.on_success(Time(passed));
    health.on_failure("refused", Time(passed));
  }
  CHECK(lines.size() == 2);
  health.on_failure("refused", Time(ServiceHealth::kMinWarningGap));
  CHECK(lines.size() == 3);
}

TEST_CASE_METHOD(LoggedHealth, "the reason of an outage is short and has no secrets") {
  health.on_failure("https://me:opensesame@a.example/" + std::string(5000, ' '), Time());
  CHECK(health.reason().size() == ServiceHealth::kMaxReasonBytes);
  CHECK(health.reason().find("opensesame") == std::string::npos);
}
