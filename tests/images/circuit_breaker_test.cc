#include "images/circuit_breaker.h"

#include <catch2/catch.hpp>
#include <functional>

#include "absl/strings/str_cat.h"

using namespace p2p;
using namespace p2p::images;

namespace {

using BreakerEvent = std::function<void(CircuitBreaker&, CircuitBreaker::Attempt&)>;

// The request under test begins at 0.
Time at_ms(int ms) { return Time() + std::chrono::hours(1) + std::chrono::milliseconds(ms); }

// Takes the steps of a request that never gets its response.
std::string steps_of(CircuitBreaker& breaker, CircuitBreaker::Attempt attempt) {
  using enum CircuitBreaker::Action;
  std::string steps;
  for (Time now = attempt.began;;) {
    const auto step = breaker.next(attempt, now);
    if (step.at == kNever) return steps + "wait";
    now = step.at;
    absl::StrAppend(&steps, (now - attempt.began) / std::chrono::milliseconds(1), " ");
    if (step.action == kGiveUpStorage) return steps + "redirect";
    if (step.action == kGiveUp)
      return steps + (breaker.on_silence(attempt.began, now) == Fault::kDown ? "down" : "silent");
    steps += step.action == kPing ? "ping, " : "overdue, ";
    (step.action == kPing ? attempt.ping_at : attempt.due) = kNever;
  }
}

}  // namespace

TEST_CASE("the circuit breaker lets a request wait by what earlier ones have shown") {
  const auto event = [](auto call, int began, int now) -> BreakerEvent {
    return [=](auto& breaker, auto&) { (breaker.*call)(at_ms(began), at_ms(now)); };
  };
  const auto error = [](Cause cause, int began) -> BreakerEvent {
    return [=](auto& breaker, auto&) {
      breaker.on_error(unreachable_error(cause, ""), at_ms(began), at_ms(-1));
    };
  };
  const BreakerEvent pong = event(&CircuitBreaker::on_response, 0, 0);
  const BreakerEvent slow = event(&CircuitBreaker::on_response, -15000, -10000);
  const BreakerEvent silent = event(&CircuitBreaker::on_silence, -4000, -500);
  const BreakerEvent long_silent = event(&CircuitBreaker::on_silence, -9000, -5500);
  const BreakerEvent gateway = event(&CircuitBreaker::on_server_error, -2000, -1);
  const BreakerEvent quick_503 = event(&CircuitBreaker::on_server_error, -20, -1);
  const BreakerEvent timeout = error(Cause::kTimeout, -3200), proxy = error(Cause::kProxy, -3200);
  const BreakerEvent refused = error(Cause::kUnknown, -2);
  const BreakerEvent hangs = [](auto& breaker, auto&) { breaker.on_overdue(); };
  const BreakerEvent recovers = [](auto& breaker, auto&) { breaker.on_recovered(); };
  const BreakerEvent no_storage = [](auto& breaker, auto&) {
    breaker.on_storage_silence(at_ms(-1));
  };
  const BreakerEvent redirect = [](auto&, auto& attempt) { attempt.at_storage_since = at_ms(0); };

  struct Row {
    std::vector<BreakerEvent> before;
    Wait wait;
    std::vector<BreakerEvent> meanwhile;
    std::string steps;
    Time due = kNever;
  };
  using enum Wait;
  const Row rows[] = {
      {{}, kFull, {}, "wait"},
      {{}, kUntilSilent, {}, "1500 ping, 3500 silent"},
      {{}, kUntilDown, {}, "1500 ping, 15000 down"},
      {{}, kUntilSilent, {pong}, "wait"},
      {{slow}, kUntilSilent, {}, "50000 down"},
      {{slow, refused}, kUntilSilent, {}, "1500 ping, 3500 silent"},
      {{silent}, kUntilSilent, {}, "0 silent"},
      {{silent}, kUntilDown, {}, "1500 ping, 11000 down"},
      {{long_silent}, kUntilSilent, {}, "400 silent"},
      {{silent, quick_503}, kUntilSilent, {}, "1500 ping, 3500 silent"},
      {{silent, refused}, kUntilSilent, {}, "1500 ping, 3500 silent"},
      {{timeout}, kUntilDown, {}, "600 down"},
      {{proxy}, kUntilDown, {}, "1500 ping, 11800 down"},
      {{gateway}, kUntilDown, {}, "1500 ping, 13000 down"},
      {{silent, gateway}, kUntilDown, {}, "600 down"},
      {{}, kUntilDown, {pong}, "15000 overdue, wait", at_ms(15000)},
      {{hangs}, kUntilDown, {}, "600 overdue, 1500 ping, 15000 down", at_ms(0)},
      {{hangs}, kUntilDown, {}, "1500 ping, 15000 down", at_ms(14999)},
      {{hangs, recovers}, kUntilDown, {}, "1500 ping, 15000 down", at_ms(0)},
      {{hangs, silent}, kUntilDown, {}, "1500 ping, 11000 down", at_ms(0)},
      {{}, kUntilSilent, {redirect}, "1200 redirect"},
      {{no_storage}, kUntilSilent, {redirect}, "400 redirect"},
  };
  for (const Row& row : rows) {
    INFO("row " << &row - rows);
    CircuitBreaker breaker(std::chrono::seconds(15));
    CircuitBreaker::Attempt attempt;
    for (const BreakerEvent& each : row.before) each(breaker, attempt);
    attempt = breaker.begin(row.wait, row.due, true, at_ms(0));
    for (const BreakerEvent& each : row.meanwhile) each(breaker, attempt);
    CHECK(steps_of(breaker, attempt) == row.steps);
  }
}
