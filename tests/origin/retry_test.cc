#include "origin/retry.h"

#include <catch2/catch.hpp>

namespace p2p::origin::retry_test {
namespace {

using namespace std::chrono_literals;
constexpr Retries::Clock::time_point kBegan(1h);

TEST_CASE("retries pause for twice as long each time, up to their limits") {
  Retries retries({.tries = 5, .first_pause = 1s, .longest_pause = 5s}, kBegan);
  for (const Duration most : {1s, 2s, 4s, 5s}) {
    const Duration pause = retries.next_pause({}, kBegan + most).value();
    CHECK((pause >= most / 2 && pause <= most));
  }
  CHECK_FALSE(retries.next_pause({}, kBegan));
}

TEST_CASE("retries wait as long as the server asks, and end at their timeout") {
  Retries retries({.tries = 1, .first_pause = 4s, .timeout = 10s}, kBegan);
  CHECK((retries.next_pause(8s, kBegan) == 8s));
  CHECK_FALSE(retries.next_pause(8s, kBegan + 8s));
  CHECK((retries.next_pause({}, kBegan + 9s) == 1s));
  CHECK_FALSE(retries.next_pause({}, kBegan + 10s));
}

TEST_CASE("MinIO's Retry-After is ignored") {
  CHECK((retry_after({503, {{"retry-after", "60"}}}) == 60s));
  CHECK_FALSE(retry_after({503, {{"retry-after", "60"}, {"server", "MinIO"}}}));
}

}  // namespace
}  // namespace p2p::origin::retry_test
